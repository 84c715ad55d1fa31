package recipe

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"carillon/job"
	"carillon/job/tasks"
)

func tokenizationKeys() []key {
	return []key{
		{
			name:     "chat_template",
			doc:      "that of `init_from`, or else the base model's own",
			learned:  func(r *resolver) any { return r.ifChats(r.facts.Learned.ChatTemplate) },
			reason:   "the base model's own, with an end for each answer",
			complete: func(r *resolver) any { return cmp.Or(r.facts.Files.ChatTemplate, r.spec.ChatTemplate) },
			remote:   onlyNamedTemplates,
		},
		{
			name:    "chat_template_kwargs",
			doc:     "those of `init_from`, or else none",
			learned: func(r *resolver) any { return r.ifChats(r.facts.Learned.ChatTemplateKwargs) },
			remote:  anyValue,
		},
		{name: "default_system_message", doc: "that of most conversations if all have one, or else that of `init_from`", remote: anyValue},
		{name: "mask_history", remote: anyValue},
		{name: "train_on_inputs", tasks: []tasks.Task{tasks.CausalLM}, remote: anyValue},
		{
			name: "source_prefix",
			doc:  "that of `init_from` with seq2seq_lm, or else none",
			learned: func(r *resolver) any {
				if r.spec.TaskType != tasks.Seq2SeqLM {
					return nil
				}
				return r.facts.Learned.SourcePrefix
			},
			remote: anyValue,
		},
		{
			name:   "prompts",
			doc:    "those of `init_from` or `base_model`",
			check:  checkPrompts,
			tasks:  poolingTasks,
			remote: anyValue,
		},
		{
			name: "default_prompt_name",
			check: func(r *resolver) string {
				name := r.spec.DefaultPromptName
				_, exists := r.spec.Prompts[name]
				return when(name != "" && !exists, "%s; expected a name that the key prompts sets", name)
			},
			tasks:  poolingTasks,
			remote: anyValue,
		},
		{
			name:   "sample_packing",
			tasks:  []tasks.Task{tasks.CausalLM},
			remote: anyValue,
		},
		{
			name:     "packing_strategy",
			doc:      "bfd",
			choices:  &choices{supported: []string{"bfd", job.Wrapped}, unsupported: []string{"bfd_split"}},
			optional: true,
			check: func(r *resolver) string {
				return when(r.spec.PackingStrategy == job.Wrapped && !r.spec.SamplePacking,
					"%s without packing; set sample_packing: true", job.Wrapped)
			},
			remote: anyValue,
		},
		{
			name:     "truncation_side",
			doc:      "that of `init_from`, or else " + string(job.TruncateRight),
			learned:  func(r *resolver) any { return r.facts.Learned.TruncationSide },
			choices:  &choices{supported: job.TruncationSides, spellings: map[string]string{"head_tail": "middle"}},
			optional: true,
			tasks:    []tasks.Task{tasks.Seq2SeqLM, tasks.SeqCls, tasks.MultiLabel, tasks.Regression},
			remote:   anyValue,
		},
		{
			name: "excess_length_strategy",
			role: SelectsRecords,
			doc: "drop for causal_lm and seq2seq_lm, otherwise truncate, as also with `truncation_side`; masked_lm splits them into " +
				"several examples, and token_cls always does",
			reason: "usual for the task",
			derive: func(r *resolver) any {
				if r.spec.TruncationSide != "" {
					return "truncate"
				}
				return r.spec.TaskType.Defaults().ExcessLength
			},
			choices:         &choices{supported: []string{"drop", "truncate", "error"}, spellings: map[string]string{"raise": "error"}},
			optional:        true,
			tasks:           allTasksBut(tasks.TokenCls, tasks.DPO, tasks.SimPO, tasks.ORPO, tasks.Reward, tasks.GRPO),
			fixed:           func(task tasks.Task) any { return task.Defaults().ExcessLength },
			wrongTaskAdvice: "this task never truncates an example, so remove the key",
			remote:          anyValue,
		},
		{
			name: "sequence_len",
			doc: "the longest example's length, [rounded up](../guides/settings.md#defaults), at most 512. For a decoder's chats, " +
				"completions and preferences, that limit rises to cover 99% of the records, up to 4,096. " +
				"The last of `length_buckets` if you set those",
			reason:  "for the longest example",
			choose:  chooseSequenceLen,
			unsaved: true,
			bounds:  between(2, maxTokens),
			check:   checkRoom,
			remote:  anyValue,
		},
		{
			name: "max_target_length",
			doc: "the longest target's length, [rounded up](../guides/settings.md#defaults), at most `sequence_len` if you set that, " +
				"else 512",
			choose:   chooseTargetLength,
			unsaved:  true,
			bounds:   between(1, maxTokens),
			optional: true,
			tasks:    []tasks.Task{tasks.Seq2SeqLM},
			remote:   anyValue,
		},
	}
}

// ifChats returns value if the task can train on conversations, and otherwise nil.
func (r *resolver) ifChats(value any) any {
	if task := r.spec.TaskType; task.Output() != tasks.NextTokens && task != tasks.Reward {
		return nil
	}
	return value
}

// These constants determine the maximum length of an example, unless the recipe sets it.
const (
	usualLimit   = 512  // the default limit, in tokens
	highestLimit = 4096 // the highest limit that is chosen from the data, in tokens

	// coveredPercent is the percentage of the records that a limit chosen from the data covers. A few very long
	// records must not decide the memory of the whole job.
	coveredPercent = 99
)

// SetsLength reports whether the recipe explicitly sets the maximum length of an example.
func (r Recipe) SetsLength() bool { return r.Has("sequence_len") || r.Has("length_buckets") }

// LimitFollowsData reports whether the default length limit may rise above usualLimit to fit the data. It may for
// a decoder's chats, completions and preferences, because truncating them would cut off their answers. s is the
// spec as resolved so far.
func LimitFollowsData(r Recipe, s job.Spec, f Facts) bool {
	hasAnswers := s.TaskType == tasks.CausalLM || s.TaskType.Example() == tasks.Pair
	return hasAnswers && f.Base.Decoder && !f.Tokens.OnlyText && !r.SetsLength()
}

// lengthLimit returns the maximum length of an example or a target, in tokens.
func (r *resolver) lengthLimit() int {
	switch {
	case r.wrote("sequence_len"):
		return r.spec.SequenceLen
	case r.wrote("length_buckets"):
		return slices.Max(r.spec.LengthBuckets)
	}

	limit := usualLimit
	if LimitFollowsData(r.recipe, r.spec, r.facts) {
		percent := coveredPercent
		if r.spec.ExcessLengthStrategy == "error" {
			percent = 100
		}
		limit = min(max(usualLimit, r.facts.Tokens.Records.covering(percent)), highestLimit)
	}

	if r.facts.Base.Context > 0 {
		return max(2, min(limit, r.room()-r.spec.MaxCompletionLength))
	}
	return limit
}

// room returns the base model's context length minus the method's virtual tokens.
func (r *resolver) room() int { return r.facts.Base.Context - r.spec.VirtualTokens() }

// padded returns the length that n tokens are padded to.
func (r *resolver) padded(n int) int { return min(job.PaddedLength(n), r.lengthLimit()) }

// exampleLength returns the padded length of the longest example, ignoring datasets with replay: true.
func (r *resolver) exampleLength() int {
	if len(r.facts.Tokens.Lengths) == 0 {
		return r.lengthLimit()
	}
	return r.padded(slices.Max(r.facts.Tokens.Lengths))
}

// targetLength returns the padded length of the longest seq2seq target, ignoring datasets with replay: true.
// It returns 0 if there are no targets.
func (r *resolver) targetLength() int {
	switch {
	case r.wrote("max_target_length"):
		return r.spec.MaxTargetLength
	case r.facts.Tokens.Target > 0:
		return r.padded(r.facts.Tokens.Target)
	}
	return 0
}

func chooseSequenceLen(r *resolver) (any, string) {
	if r.wrote("length_buckets") {
		return r.lengthLimit(), ""
	}

	length := r.exampleLength()
	for _, longest := range r.facts.Tokens.Replayed {
		length = max(length, r.padded(longest.Example))
	}

	// The two texts of a pair are encoded separately, and each gets half of sequence_len. One text may make up
	// nearly the whole example, so double the length to avoid truncating it.
	if r.embeddings() == 2 {
		return min(2*length, r.lengthLimit()), ""
	}

	records := r.facts.Tokens.Records
	if tooLong := records.Above(job.PaddedLength(length)); tooLong > 0 && length > usualLimit {
		return length, fmt.Sprintf("for %d %% of the records", 100*(records.Total()-tooLong)/records.Total())
	}
	return length, ""
}

func chooseTargetLength(r *resolver) (any, string) {
	length := r.targetLength()
	if length == 0 {
		return nil, ""
	}

	for _, longest := range r.facts.Tokens.Replayed {
		length = max(length, r.padded(longest.Target))
	}
	return length, "for the longest target"
}

// checkRoom checks that the base model's context has room for an example.
func checkRoom(r *resolver) string {
	s := r.spec
	base := r.facts.Base
	if base.Context == 0 {
		return ""
	}

	switch {
	case s.VirtualTokens() > 0 && r.room() < base.MinLength:
		return fmt.Sprintf("num_virtual_tokens %d leaves no room for a text in the base model's context of %d tokens; use fewer",
			s.VirtualTokens(), base.Context)
	case s.MaxCompletionLength > 0 && r.room()-s.MaxCompletionLength < base.MinLength:
		return fmt.Sprintf("max_completion_length %d leaves no room for a prompt in the base model's %d tokens; use fewer",
			s.MaxCompletionLength, r.room())
	}
	return ""
}

func checkPrompts(r *resolver) string {
	for _, name := range slices.Sorted(maps.Keys(r.spec.Prompts)) {
		if name != "query" && name != "document" {
			return fmt.Sprintf("the name %.40q is unknown; expected query or document", name)
		}
	}

	s := r.spec
	if len(s.Prompts) == 0 || !s.TaskType.LabelsTexts() {
		return ""
	}

	isPlanned := r.facts.Base.Width > 0
	switch {
	case isPlanned && s.Input.Embeddings == 0:
		return "only a classifier on an embedding model reads a prompt; remove the key, or give the dataset a template"
	case s.DefaultPromptName == "":
		return "a classifier reads only the default prompt; set default_prompt_name too"
	}
	return ""
}
