package recipe

import (
	"maps"
	"math"
	"slices"
	"strconv"

	"carillon/internal/wordlist"
	"carillon/job"
	"carillon/job/tasks"
)

func optimizerKeys() []key {
	const asInTransformers = "as in transformers"

	return []key{
		{name: "learning_rate", choose: chooseLearningRate, bounds: positive(1e6), remote: anyValue},
		{
			name: "head_learning_rate",
			doc: "[up to ten times](../guides/settings.md#defaults) `learning_rate` for a new classification head on an encoder, " +
				"otherwise 0",
			choose:  chooseHeadLearningRate,
			unsaved: true, // The saved recipe omits the default, so that it follows a later change of learning_rate.
			bounds:  between(0, 1),
			tasks:   tasks.Where(tasks.Task.HasHead),
			remote:  anyValue,
		},
		{
			name:   "token_learning_rate",
			doc:    "[by the size of the embeddings and of the job](../guides/chat.md#new-tokens), if that is above `learning_rate`",
			choose: chooseTokenLearningRate,
			bounds: between(0, 1e6),
			remote: anyValue,
		},
		{
			name:   "lr_scheduler",
			value:  "cosine",
			reason: "as in Axolotl",
			choices: &choices{
				supported:   scheduleNames(func(job.Schedule) bool { return true }),
				unsupported: []string{"cosine_with_restarts", "polynomial", "inverse_sqrt", "one_cycle", "rex"},
				spellings:   map[string]string{"constant_with_warmup": "constant"},
			},
			remote: anyValue,
		},
		{
			name:     "min_lr_ratio",
			doc:      "0; required with cosine_with_min_lr",
			bounds:   belowOne,
			optional: true,
			check:    checkMinLRRatio,
			remote:   anyValue,
		},
		{
			name:     "num_decay_steps",
			doc:      "required with warmup_stable_decay",
			bounds:   nonNegative,
			optional: true,
			check:    checkDecaySteps,
			remote:   anyValue,
		},
		{
			name:   "decay_type",
			doc:    "cosine",
			reason: asInTransformers,
			derive: func(r *resolver) any { return when(r.schedule().HasStablePhase, "cosine") },
			// A saved recipe that spelled it out could not be given another schedule without removing it.
			unsaved:  true,
			optional: true,
			choices:  &choices{supported: slices.Sorted(maps.Keys(job.DecayTypes))},
			check: func(r *resolver) string {
				return r.needsSchedule(r.spec.DecayType != "", func(s job.Schedule) bool { return s.HasStablePhase })
			},
			remote: anyValue,
		},
		{
			name:     "warmup_steps",
			doc:      "0, `warmup_ratio` decides",
			bounds:   nonNegative,
			excludes: "warmup_ratio",
			check: func(r *resolver) string {
				s := r.spec
				return when(s.MaxSteps > 0 && s.WarmupSteps >= s.MaxSteps,
					"%d with max_steps %d; the warmup must end before the last step", s.WarmupSteps, s.MaxSteps)
			},
			remote: anyValue,
		},
		{
			name: "warmup_ratio",
			doc:  "0.1; 0 with `lr_scheduler` constant, as in transformers",
			choose: func(r *resolver) (any, string) {
				if r.wrote("warmup_steps") || r.spec.LRScheduler == "constant" {
					return nil, ""
				}
				return 0.1, r.ifTrained("so that the first steps do no harm")
			},
			bounds:   belowOne,
			excludes: "warmup_steps",
			remote:   anyValue,
		},
		{name: "weight_decay", doc: "0, none", bounds: between(0, 1e6), remote: anyValue},
		{name: "adam_beta1", value: 0.9, reason: asInTransformers, bounds: belowOne, remote: anyValue},
		{name: "adam_beta2", value: 0.999, reason: asInTransformers, bounds: belowOne, remote: anyValue},
		{name: "adam_epsilon", value: 1e-8, reason: asInTransformers, bounds: between(job.MinAdamEpsilon, 1), remote: anyValue},
		{name: "max_grad_norm", value: 1.0, reason: asInTransformers, bounds: between(0, 1e30), remote: anyValue},
		{
			name:   "compression",
			doc:    "q10 with method full, and otherwise q12",
			reason: "the fewest bits with which the loss is that of float32",
			choose: func(r *resolver) (any, string) {
				// An adapter loses more by the same rounding (test/quality/DEFAULTS.md).
				if r.spec.Method == "full" {
					return "q10", ""
				}
				return "q12", ""
			},
			choices: &choices{
				supported:   []string{"q8", "q10", "q12", "q16", "q32"},
				unsupported: []string{"q4", "topk"},
				spellings:   map[string]string{"none": "q32"},
			},
			remote: anyValue,
		},
		{
			name:   "algorithm",
			value:  "auto",
			reason: "chosen by the size of the gradient: fanout if it is tiny, or else twoshot",
			choices: &choices{
				supported: []string{"auto", "ring", "twoshot", "fanout"},
				spellings: map[string]string{"two-shot": "twoshot", "two_shot": "twoshot", "fan-out": "fanout", "fan_out": "fanout"},
			},
			outsideIdentity: true,
			remote:          anyValue,
		},
	}
}

func scheduleNames(matches func(job.Schedule) bool) (names []string) {
	for _, s := range job.Schedules {
		if matches(s) {
			names = append(names, s.Name)
		}
	}
	return names
}

func (r *resolver) schedule() job.Schedule { return job.ScheduleNamed(r.spec.LRScheduler) }

// needsSchedule returns the problem of a key that is set, although the job's schedule does not take it.
func (r *resolver) needsSchedule(isSet bool, takesKey func(job.Schedule) bool) string {
	return when(isSet && !takesKey(r.schedule()), "has no effect with lr_scheduler %s; set it to null, or use %s",
		r.spec.LRScheduler, wordlist.Or(scheduleNames(takesKey)))
}

func checkMinLRRatio(r *resolver) string {
	if s := r.schedule(); s.HasMinimum && !s.HasStablePhase && r.spec.MinLRRatio == 0 {
		return "missing; lr_scheduler " + s.Name + " needs the fraction of learning_rate at which it ends, such as 0.1"
	}
	return r.needsSchedule(r.spec.MinLRRatio > 0, func(s job.Schedule) bool { return s.HasMinimum })
}

func checkDecaySteps(r *resolver) string {
	s := r.spec

	switch {
	case !r.schedule().HasStablePhase:
		return r.needsSchedule(s.NumDecaySteps > 0, func(s job.Schedule) bool { return s.HasStablePhase })
	case s.NumDecaySteps == 0:
		return "missing; lr_scheduler " + s.LRScheduler + " needs the number of steps in which the learning rate falls at the end"
	}
	return when(s.MaxSteps > 0 && s.NumDecaySteps > s.MaxSteps, "%d with max_steps %d; expected at most that", s.NumDecaySteps, s.MaxSteps)
}

// usualWidth is the hidden size of BERT base and GPT-2 small. The learning rates in job.Methods assume this size.
const usualWidth = 768

// MinSteps is how many steps a model needs to learn a task at the default learning rate.
const MinSteps = 100

// LearningRate returns the default learning rate of a method for a task, or 0 for an unknown method. width is the
// base model's hidden size, or 0 if that is unknown.
func LearningRate(t job.Tuning, task tasks.Task, width int) float64 {
	m := job.MethodNamed(t.Method)

	switch {
	case m.Fitted && task.HasHead():
		return 1 // the rate is unused when only a linear model is fitted
	case m.OtherRate != nil && m.OtherRate.Applies(t):
		return m.OtherRate.Rate
	}

	rate := m.LearningRate
	if m.RateWithHead > 0 && !task.PredictsTokens() {
		rate = m.RateWithHead
	}
	if rateForOutput := m.RateByOutput[task.Output()]; rateForOutput != 0 {
		rate = rateForOutput
	}
	rate *= task.Defaults().RateFactor

	if m.MaxRate > 0 && width > 0 {
		return twoDigits(min(m.MaxRate, rate*usualWidth/float64(width)))
	}
	return rate
}

// DefaultRate returns LearningRate for a job's method, task and batch size.
func DefaultRate(s job.Spec, width int) float64 {
	return twoDigits(LearningRate(s.Tuning, s.TaskType, width) * batchRateFactor(s))
}

// twoDigits rounds a rate to two significant digits, as it is printed. A user who copies the printed rate into a
// recipe then gets exactly the same job.
func twoDigits(rate float64) float64 {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(rate, 'g', 2, 64), 64)
	return rounded
}

func chooseLearningRate(r *resolver) (any, string) {
	s := r.spec
	reason := r.ifTrained("for method " + s.Method + " and this size of model, batch and dataset")

	rate := DefaultRate(s, r.facts.Base.Width)
	if rate == 0 {
		// The key "method" reports the unknown method. Return any valid rate, so that learning_rate is not reported too.
		return 1, ""
	}

	examples := r.epochExamples()
	if s.Method != "lora" || s.TaskType == tasks.GRPO || examples == 0 {
		return rate, reason
	}

	// LoRA's update starts at zero, so a dataset that is too small for MinSteps needs a higher rate. The steps are
	// counted with the default number of epochs, so that neither num_epochs nor max_steps changes the rate.
	batching := job.Batching{Lanes: r.batchSize(), MicroBatchSize: 1, NumEpochs: r.epochsForData()}
	if steps := batching.TotalSteps(examples); steps < MinSteps {
		boost := min(2, MinSteps/float64(steps))
		rate = max(rate, twoDigits(min(job.MethodNamed(s.Method).MaxRate, rate*boost)))
	}
	return rate, reason
}

// batchRateFactor returns the factor by which a large batch raises the learning rate. Adam's rate scales with the square root of
// the batch size (Malladi et al., 2022, https://arxiv.org/abs/2205.10287). That rule fails for very large batches, so the factor
// ends at 2 (test/quality/DEFAULTS.md).
func batchRateFactor(s job.Spec) float64 {
	if s.IsFitted() {
		return 1
	}

	// This is the batch size up to which the rates in job.Methods apply unchanged.
	reference := maxBatch
	if s.Method == "lora" && s.TaskType == tasks.CausalLM {
		reference = usualLanes
	}
	return min(max(1, math.Sqrt(float64(max(1, s.Lanes*s.MicroBatchSize))/float64(reference))), 2)
}

// chooseHeadLearningRate gives an encoder's new head a higher rate. The head starts from random weights, and
// until it is trained, its gradient distorts the pretrained features (Kumar et al., 2022,
// https://arxiv.org/abs/2202.10054). A decoder's hidden states are larger, so this rate would be too high for it.
func chooseHeadLearningRate(r *resolver) (any, string) {
	const (
		factor = 10
		limit  = 5e-3 // the maximum rate at usualWidth
	)

	base := r.facts.Base
	if !base.NewEncoderHead || base.Width == 0 || r.spec.IsFitted() {
		return nil, ""
	}

	maxRate := limit * usualWidth / float64(max(base.Width, usualWidth/2))
	rate := twoDigits(min(factor*r.spec.LearningRate, maxRate))
	if rate <= r.spec.LearningRate {
		return nil, ""
	}
	return rate, "for the new head"
}

// chooseTokenLearningRate lets the rows of new tokens, which start alike, get as far apart as those of the other tokens. Adam moves a
// weight by about the rate in each step, whatever its size, and the embeddings of T5 are a thousand times those of Llama. So the rate
// is relative to their size, and falls with the root of the steps, as in Adafactor (Shazeer and Stern, 2018,
// https://arxiv.org/abs/1804.04235, section 8). Noise then moves a row equally far in a job of any length.
func chooseTokenLearningRate(r *resolver) (any, string) {
	const reach = 0.3

	rows := r.facts.Tokens.Epoch.Count
	if rows == 0 || r.facts.Base.TokenScale == 0 {
		return nil, ""
	}

	batching := job.Batching{Lanes: r.batchSize(), MicroBatchSize: 1, NumEpochs: r.spec.NumEpochs, MaxSteps: r.spec.MaxSteps}
	if r.spec.CanContinue() {
		// The job must stay the same when max_steps is raised.
		batching.MaxSteps = 0
		batching.NumEpochs = r.epochsForData()
	}

	rate := twoDigits(reach * r.facts.Base.TokenScale / math.Sqrt(float64(max(1, batching.TotalSteps(rows)))))
	if rate <= r.spec.LearningRate {
		return nil, ""
	}
	return rate, "for the new tokens"
}
