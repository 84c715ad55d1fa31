package job

import (
	"cmp"
	"fmt"

	"carillon/internal/english"
	"carillon/job/tasks"
)

// taskKeys are the recipe keys that only some tasks accept. Each function returns the key's value, and whether it is set.
var taskKeys = []struct {
	key   string
	value func(Spec) (any, bool)
	hint  string
}{
	{"labels", func(s Spec) (any, bool) { return s.Labels, len(s.Labels) > 0 }, ""},
	{"balance", func(s Spec) (any, bool) { return s.Balance, cmp.Or(s.Balance, "none") != "none" }, ""},
	{"balance_by", func(s Spec) (any, bool) { return s.BalanceBy, s.BalanceBy != "" }, ""},
	{"class_weights", func(s Spec) (any, bool) { return s.ClassWeights, len(s.ClassWeights) > 0 }, ""},
	{"threshold", func(s Spec) (any, bool) { return s.Threshold, s.Threshold > 0 }, ""},
	{"max_target_length", func(s Spec) (any, bool) { return s.MaxTargetLength, s.MaxTargetLength > 0 }, ""},
	{"sample_packing", func(s Spec) (any, bool) { return true, s.SamplePacking }, ""},
	{"train_on_inputs", func(s Spec) (any, bool) { return true, s.TrainOnInputs }, ""},
	{"mlm_probability", func(s Spec) (any, bool) { return s.MLMProbability, s.MLMProbability > 0 }, ""},
	{"token_dropout", func(s Spec) (any, bool) { return s.TokenDropout, s.TokenDropout > 0 }, ""},
	{
		"excess_length_strategy", func(s Spec) (any, bool) {
			return s.ExcessLengthStrategy, s.ExcessLengthStrategy != "" && s.ExcessLengthStrategy != s.TaskType.Defaults().ExcessLength
		},
		"this task never truncates an example, so remove the key",
	},
	{"truncation_side", func(s Spec) (any, bool) { return s.TruncationSide, s.TruncationSide != "" }, ""},
	{"kl_weight", func(s Spec) (any, bool) { return s.KLWeight, s.KLWeight > 0 }, "mix the earlier data into datasets instead"},
	{"pooling", func(s Spec) (any, bool) { return s.Pooling, s.Pooling != "" }, ""},
	{"matryoshka_dims", func(s Spec) (any, bool) { return s.MatryoshkaDims, len(s.MatryoshkaDims) > 0 }, ""},
	{"loss_type", func(s Spec) (any, bool) { return s.LossType, s.LossType != "" }, ""},
	{"beta", func(s Spec) (any, bool) { return s.Beta, s.Beta > 0 }, ""},
	{"rpo_alpha", func(s Spec) (any, bool) { return s.RPOAlpha, s.RPOAlpha > 0 }, ""},
	{"simpo_gamma", func(s Spec) (any, bool) { return s.Margin(), s.SimPOGamma != nil }, ""},
	{"temperature", func(s Spec) (any, bool) { return s.Temperature, s.Temperature > 0 }, ""},
	{"num_generations", func(s Spec) (any, bool) { return s.NumGenerations, s.NumGenerations > 0 }, ""},
	{"max_completion_length", func(s Spec) (any, bool) { return s.MaxCompletionLength, s.MaxCompletionLength > 0 }, ""},
	{"graders", func(s Spec) (any, bool) { return "a list", len(s.Graders) > 0 }, ""},
}

// CheckTaskKeys returns an error if the spec sets a key that its task, or its method for that task, does not accept.
// Validate checks this too; call it again after the task has been inferred from the data.
func (s Spec) CheckTaskKeys() error {
	if err := cmp.Or(s.checkTaskKeys(), s.checkMix(), s.checkGroups()); err != nil {
		return err
	}
	return nil
}

func (s Spec) checkTaskKeys() *keyError {
	if s.TaskType.Check() != nil { // it is not inferred yet, or reported elsewhere
		return nil
	}
	for _, k := range taskKeys {
		value, isSet := k.value(s)
		if !isSet || s.TaskType.Accepts(k.key) {
			continue
		}
		others := tasks.Where(func(t tasks.Task) bool { return t.Accepts(k.key) })
		hint := cmp.Or(k.hint, "it requires "+english.Or(others))
		return &keyError{k.key, fmt.Sprintf("%v is not supported with task_type %s; %s", value, s.TaskType, hint)}
	}
	return nil
}

// SetTask sets the task, and the task's defaults for the keys that the recipe leaves unset.
func (s *Spec) SetTask(task tasks.Task) {
	s.TaskType = task
	if s.TruncationSide != "" && task.Accepts("truncation_side") {
		s.ExcessLengthStrategy = cmp.Or(s.ExcessLengthStrategy, "truncate")
	}
	s.ExcessLengthStrategy = cmp.Or(s.ExcessLengthStrategy, task.Defaults().ExcessLength)
	if task.Accepts("mlm_probability") {
		s.MLMProbability = cmp.Or(s.MLMProbability, tasks.MLMProbability)
	}
	s.setGroupDefaults()
}

// taskChoice returns the values of task_type.
func taskChoice() choice {
	c := choice{
		key:         "task_type",
		value:       func(s Spec) string { return string(cmp.Or(s.TaskType, tasks.CausalLM)) }, // it may be unset
		unsupported: []string{"question_ans"},
		suggestions: map[string]string{},
	}
	for _, task := range tasks.All() {
		c.supported = append(c.supported, string(task))
		for _, alias := range task.Aliases() {
			c.suggestions[alias] = string(task)
		}
	}
	return c
}
