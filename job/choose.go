package job

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"carillon/job/tasks"
)

// Auto marks the unset keys of a recipe that Choose decides.
type Auto struct {
	Rate, HeadRate, Warmup, Epochs, Lengths, Batch, Validation, EvalSteps, LossIncrease, Balance bool
	// Target is true only after max_target_length was chosen. Until then its value 0 says that it is unset.
	Target bool
}

// close marks a key as set by the recipe, along with the keys that depend on it.
func (o *Auto) close(key string) {
	switch key {
	case "learning_rate":
		o.Rate, o.Warmup = false, false
	case "head_learning_rate":
		o.HeadRate = false
	case "warmup_ratio", "warmup_steps":
		o.Warmup = false
	case "num_epochs":
		o.Epochs = false
	case "max_steps": // the size of a step must be known, and there are no epochs to evaluate after
		o.Epochs, o.Batch, o.EvalSteps, o.LossIncrease = false, false, false, false
	case "lanes", "micro_batch_size":
		o.Batch = false
	case "val_set_size", "test_datasets", "num_folds":
		o.Validation = false
	case "balance", "class_weights":
		o.Balance = false
	case "eval_steps": // a checkpoint at each evaluation could then take much of the time
		o.EvalSteps, o.LossIncrease = false, false
	case "max_loss_increase", "load_best_model_at_end":
		o.LossIncrease = false
	case "sequence_len", "length_buckets":
		o.Lengths = false
	case "max_target_length":
		o.Target = false
	}
}

// Facts are the inputs for automatic settings. The number of machines is not
// among them, so that the same job gives the same bits on any.
type Facts struct {
	Width          int     // the base model's hidden size; 0: not known
	Examples       int     // for training
	Lengths        []int   // every example's length, in tokens; not needed if the recipe sets the lengths
	Groups         [][]int // for a task with groups, the length of each row of those examples
	Validation     int     // examples for evaluation; 0: none, or examples are not rows
	Target         int     // the longest target's length, in tokens; only for seq2seq_lm
	Pairs          bool    // an example has two texts
	NewEncoderHead bool    // the base model is an encoder, and the job starts with an untrained classification head
}

// MinSteps is how many steps a model needs to learn a task at the default learning rate.
const MinSteps = 100

const (
	// warmup is the fraction of the steps in which the learning rate rises, if it was chosen too.
	warmup = 0.1
	// usualEpochs is the default of transformers.Trainer, too. With little data these are too few steps to
	// learn anything: then it is as many epochs as give neededSteps, but at most maxEpochs.
	usualEpochs, maxEpochs = 3, 10
	// maxEvaluations are enough for a curve.
	maxEvaluations = 20
)

// Choose picks values for the automatic settings that the recipe does not set.
func (s Spec) Choose(f Facts) Spec {
	if rate := s.DefaultLearningRate(f.Width); s.Auto.Rate && rate > 0 {
		s.LearningRate = rate
	}
	s.Auto.Warmup = s.Auto.Warmup && s.LRScheduler != "constant" // as in transformers, that has no warmup
	if s.Auto.Warmup {
		s.WarmupRatio = warmup
	}
	s = s.withLengths(f)
	if s.Auto.Batch && !s.SamplePacking { // a packed row has several examples already
		s.Lanes, s.MicroBatchSize = s.chooseBatch(f)
	}
	if s.Auto.Lengths && len(f.Lengths) > 0 {
		s.LengthBuckets = chooseLengths(s.batchLengths(f), s.SequenceLen)
	}
	if s.Auto.Epochs && f.Examples > 0 {
		enough := math.Ceil(float64(s.neededSteps(f)*s.Lanes*s.MicroBatchSize) / float64(f.Examples))
		s.NumEpochs = min(max(usualEpochs, enough), maxEpochs)
		if s.TaskType.ComparesAnswers() { // such a step takes long, and a second epoch already overfits
			s.NumEpochs = min(enough, usualEpochs)
		}
		if s.Auto.Rate && !s.TaskType.Groups().Sampled {
			s.LearningRate = s.rateForSteps(s.TotalSteps(f.Examples))
		}
	}
	if s.Auto.HeadRate && f.NewEncoderHead && f.Width > 0 && !s.IsFitted() {
		s.HeadLearningRate = s.chooseHeadRate(f.Width)
	}
	if s.Auto.EvalSteps && f.Examples > 0 && f.Validation > 0 {
		s.EvalSteps = s.chooseEvalSteps(f)
	}
	if s.Auto.LossIncrease && s.EvalSteps > 0 {
		s.MaxLossIncrease = s.TaskType.Defaults().MaxLossIncrease
	}
	return s
}

// withLengths chooses the unset lengths. Until then sequence_len is the limit of both sources and targets.
func (s Spec) withLengths(f Facts) Spec {
	if s.MaxTargetLength == 0 && f.Target > 0 {
		s.MaxTargetLength = min(PaddedLength(f.Target), s.SequenceLen)
		s.Auto.Target = true
	}
	if s.Auto.Lengths && len(f.Lengths) > 0 {
		s.SequenceLen = min(PaddedLength(slices.Max(f.Lengths)), s.SequenceLen)
	}
	return s
}

// rateForSteps raises the rate of LoRA, at most to twice as much, if the data gives fewer than MinSteps:
// LoRA's update starts at zero, and would not get far enough.
func (s Spec) rateForSteps(steps uint64) float64 {
	if s.Method != "lora" || steps >= MinSteps {
		return s.LearningRate
	}
	return twoDigits(min(MethodNamed(s.Method).MaxRate, s.LearningRate*min(2, MinSteps/float64(steps))))
}

// neededSteps returns how many steps the epochs should give. A head needs more for each further class. It also needs more to
// compare two texts, or to predict more than a class, because less of that is in the base model's features.
func (s Spec) neededSteps(f Facts) int {
	const perClass, forAnswers = 25, 12
	if s.TaskType.ComparesAnswers() {
		return forAnswers
	}
	steps := MinSteps
	if s.TaskType.Output() == tasks.OneClass {
		steps = min(MinSteps+perClass*max(0, len(s.Labels)-2), 3*MinSteps)
	}
	if s.TaskType.HasHead() && !s.TaskType.ScoresDocuments() && (f.Pairs || s.TaskType.Output() != tasks.OneClass) {
		steps = max(steps, 2*MinSteps)
	}
	return steps
}

// chooseHeadRate returns head_learning_rate. A new head starts at random, so it has further to go than the pretrained weights;
// while it is poor, its gradient distorts their features (Kumar et al., 2022, https://arxiv.org/abs/2202.10054). A decoder's hidden
// states are larger, so this rate would be too high for its head.
func (s Spec) chooseHeadRate(width int) float64 {
	const times, limit = 10, 5e-3 // the limit is for usualWidth
	if rate := twoDigits(min(times*s.LearningRate, limit*usualWidth/float64(max(width, usualWidth/2)))); rate > s.LearningRate {
		return rate
	}
	return 0
}

// chooseEvalSteps returns the steps of an epoch. It returns more if there are many epochs, or if the validation set
// is so large that evaluations would take much of the time.
func (s Spec) chooseEvalSteps(f Facts) int {
	between := max(f.Examples, 3*f.Validation, int(s.NumEpochs*float64(f.Examples))/maxEvaluations)
	batch := s.Lanes * s.MicroBatchSize
	return (between + batch - 1) / batch
}

// ChooseValidation returns val_set_size for a number of examples. It comes before Choose, whose facts describe
// the split data.
func ChooseValidation(examples int) float64 {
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

// IsRare reports whether a class of n examples is rare compared with the most common class.
func IsRare(n, mostCommon int) bool { return 4*n <= mostCommon }

// Choice is an automatic setting, for display.
type Choice struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Reason string `json:"reason,omitempty"`
}

// Chosen lists what Choose has decided, and why.
func (s Spec) Chosen() (all []Choice) {
	add := func(chosen bool, key string, value any, reason string) {
		if chosen {
			all = append(all, Choice{key, fmt.Sprint(value), reason})
		}
	}
	trains := !s.IsFitted()
	add(s.Auto.Rate && trains, "learning_rate", fmt.Sprintf("%.2g", s.LearningRate),
		"for method "+s.Method+" and this size of model and data")
	add(s.Auto.HeadRate && s.HeadLearningRate > 0, "head_learning_rate", s.HeadLearningRate, "for the new head")
	add(s.Auto.Warmup && trains, "warmup_ratio", s.WarmupRatio, "")
	why := map[float64]string{usualEpochs: "as usual", maxEpochs: "the data is small"}[s.NumEpochs]
	add(s.Auto.Epochs && trains, "num_epochs", s.NumEpochs, cmp.Or(why, "for enough steps"))
	add(s.Auto.Batch && trains, "lanes", s.Lanes, fmt.Sprintf("up to %d machines can share the job; for %d, %s",
		s.Lanes, 2*s.Lanes, s.LanesAdvice(2*s.Lanes)))
	add(s.Auto.Batch && trains, "micro_batch_size", s.MicroBatchSize,
		fmt.Sprintf("in each lane: batches of %d suit this much data", s.Lanes*s.MicroBatchSize))
	add(s.Auto.Validation && s.ValSetSize > 0, "val_set_size", s.ValSetSize, "to measure the result; 0 trains on all")
	add(s.Auto.EvalSteps && trains && s.EvalSteps > 0, "eval_steps", s.EvalSteps, "to notice overfitting")
	add(s.Auto.LossIncrease && trains && s.MaxLossIncrease > 0, "max_loss_increase", s.MaxLossIncrease,
		"the best checkpoint is exported if the last is clearly worse")
	add(s.Auto.Balance && s.Balance != "none", "balance", s.Balance, "a class is rare; none turns it off")
	add(s.Auto.Lengths, "length_buckets", s.LengthBuckets, "the lengths of the data, in tokens")
	add(s.Auto.Target, "max_target_length", s.MaxTargetLength, "for the longest target")
	return all
}

// VirtualTokens returns how many tokens the method adds to each example.
func (s Tuning) VirtualTokens() int {
	switch {
	case s.Method == "prompt" && s.Prompt != nil:
		return s.Prompt.NumVirtualTokens
	case s.Method == "prefix" && s.Prefix != nil:
		return s.Prefix.NumVirtualTokens
	}
	return 0
}

// withChosen copies the automatic settings from the saved spec of the same job.
func (s Spec) withChosen(saved Spec) Spec {
	if s.Auto.Rate {
		s.LearningRate = saved.LearningRate
	}
	if s.Auto.HeadRate {
		s.HeadLearningRate = saved.HeadLearningRate
	}
	if s.Auto.LossIncrease {
		s.MaxLossIncrease = saved.MaxLossIncrease
	}
	if s.Auto.Warmup {
		s.WarmupRatio, s.WarmupSteps = saved.WarmupRatio, saved.WarmupSteps
	}
	if s.Auto.Epochs {
		s.NumEpochs, s.MaxSteps = saved.NumEpochs, saved.MaxSteps
	}
	if s.Auto.Lengths {
		s.SequenceLen, s.LengthBuckets = saved.SequenceLen, saved.LengthBuckets
	}
	if s.MaxTargetLength == 0 && saved.MaxTargetLength > 0 {
		s.MaxTargetLength, s.Auto.Target = saved.MaxTargetLength, true
	}
	if s.Auto.Batch {
		s.Lanes, s.MicroBatchSize = saved.Lanes, saved.MicroBatchSize
	}
	if s.Auto.Validation {
		s.ValSetSize = saved.ValSetSize
	}
	if s.Auto.Balance {
		s.Balance = saved.Balance
	}
	if s.Auto.EvalSteps {
		s.EvalSteps = saved.EvalSteps
	}
	return s
}
