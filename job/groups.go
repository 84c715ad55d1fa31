package job

import (
	"cmp"
	"fmt"
	"slices"

	"carillon/internal/english"
	"carillon/job/tasks"
)

// The values of loss_type.
const (
	LogisticLoss = "logistic"
	SoftmaxLoss  = "softmax"
)

// neverZero are keys whose 0 would silently become the default.
var neverZero = []string{"beta", "temperature", "num_generations", "max_completion_length"}

// setGroupDefaults fills in the unset keys of a task with groups.
func (s *Objective) setGroupDefaults() {
	groups := s.TaskType.Groups()
	s.Beta = cmp.Or(s.Beta, s.TaskType.Defaults().Beta)
	if groups.InBatch {
		s.Temperature = cmp.Or(s.Temperature, tasks.CosineTemperature)
	}
	if groups.Sampled {
		s.Temperature = cmp.Or(s.Temperature, 1)
		s.NumGenerations = cmp.Or(s.NumGenerations, 8)
		s.MaxCompletionLength = cmp.Or(s.MaxCompletionLength, 32)
	}
}

// Margin returns simpo_gamma.
func (s Objective) Margin() float64 { return *cmp.Or(s.SimPOGamma, new(0.5)) }

func (s Spec) checkGroups() *keyError {
	// Noise would make the model differ from its reference or its sampler, and two answers' log-probabilities incomparable.
	noiseless := s.TaskType.ComparesAnswers()
	const noNoise = "%v is not supported with task_type %s, which needs exact log-probabilities; expected 0"
	forVectors := namesOf(func(m Method) bool { return m.Merges || m.fullModel && !m.Fitted })
	switch {
	case noiseless && s.LoRA != nil && s.LoRA.LoraDropout > 0:
		return &keyError{"lora.lora_dropout", fmt.Sprintf(noNoise, s.LoRA.LoraDropout, s.TaskType)}
	case noiseless && s.NeftuneNoiseAlpha > 0:
		return &keyError{"neftune_noise_alpha", fmt.Sprintf(noNoise, s.NeftuneNoiseAlpha, s.TaskType)}
	case s.TaskType.Output() == tasks.Vector && s.Method != "" && !slices.Contains(forVectors, s.Method):
		return &keyError{"method", fmt.Sprintf("%s with task_type %s gives no model that sentence-transformers can run; expected %s",
			s.Method, s.TaskType, english.Or(forVectors))}
	case noiseless && s.ReinitWeights:
		return &keyError{"reinit_weights", fmt.Sprintf("true; task_type %s improves the answers of a trained model", s.TaskType)}
	case s.Baseline != "" && (noiseless || s.TaskType.ScoresAnswers()):
		return &keyError{"baseline", fmt.Sprintf("%s; task_type %s has no output to compare a column with", s.Baseline, s.TaskType)}
	case s.TaskType.Groups().Sampled && len(s.Graders) == 0:
		return &keyError{"graders", "missing; expected at least one, such as [{type: exact, field: answer}]"}
	case s.Pooling != "" && !slices.Contains(poolings, s.Pooling):
		return oneOf("pooling", s.Pooling, poolings...)
	case len(s.MatryoshkaDims) > 16 || slices.ContainsFunc(s.MatryoshkaDims, func(n int) bool { return n < 1 }):
		return &keyError{"matryoshka_dims", fmt.Sprintf("%v; expected up to 16 positive lengths", s.MatryoshkaDims)}
	}
	return oneOf("loss_type", cmp.Or(s.LossType, LogisticLoss), LogisticLoss, SoftmaxLoss)
}

// PassShapes returns the shapes of the batches that a job computes gradients for: the number of rows, and the ascending lengths.
func (s Spec) PassShapes() (rows int, lengths []int) {
	p := s.Passes(s.Objective, s.SequenceLen)
	return p.Rows, p.Lengths
}

// MaxPasses returns the most passes of a lane.
func (s Spec) MaxPasses() int {
	return s.Passes(s.Objective, s.SequenceLen).Max
}

// StepMetrics names the means that each step reports besides its loss, in the order of their counters.
func (s Objective) StepMetrics() []string {
	names := slices.Clone(s.TaskType.Groups().Metrics)
	for _, g := range s.Graders {
		names = append(names, "rewards/"+g.Label()+"/mean")
	}
	return names
}
