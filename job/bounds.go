package job

import (
	"cmp"
	"fmt"
	"math"
)

// bound is a number of a recipe and the range that it must be in.
type bound struct {
	key          string
	value        float64
	min, max     float64
	minExclusive bool // min itself is not allowed
	maxExclusive bool // max itself is not allowed
}

// MaxLanes is the most lanes of a job: a sum of 2^12 lanes of q16 fits an int32.
const MaxLanes = 4096

const (
	maxTokens = 1 << 20
	unbounded = math.MaxInt32
)

// MaxFolds is the largest num_folds.
const MaxFolds = 100

// bounds returns the ranges of the Spec's own numbers, in its order.
func (s Spec) bounds() []bound {
	b := []bound{
		{"val_set_size", s.ValSetSize, 0, unbounded, false, false},
		{"num_folds", float64(s.NumFolds), 0, MaxFolds, false, false},
		{"fold", float64(s.Fold), 0, MaxFolds, false, false},
		{"train_share", s.TrainShare, 0, 1, false, false},
		{"sequence_len", float64(s.SequenceLen), 2, maxTokens, false, false},
		{"max_target_length", float64(s.MaxTargetLength), 0, maxTokens, false, false},
		optionalThreshold(s.Threshold),
		{"token_dropout", s.TokenDropout, 0, 1, false, true},
		{"mlm_probability", s.MLMProbability, 0, 1, false, false},
		{"layer_lr_decay", s.LayerLRDecay, 0, 1, true, false},
		{"head_learning_rate", s.HeadLearningRate, 0, 1, false, false},
		{"max_loss_increase", s.MaxLossIncrease, 0, 1e6, false, false},
		{"neftune_noise_alpha", s.NeftuneNoiseAlpha, 0, 1e6, false, false},
		{"kl_weight", s.KLWeight, 0, 1e6, false, false},
		{"kl_texts", float64(s.KLTexts), 0, 1 << 16, false, false},
		{"beta", s.Beta, 0, 1e3, false, false},
		{"rpo_alpha", s.RPOAlpha, 0, 1e3, false, false},
		{"simpo_gamma", s.Margin(), 0, 1e3, false, false},
		{"temperature", s.Temperature, 0, 1e3, false, false},
		{"num_generations", float64(cmp.Or(s.NumGenerations, 2)), 2, 1 << 10, false, false},
		{"max_completion_length", float64(s.MaxCompletionLength), 0, maxTokens, false, false},
		{"lanes", float64(s.Lanes), 1, MaxLanes, false, false},
		{"micro_batch_size", float64(s.MicroBatchSize), 1, 1 << 16, false, false},
		{"max_steps", float64(s.MaxSteps), 0, unbounded, false, false},
		{"num_epochs", s.NumEpochs, 0, 1 << 20, false, false},
		{"learning_rate", s.LearningRate, 0, 1e6, true, false},
		{"warmup_ratio", s.WarmupRatio, 0, 1, false, true},
		{"warmup_steps", float64(s.WarmupSteps), 0, unbounded, false, false},
		{"weight_decay", s.WeightDecay, 0, 1e6, false, false},
		{"adam_beta1", s.AdamBeta1, 0, 1, false, true},
		{"adam_beta2", s.AdamBeta2, 0, 1, false, true},
		{"adam_epsilon", s.AdamEpsilon, 0, 1, true, false},
		{"max_grad_norm", s.MaxGradNorm, 0, 1e30, false, false},
		{"eval_steps", float64(s.EvalSteps), 0, unbounded, false, false},
		{"eval_examples", float64(s.EvalExamples), 0, unbounded, false, false},
		{"early_stopping_patience", float64(s.EarlyStoppingPatience), 0, unbounded, false, false},
		{"watch_points", float64(s.WatchPoints), 0, 1000, false, false},
		{"watch_tokens", float64(s.WatchTokens), 0, unbounded, false, false},
		{"watch_limit", s.WatchLimit, 0, 1e6, false, false},
		{"save_steps", float64(s.SaveSteps), 0, unbounded, false, false},
		{"save_minutes", s.SaveMinutes, 0, 1e6, false, false},
		{"save_total_limit", float64(s.SaveTotalLimit), 0, unbounded, false, false},
		{"logging_steps", float64(s.LoggingSteps), 0, unbounded, false, false},
		{"nodes", float64(s.Nodes), 1, 1 << 12, false, false},
		{"min_nodes", float64(s.MinNodes), 1, 1 << 12, false, false},
		{"max_nodes", float64(s.MaxNodes), 0, 1 << 12, false, false},
		{"cpu_threads", float64(s.CPUThreads), 0, 256, false, false},
	}
	for i, w := range s.ClassWeights {
		b = append(b, bound{fmt.Sprintf("class_weights[%d]", i), w, 0, 1e6, true, false})
	}
	return b
}

// check returns an error if the number is out of its range.
func (b bound) check() *keyError {
	if b.contains() {
		return nil
	}
	return &keyError{b.key, fmt.Sprintf("%v; expected %s", b.value, b)}
}

// inBounds returns an error for the first number that is out of its range.
func inBounds(all ...bound) *keyError {
	for _, b := range all {
		if err := b.check(); err != nil {
			return err
		}
	}
	return nil
}

// contains is false for NaN.
func (b bound) contains() bool {
	return b.value >= b.min && b.value <= b.max && !(b.minExclusive && b.value == b.min) && !(b.maxExclusive && b.value == b.max)
}

func (b bound) String() string {
	from, to := "from", "to"
	if b.minExclusive {
		from = "above"
	}
	if b.maxExclusive {
		to = "and below"
	}
	if b.max == unbounded {
		return fmt.Sprintf("a number %s %v", from, b.min)
	}
	return fmt.Sprintf("a number %s %v %s %.10g", from, b.min, to, b.max)
}
