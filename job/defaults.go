package job

import (
	"cmp"
	"math"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// defaults returns the Spec of an empty recipe. derive fills in what depends on other keys.
func defaults(file string) Spec {
	name := strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))
	return Spec{
		Auto: Auto{
			Rate: true, HeadRate: true, Warmup: true, Epochs: true, Lengths: true, Batch: true,
			Validation: true, EvalSteps: true, LossIncrease: true, Balance: true,
		},
		Data:         Data{OnBadRow: "error", Balance: "none"},
		Tokenization: Tokenization{SequenceLen: 512},
		Tuning:       Tuning{LayerLRDecay: 1},
		Batching:     Batching{Lanes: usualLanes, MicroBatchSize: 1, Seed: 42},
		Optimization: Optimization{
			Optimizer:    "adamw",
			LRScheduler:  "cosine",
			LearningRate: unsetRate,
			AdamBeta1:    0.9,
			AdamBeta2:    0.999,
			AdamEpsilon:  1e-8,
			MaxGradNorm:  1,
		},
		AllReduce: AllReduce{Compression: "q8", Algorithm: "auto"},
		Saving: Saving{
			SaveSteps:      100,
			SaveMinutes:    10,
			SaveTotalLimit: 3,
			SaveDtype:      "float32",
			OutputDir:      "runs/" + name,
		},
		Placement: Placement{Nodes: 1, MinNodes: 1},
	}
}

// unsetRate marks a learning rate that the recipe does not set. 0 cannot mark it: a recipe
// that sets 0 must get an error.
var unsetRate = math.NaN()

// WithMethod returns s with other's method and its section.
func (s Spec) WithMethod(other Spec) Spec {
	s.Method = other.Method
	for _, m := range configurable() {
		s.settingsOf(m).Set(other.settingsOf(m))
	}
	return s
}

// WithSectionOf returns s with the method's section from other, if s has none. Defaults
// that depend on the section follow it.
func (s Spec) WithSectionOf(other Spec) Spec {
	if m := MethodNamed(s.Method); m.settings != nil && s.settingsOf(m).IsNil() {
		s.clearDerived()
		s.settingsOf(m).Set(other.settingsOf(m))
		s.derive()
	}
	return s
}

// DefaultLearningRate returns the learning rate for the spec's method with its settings, and a base
// model of a width (0: not known). It is 0 for an unknown method.
func (s Spec) DefaultLearningRate(width int) float64 {
	m := MethodNamed(s.Method)
	if m.otherRate != nil && m.otherRate.applies(s) {
		return m.otherRate.rate
	}
	if m.RateWithHead > 0 && !s.TaskType.PredictsTokens() {
		m.LearningRate = m.RateWithHead
	}
	m.LearningRate = cmp.Or(m.RateByOutput[s.TaskType.Output()], m.LearningRate)
	if s.TaskType.Accepts("beta") { // at the full rate both answers of a pair soon become unlikely
		m.LearningRate /= 4
	}
	if m.MaxRate > 0 && width > 0 {
		return twoDigits(min(m.MaxRate, m.LearningRate*usualWidth/float64(width)))
	}
	return m.LearningRate
}

// twoDigits rounds a rate as it is printed, so that a recipe with the printed rate is the same job.
func twoDigits(rate float64) float64 {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(rate, 'g', 2, 64), 64)
	return rounded
}

// derive fills in unset keys whose defaults depend on other keys.
func (s *Spec) derive() {
	if s.LengthBuckets == nil {
		s.LengthBuckets = []int{s.SequenceLen}
	}
	if rate := s.DefaultLearningRate(0); rate > 0 && math.IsNaN(s.LearningRate) {
		s.LearningRate = rate
	}
	if s.MaxSteps == 0 && s.NumEpochs == 0 {
		s.NumEpochs = 1
	}
	if m := MethodNamed(s.Method); m.settings != nil && s.InitFrom == "" {
		ensureSection(s.settingsOf(m))
	}
}

// clearDerived unsets what derive filled in, so that it can follow a change of other keys.
func (s *Spec) clearDerived() {
	if slices.Equal(s.LengthBuckets, []int{s.SequenceLen}) {
		s.LengthBuckets = nil
	}
	if s.LearningRate == s.DefaultLearningRate(0) {
		s.LearningRate = unsetRate
	}
	if s.MaxSteps == 0 && s.NumEpochs == 1 {
		s.NumEpochs = 0
	}
	if m := MethodNamed(s.Method); m.settings != nil && reflect.DeepEqual(s.settingsOf(m).Interface(), m.settings) {
		s.settingsOf(m).SetZero()
	}
}

// WithResolved fills in what s leaves to the data (task, labels, ...) from the saved spec of
// the same job.
func (s Spec) WithResolved(saved Spec) Spec {
	s.TaskType = cmp.Or(s.TaskType, saved.TaskType)
	s.MLMProbability = cmp.Or(s.MLMProbability, saved.MLMProbability)
	s.ExcessLengthStrategy = cmp.Or(s.ExcessLengthStrategy, saved.ExcessLengthStrategy)
	s.MetricForBestModel = cmp.Or(s.MetricForBestModel, saved.MetricForBestModel)
	s = s.withChosen(saved)
	s.Input, s.TargetScale, s.NewHead = saved.Input, saved.TargetScale, saved.NewHead
	s.HeadBias, s.GroupRows, s.StopTokens = saved.HeadBias, saved.GroupRows, saved.StopTokens
	s.Pooling = cmp.Or(s.Pooling, saved.Pooling)
	s.setGroupDefaults()
	s.Datasets, s.TestDatasets = withGuessed(s.Datasets, saved.Datasets), withGuessed(s.TestDatasets, saved.TestDatasets)
	if s.Labels == nil {
		s.Labels = saved.Labels
	}
	if s.ClassWeights == nil {
		s.ClassWeights = saved.ClassWeights
	}
	if s.InitFrom != "" && s.Method == saved.Method {
		s.InitSHA256 = cmp.Or(s.InitSHA256, saved.InitSHA256)
		s = s.WithSectionOf(saved)
	}
	return s
}
