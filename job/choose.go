package job

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// Open says what a recipe leaves open, so that Choose decides it.
type Open struct{ Rate, Warmup, Epochs, Lengths, Batch, HeldOut, EvalSteps bool }

// NeedsData reports whether something is open that follows from all examples.
func (o Open) NeedsData() bool { return o.Epochs || o.Lengths || o.Batch || o.HeldOut || o.EvalSteps }

// close takes a key as given, and what must fit to it.
func (o *Open) close(key string) {
	switch key {
	case "learning_rate":
		o.Rate, o.Warmup = false, false
	case "warmup_ratio", "warmup_steps":
		o.Warmup = false
	case "num_epochs":
		o.Epochs = false
	case "max_steps": // the size of a step must be known, and there are no epochs to evaluate after
		o.Epochs, o.Batch, o.EvalSteps = false, false, false
	case "lanes", "micro_batch_size":
		o.Batch = false
	case "val_set_size", "test_datasets", "datasets.held_out":
		o.HeldOut = false
	case "eval_steps":
		o.EvalSteps = false
	case "sequence_len", "length_buckets":
		o.Lengths = false
	}
}

// Facts are what the settings that a recipe leaves open follow from. The number of machines is not
// among them, so that the same job gives the same bits on any.
type Facts struct {
	Width    int   // of the base model's hidden states; 0: not known
	Examples int   // for training
	Lengths  []int // of all examples, in tokens; not needed if the recipe sets them
	HeldOut  int   // examples for evaluation; 0: none, or examples are not rows
}

// FewestSteps is how many steps a model needs to learn a task at the default learning rate.
const FewestSteps = 100

const (
	// warmup is the share of the steps in which the learning rate rises, if it was chosen too.
	warmup = 0.1
	// usualEpochs is what transformers.Trainer does, too. With little data these are too few steps to
	// learn anything: then it is as many epochs as give FewestSteps, but at most mostEpochs.
	usualEpochs, mostEpochs = 3, 10
	// Several examples in a lane are computed faster than one after the other. A lane gets up to mostRows,
	// if that leaves stepsPerEpoch and is at most laneTokens, which limits the memory.
	mostRows, stepsPerEpoch, laneTokens = 4, 125, 512
	// mostEvaluations are enough for a curve.
	mostEvaluations = 20
)

// Choose decides what the recipe leaves open.
func (s Spec) Choose(f Facts) Spec {
	if rate := s.DefaultLearningRate(f.Width); s.Open.Rate && rate > 0 {
		s.LearningRate = rate
	}
	s.Open.Warmup = s.Open.Warmup && s.LRScheduler != "constant" // as in transformers, that has no warm-up
	if s.Open.Warmup {
		s.WarmupRatio = warmup
	}
	if s.Open.Lengths && len(f.Lengths) > 0 {
		s.LengthBuckets = chooseLengths(f.Lengths, s.SequenceLen)
		s.SequenceLen = slices.Max(s.LengthBuckets)
	}
	if s.Open.Batch && !s.SamplePacking { // a packed row has several examples already
		s.MicroBatchSize = max(1, min(mostRows, f.Examples/(stepsPerEpoch*s.Lanes), laneTokens/(s.SequenceLen+s.MaxTargetLength)))
	}
	if s.Open.Epochs && f.Examples > 0 {
		enough := math.Ceil(float64(FewestSteps*s.Lanes*s.MicroBatchSize) / float64(f.Examples))
		s.NumEpochs = min(max(usualEpochs, enough), mostEpochs)
		if s.Open.Rate {
			s.LearningRate = s.rateForSteps(s.TotalSteps(f.Examples))
		}
	}
	if s.Open.EvalSteps && f.Examples > 0 && f.HeldOut > 0 {
		s.EvalSteps = s.chooseEvalSteps(f)
	}
	return s
}

// rateForSteps raises the rate of LoRA, at most to twice as much, if the data gives fewer than FewestSteps:
// LoRA's update starts at zero, and would not get far enough.
func (s Spec) rateForSteps(steps uint64) float64 {
	if s.Method != "lora" || steps >= FewestSteps {
		return s.LearningRate
	}
	return twoDigits(min(MethodNamed(s.Method).MostRate, s.LearningRate*min(2, FewestSteps/float64(steps))))
}

// chooseEvalSteps returns the steps of an epoch. It returns more if there are many epochs, or so many held-out
// examples that evaluations would take much of the time.
func (s Spec) chooseEvalSteps(f Facts) int {
	between := max(f.Examples, 3*f.HeldOut, int(s.NumEpochs*float64(f.Examples))/mostEvaluations)
	batch := s.Lanes * s.MicroBatchSize
	return (between + batch - 1) / batch
}

// ChooseHeldOut returns val_set_size for a number of examples. It comes before Choose, whose facts are those
// of the split data.
func ChooseHeldOut(examples int) float64 {
	switch {
	case examples < 20: // a fifth of them would measure nothing
		return 0
	case examples < 1000:
		return 0.2
	case examples < 10000:
		return 0.1
	}
	return 1000 // enough to know an accuracy to three points
}

// Chosen lists what Choose has decided and why, for people.
func (s Spec) Chosen() string {
	var all []string
	add := func(open bool, format string, values ...any) {
		if open {
			all = append(all, fmt.Sprintf(format, values...))
		}
	}
	trains := s.Method != "feature"
	add(s.Open.Rate && trains, "learning_rate %.2g (for method %s and this size of model and data)", s.LearningRate, s.Method)
	add(s.Open.Warmup && trains, "warmup_ratio %g", s.WarmupRatio)
	why := map[float64]string{usualEpochs: "as usual", mostEpochs: "the data is small"}[s.NumEpochs]
	add(s.Open.Epochs && trains, "num_epochs %g (%s)", s.NumEpochs, cmp.Or(why, fmt.Sprint("for ", FewestSteps, " steps or more")))
	add(s.Open.Batch && trains, "micro_batch_size %d (in each of %d lanes: batches of %d suit this much data)", s.MicroBatchSize, s.Lanes, s.Lanes*s.MicroBatchSize)
	add(s.Open.HeldOut && s.ValSetSize > 0, "val_set_size %g (to measure the result; 0 trains on all)", s.ValSetSize)
	add(s.Open.EvalSteps && trains && s.EvalSteps > 0, "eval_steps %d (to notice overfitting)", s.EvalSteps)
	add(s.Open.Lengths, "length_buckets %v (the lengths of the data, in tokens)", s.LengthBuckets)
	return strings.Join(all, ", ")
}

// VirtualTokens returns how many tokens the method adds to each example.
func (s Spec) VirtualTokens() int {
	switch {
	case s.Method == "prompt" && s.Prompt != nil:
		return s.Prompt.NumVirtualTokens
	case s.Method == "prefix" && s.Prefix != nil:
		return s.Prefix.NumVirtualTokens
	}
	return 0
}

// withChosen takes what the recipe leaves open from the saved spec of the same job.
func (s Spec) withChosen(saved Spec) Spec {
	if s.Open.Rate {
		s.LearningRate = saved.LearningRate
	}
	if s.Open.Warmup {
		s.WarmupRatio, s.WarmupSteps = saved.WarmupRatio, saved.WarmupSteps
	}
	if s.Open.Epochs {
		s.NumEpochs, s.MaxSteps = saved.NumEpochs, saved.MaxSteps
	}
	if s.Open.Lengths {
		s.SequenceLen, s.LengthBuckets = saved.SequenceLen, saved.LengthBuckets
	}
	if s.Open.Batch {
		s.MicroBatchSize = saved.MicroBatchSize
	}
	if s.Open.HeldOut {
		s.ValSetSize = saved.ValSetSize
	}
	if s.Open.EvalSteps {
		s.EvalSteps = saved.EvalSteps
	}
	return s
}
