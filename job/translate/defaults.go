package translate

import (
	"cmp"
	"math"

	"carillon/job"
)

// assumption is what the other program does without a key, where Carillon would do something else.
type assumption struct {
	of          program
	there, here string
	value       func(r *recipe) any // nil if it does not apply
}

var assumptions = []assumption{
	{axolotl, "adapter", "method", always("full")},
	{axolotl, "val_set_size", "val_set_size", always(0)},
	{axolotl, "sequence_len", "sequence_len", always(512)},
	{axolotl, "micro_batch_size", "micro_batch_size", always(1)},
	{axolotl, "num_epochs", "num_epochs", when(countsEpochs, 1)},
	{axolotl, "warmup_ratio", "warmup_ratio", axolotlWarmup},
	{axolotl, "lora_target_modules", targetModules, func(r *recipe) any { return when(makesAdapter, r.defaultTargets)(r) }},
	{axolotl, "load_best_model_at_end", "load_best_model_at_end", when(axolotlKeepsBest, true)},

	{llamaFactory, "finetuning_type", "method", always("lora")},
	{llamaFactory, "lora_rank", "lora.r", when(makesAdapter, 8)},
	{llamaFactory, "lora_alpha", "lora.lora_alpha", twiceTheRank},
	{llamaFactory, "val_size", "val_set_size", always(0)},
	{llamaFactory, "cutoff_len", "sequence_len", always(2048)},
	{llamaFactory, "packing", "sample_packing", when((*recipe).pretrains, true)},
	{llamaFactory, "packing", "packing_strategy", when(wraps, job.Wrapped)},
	{llamaFactory, "cutoff_len", "excess_length_strategy", when(func(r *recipe) bool { return !wraps(r) }, "truncate")},
	{llamaFactory, "per_device_train_batch_size", "micro_batch_size", always(8)},
	{llamaFactory, "learning_rate", "learning_rate", always(5e-5)},
	{
		llamaFactory, "lr_scheduler_type", "lr_scheduler",
		when(func(r *recipe) bool { return r.top.from["lr_scheduler_type"] == nil }, "linear"),
	},
	{llamaFactory, "num_train_epochs", "num_epochs", when(countsEpochs, 3)},

	{both, "gradient_accumulation_steps", "lanes", always(1)},
	{both, "warmup_ratio", "warmup_ratio", when(func(r *recipe) bool { return r.top.to["warmup_steps"] == nil }, 0)},
}

// assumeDefaults writes the assumptions for keys that the result lacks.
func (r *recipe) assumeDefaults() {
	for _, a := range assumptions {
		if value := a.value(r); a.of&r.program != 0 && value != nil && r.top.to[a.here] == nil {
			r.top.to[a.here] = value
			r.notes = append(r.notes, Note{Key: a.there, Value: short(value), Fate: Assumed, Here: a.here, Why: r.whyAssumed(a)})
		}
	}
}

func (r *recipe) whyAssumed(a assumption) string {
	if a.here == "excess_length_strategy" && !r.pretrains() {
		return "DIFFERS: LLaMA-Factory shortens prompt and answer; here the end is truncated, " +
			"and an example is dropped if its prompt leaves no room"
	}
	return "the default of " + r.program.String()
}

func always(value any) func(*recipe) any { return func(*recipe) any { return value } }

func when(applies func(*recipe) bool, value any) func(*recipe) any {
	return func(r *recipe) any {
		if applies(r) {
			return value
		}
		return nil
	}
}

func countsEpochs(r *recipe) bool { return !r.hasMaxSteps() }
func makesAdapter(r *recipe) bool { return r.isLoRA() && !r.continues() }
func wraps(r *recipe) bool        { return r.pretrains() && r.top.to["sample_packing"] == true }

func twiceTheRank(r *recipe) any {
	return when(makesAdapter, int(2*number(r.top.to["lora.r"])))(r)
}

// axolotlWarmup is 3 % of the steps, and at most 100 of them if their number is known.
func axolotlWarmup(r *recipe) any {
	if !r.warmsUp() || r.hasWarmupSteps() {
		return nil
	}
	return min(0.03, 100/cmp.Or(number(r.top.to["max_steps"]), 1))
}

// axolotlKeepsBest reports whether Axolotl's result is the best state. It is whenever each checkpoint has an evaluation,
// and Carillon's early stopping needs it.
func axolotlKeepsBest(r *recipe) bool {
	to := r.top.to
	save, evaluate := number(to["save_steps"]), number(to["eval_steps"])
	holdsOut := !isOff(to["val_set_size"]) || !isOff(to["test_datasets"])
	return holdsOut && (to["early_stopping_patience"] != nil || save > 0 && evaluate > 0 && math.Mod(save, evaluate) == 0)
}
