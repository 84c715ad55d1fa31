package recipe

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"

	"carillon/job"
	"carillon/job/tasks"
)

// Source says where a value came from.
type Source string

// The sources of a value.
const (
	FromFile       Source = "file"       // the recipe's text
	FromFlag       Source = "flag"       // a change of the recipe, as by Recipe.With
	FromAdapter    Source = "init_from"  // the adapter that the job continues
	FromCheckpoint Source = "checkpoint" // the checkpoint of a resumed job
	FromParent     Source = "fork_from"  // the run that the job is forked from
	FromDefault    Source = "default"
)

// Setting is a key with its resolved value.
type Setting struct {
	Key    string          `json:"key"`
	Value  json.RawMessage `json:"value"`
	Source Source          `json:"source"`
	Reason string          `json:"reason,omitempty"` // the reason for a default
	Chosen bool            `json:"chosen,omitempty"` // the default was chosen for this data and model
}

// Text returns the value in the syntax of Recipe.With.
func (s Setting) Text() string {
	var text string
	if json.Unmarshal(s.Value, &text) == nil {
		return text
	}
	return string(job.Canonical(s.Value))
}

// Resolve returns the spec of a recipe, and the source of each of its values, in the order of the spec's fields. The same
// arguments give the same result.
//
// The error is a *job.InputError with a line for each mistake. Even then the spec has all values that could be resolved.
func Resolve(recipe Recipe, facts Facts) (job.Spec, []Setting, error) {
	r := resolve(recipe, facts)
	return r.spec, r.settings(), recipe.errorOf(r.problems())
}

// resolver holds the state of Resolve, which the keys' defaults and checks read.
type resolver struct {
	recipe  Recipe
	facts   Facts
	spec    job.Spec // all values that the user has set, and the defaults resolved so far
	origins map[*key]Setting
}

func resolve(recipe Recipe, facts Facts) *resolver {
	r := &resolver{recipe: recipe, facts: facts, origins: map[*key]Setting{}}

	for k, w := range recipe.values {
		k.set(&r.spec, w.value)
		r.origins[k] = Setting{Source: w.source}
	}

	for _, k := range keys {
		if !r.applies(k) {
			if k.fixed != nil && !r.wrote(k.name) {
				k.set(&r.spec, k.fixed(r.spec.TaskType))
			}
			continue
		}

		if !r.wrote(k.name) {
			r.setDefault(k)
		}
		if k.complete != nil {
			r.complete(k)
		}
	}

	r.turnOffInheritedDropout()
	r.setDerivedFields()
	return r
}

// complete applies the key's post-processing, such as replacing a path with the file's contents. If the key had an
// empty default, the value now comes from that step, so the key's reason is recorded as its explanation.
func (r *resolver) complete(k *key) {
	wasEmpty := isEmpty(k.in(&r.spec))
	k.set(&r.spec, k.complete(r))

	if wasEmpty && r.origins[k].Source == FromDefault {
		r.origins[k] = Setting{Source: FromDefault, Reason: k.reason}
	}
}

// wrote reports whether the recipe sets any of the keys.
func (r *resolver) wrote(names ...string) bool { return slices.ContainsFunc(names, r.recipe.Has) }

// applies reports whether the key applies to the job's task and method.
func (r *resolver) applies(k *key) bool {
	if k.section != "" {
		return k.method != "" && k.method == r.spec.Method && !r.awaitsAdapter(k)
	}
	return k.accepts(r.spec.TaskType)
}

// awaitsAdapter reports whether a method's key, such as lora.r, cannot get its default yet, because that comes
// from the init_from adapter, which has not been read.
func (r *resolver) awaitsAdapter(k *key) bool {
	isKnown := r.facts.Adapter.Tuning != nil || r.facts.Saved != nil || k.in(&r.spec).IsValid()
	return r.spec.InitFrom != "" && !isKnown
}

// setDefault stores the default of a key that the recipe does not set.
func (r *resolver) setDefault(k *key) {
	value, origin := r.defaultOf(k)
	if value == nil {
		value = reflect.Zero(k.typ()).Interface()
	}

	k.set(&r.spec, value)
	r.origins[k] = origin
}

// defaultOf returns a key's default and its origin. A nil default stands for the zero value.
func (r *resolver) defaultOf(k *key) (any, Setting) {
	if value, source := r.inherited(k); value.IsValid() {
		return value.Interface(), Setting{Source: source}
	}

	if kept := r.keptFromEarlierVersion(k); kept.IsValid() {
		return kept.Interface(), Setting{Source: FromCheckpoint}
	}

	if k.choose != nil && !r.isDecided(k) {
		if saved := r.saved(k); saved.IsValid() {
			return saved.Interface(), Setting{Source: FromCheckpoint}
		}
		if kept := r.keptFromParent(k); kept.IsValid() {
			return kept.Interface(), Setting{Source: FromParent}
		}
		if value, reason := k.choose(r); value != nil {
			return value, Setting{Source: FromDefault, Reason: cmp.Or(reason, k.reason), Chosen: reason != ""}
		}
	}

	if k.derive != nil {
		if value := k.derive(r); value != nil {
			return value, Setting{Source: FromDefault, Reason: k.reason}
		}
	}

	if k.value == nil {
		return nil, Setting{Source: FromDefault}
	}
	return k.value, Setting{Source: FromDefault, Reason: k.reason}
}

// isDecided reports whether the recipe sets a different key that replaces k, as max_steps replaces num_epochs.
func (r *resolver) isDecided(k *key) bool {
	isSet := func(name string) bool { return r.wrote(name) && !isZero(keysByName[name].in(&r.spec)) }
	return isSet(k.excludes) || slices.ContainsFunc(k.supersededBy, isSet)
}

// saved returns the key's value in the checkpoint of a resumed job, or the zero Value if there is none.
func (r *resolver) saved(k *key) reflect.Value {
	if r.facts.Saved == nil {
		return reflect.Value{}
	}
	return k.in(r.facts.Saved)
}

// inherited returns the value that the key inherits from the init_from adapter, or the zero Value if there is none.
func (r *resolver) inherited(k *key) (reflect.Value, Source) {
	if r.spec.InitFrom == "" || r.isDecided(k) {
		return reflect.Value{}, ""
	}

	// A resumed job does not read the adapter again. Its checkpoint holds the inherited values.
	adapter := r.facts.Adapter
	switch {
	case k.name == "pooling" && adapter.Pooling != "":
		return reflect.ValueOf(adapter.Pooling), FromAdapter

	case k.learned != nil: // a key of the input format, such as chat_template
		if r.facts.Saved != nil {
			return r.saved(k), FromCheckpoint
		}
		value := reflect.ValueOf(k.learned(r))
		if !value.IsValid() || value.IsZero() {
			return reflect.Value{}, ""
		}
		return value, FromAdapter

	case k.section != "": // a key of the method, such as lora.r
		if adapter.Tuning == nil {
			return r.saved(k), FromCheckpoint
		}
		return k.in(&job.Spec{Tuning: *adapter.Tuning}), FromAdapter

	default:
		return reflect.Value{}, ""
	}
}

// turnOffInheritedDropout resets a lora_dropout that was inherited from init_from, if the task (such as DPO) does
// not allow dropout. This is a separate pass, because the task is not yet known when lora_dropout is resolved.
func (r *resolver) turnOffInheritedDropout() {
	k := keysByName["lora.lora_dropout"]
	if r.origins[k].Source != FromAdapter || r.checkNoise(r.spec.LoRA.LoraDropout) == "" {
		return
	}

	k.set(&r.spec, 0.0)
	r.origins[k] = Setting{
		Source: FromDefault,
		Reason: "unlike in init_from, because the task needs exact log-probabilities",
		Chosen: true,
	}
}

// ifTrained hides the explanation of a default that only matters to training steps, such as the batch size. It returns
// reason, or "" if the job only fits a linear model. A default without a reason is not announced to the user.
func (r *resolver) ifTrained(reason string) string {
	if r.spec.IsFitted() {
		return ""
	}
	return reason
}

// setDerivedFields fills in the fields of the spec that are not keys.
func (r *resolver) setDerivedFields() {
	s := &r.spec
	s.PauseAfter = r.facts.PauseAfter

	if saved := r.facts.Saved; saved != nil {
		s.Input = saved.Input
		s.TargetScale = saved.TargetScale
		s.NewHead = saved.NewHead
		s.HeadBias = saved.HeadBias
		s.NewTokens = saved.NewTokens
		s.GroupRows = saved.GroupRows
		s.StopTokens = saved.StopTokens
		s.ReasoningTags = saved.ReasoningTags
		s.Fork = saved.Fork
		s.Upgrades = saved.Upgrades
		s.Layout = saved.Layout

		// Before jobs had a layout, false was this key's default, which their specs leave out.
		if saved.Layout.IsZero() && saved.FlashAttention == nil && !s.NeedsFlashAttention() {
			s.FlashAttention = nil
		}
		return
	}

	s.TargetScale = r.facts.Data.TargetScale
	s.NewHead = r.facts.Base.OtherHead
	s.HeadBias = r.facts.Tokens.HeadBias
	s.NewTokens = r.facts.Base.NewTokens
	s.GroupRows = r.facts.Tokens.GroupRows
	s.StopTokens = r.facts.Tokens.StopTokens
	s.ReasoningTags = r.facts.Tokens.ReasoningTags

	// A fork's head is the parent's, so it keeps its scale.
	parent := r.facts.Parent.Spec
	if parent != nil {
		s.Fork = r.facts.Parent.Fork
		s.TargetScale = parent.TargetScale
		s.NewHead = parent.NewHead
		s.HeadBias = parent.HeadBias
		s.NewTokens = parent.NewTokens
	}

	if r.facts.Data.Task != "" {
		s.Input = r.inputFormat()
	}
	if parent != nil {
		s.Input.Unit = parent.Input.Unit
	}

	s.Layout = r.fitLayout()
}

// inputFormat returns the description of the model's inputs that is saved for inference. It combines what was inferred
// from the records with the settings that inference must repeat, such as prompts and length limits.
func (r *resolver) inputFormat() job.InputFormat {
	s := r.spec

	f := r.facts.Data.Format.With(s.Formatting, s.Loss)
	f.Prompts = r.prompts()
	f.Embeddings = r.embeddings()
	f.Unit = cmp.Or(s.TargetScale, f.Unit)
	f.AnswerLength = cmp.Or(s.MaxCompletionLength, r.facts.Tokens.LongestAnswer)

	// A similarity model keeps its score scale if the new pairs merely lack the highest scores. For example, a
	// model trained on scores up to 5 is not rescaled because the new scores reach only 4.
	learned := r.facts.Learned.Unit
	isSameScale := learned.Mean == 0 && learned.Std > f.Unit.Std && learned.Near(f.Unit)
	if s.TaskType == tasks.Similarity && isSameScale {
		f.Unit = learned
	}

	f.System = cmp.Or(s.DefaultSystemMessage, f.System)
	if f.IsChat() {
		f.System = cmp.Or(f.System, r.facts.Learned.System)
	}

	if len(s.MatryoshkaDims) > 0 {
		f.MinDimensions = slices.Min(s.MatryoshkaDims)
	}

	// Save only length limits that the user has set. A default length merely fits the training data, and must not
	// truncate longer texts at inference.
	if r.recipe.SetsLength() {
		f.MaxLength = s.SequenceLen
	}
	if r.wrote("max_target_length") {
		f.MaxTargetLength = s.MaxTargetLength
	}
	return f
}

// prompts returns an embedding model's prompts. The recipe takes precedence, then init_from, then the base model.
func (r *resolver) prompts() job.Prompts {
	base := r.facts.Base.Prompts
	if r.spec.TaskType.Output() != tasks.Vector && r.embeddings() == 0 {
		return base
	}

	inherited := base
	if learned := r.facts.Learned.Prompts; learned.Custom && r.spec.InitFrom != "" {
		inherited = learned
	}

	prompts := cmp.Or(r.spec.CustomPrompts(), inherited)
	prompts.LowerCase = base.LowerCase
	return prompts
}

// settings lists the values with their sources. It leaves out empty defaults.
func (r *resolver) settings() []Setting {
	var all []Setting
	for _, k := range keysInFieldOrder {
		setting, ok := r.origins[k]
		if !ok {
			continue
		}

		v := k.in(&r.spec)
		isUnset := isEmpty(v) || (k.optional && isZero(v))
		if isUnset && !r.wrote(k.name) {
			continue
		}

		setting.Key = k.name
		setting.Value = job.Canonical(v.Interface())
		all = append(all, setting)
	}
	return all
}

// ForTask returns the objective with its task set, and with that task's defaults for the keys that are zero. Use it
// to evaluate a model that has no recipe.
func ForTask(objective job.Objective, task tasks.Task) job.Objective {
	r := &resolver{spec: job.Spec{Objective: objective}, origins: map[*key]Setting{}}
	r.spec.TaskType = task

	for _, k := range keys {
		hasTaskDefault := k.tasks != nil && k.choose == nil
		if hasTaskDefault && r.applies(k) && isZero(k.in(&r.spec)) {
			r.setDefault(k)
		}
	}
	return r.spec.Objective
}
