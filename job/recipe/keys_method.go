package recipe

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"carillon/internal/wordlist"
	"carillon/job"
	"carillon/job/tasks"
)

func methodKeys() []key {
	common := []key{
		{name: "method", doc: "required", choices: methodChoices(), check: checkMethodForTask, remote: anyValue, trainingOnly: true},
		{
			name:     "init_from",
			complete: func(r *resolver) any { return cmp.Or(r.facts.Adapter.Dir, r.spec.InitFrom) },
			check: func(r *resolver) string {
				m := job.MethodNamed(r.spec.Method)
				others := methodsWhere(func(m job.Method) bool { return m.InitFrom })
				return when(r.spec.InitFrom != "" && m.Name != "" && !m.InitFrom,
					"method %s cannot continue from an adapter, only %s; to continue from a model, set base_model",
					m.Name, wordlist.Or(slices.Sorted(slices.Values(others))))
			},
			remote: noValue,
		},
		{
			name:   "init_sha256",
			doc:    "none, it is not checked",
			reason: "of the adapter in init_from",
			derive: func(r *resolver) any {
				if saved := r.facts.Saved; saved != nil && r.spec.InitFrom != "" {
					return saved.InitSHA256
				}
				return r.facts.Adapter.SHA256
			},
			optional: true,
			check: func(r *resolver) string {
				s := r.spec
				return when(s.InitSHA256 != "" && (s.InitFrom == "" || !job.IsSHA256(s.InitSHA256)),
					"%q with init_from %q; expected a SHA-256 in lower-case hex, and the directory of an adapter in init_from",
					s.InitSHA256, s.InitFrom)
			},
			remote: anyValue,
		},
		{
			name: "unfrozen_parameters",
			doc:  "none, all are trained, except per-layer embeddings",
			choose: func(r *resolver) (any, string) {
				table := r.facts.Base.HostTable
				if table == "" || r.spec.Method != "full" || r.spec.ReinitWeights {
					return nil, ""
				}
				return []string{"(?!.*" + table + ")"}, table + " stays frozen, so that it needs no device memory; ['.*'] trains it, too"
			},
			check: func(r *resolver) string {
				return when(len(r.spec.UnfrozenParameters) > 0 && r.isNotFull(),
					"set with method %s; only method full trains the model's own parameters", r.spec.Method)
			},
			remote:       anyValue,
			trainingOnly: true,
		},
		{
			name:   "layer_lr_decay",
			value:  1.0,
			reason: "all layers have the same rate",
			bounds: positive(1),
			check: func(r *resolver) string {
				return when(r.spec.LayerLRDecay != 1 && r.isNotFull(),
					"%v with method %s; only method full trains the model's own layers", r.spec.LayerLRDecay, r.spec.Method)
			},
			remote:       anyValue,
			trainingOnly: true,
		},
	}

	return slices.Concat(common, loraKeys(), bottleneckKeys(), promptKeys(), prefixKeys(), ia3Keys())
}

func methodChoices() *choices {
	c := &choices{
		supported:   job.MethodNames(),
		unsupported: []string{"p_tuning"},
		spellings:   map[string]string{"qlora": "lora with load_in_4bit: true"},
	}
	for _, m := range job.Methods {
		for _, alias := range m.Aliases {
			c.spellings[alias] = m.Name
		}
	}
	return c
}

// methodsWhere returns the names of the methods that satisfy wanted.
func methodsWhere(wanted func(job.Method) bool) (names []string) {
	for _, m := range job.Methods {
		if wanted(m) {
			names = append(names, m.Name)
		}
	}
	return names
}

// isNotFull reports whether the method is a known one other than full.
func (r *resolver) isNotFull() bool {
	return r.spec.Method != "full" && job.MethodNamed(r.spec.Method).Name != ""
}

func checkMethodForTask(r *resolver) string {
	s := r.spec
	task := s.TaskType
	forVectors := methodsWhere(job.Method.KeepsArchitecture)

	switch {
	case task.Check() != nil:
		return ""
	case s.Method == "feature" && !task.Generates() && task.LinearModel() == "":
		return fmt.Sprintf("feature does not support task_type %s; use method lora or prefix", task)
	case task.Output() == tasks.Vector && !slices.Contains(forVectors, s.Method):
		return fmt.Sprintf("%s with task_type %s gives no model that sentence-transformers can run; expected %s",
			s.Method, task, wordlist.Or(forVectors))
	case s.IsFitted() && (s.BalanceBy != "" || s.HasWeights()):
		return s.Method + " uses every example once in each step, so weight, replay and balance_by cannot draw some more often; " +
			"use another method, such as lora"
	}
	return ""
}

const asInPEFT = "as in PEFT"

func loraKeys() []key {
	return []key{
		{name: "lora.r", value: 8, reason: asInPEFT, bounds: between(1, 1<<16), remote: anyValue},
		{name: "lora.lora_alpha", value: 8.0, reason: asInPEFT, bounds: positive(1e6), remote: anyValue},
		{
			name:   "lora.lora_dropout",
			bounds: belowOne,
			check:  func(r *resolver) string { return r.checkNoise(r.spec.LoRA.LoraDropout) },
			remote: anyValue,
		},
		{
			name:   "lora.target_modules",
			value:  []string{"all-linear"},
			reason: "it suits every model, unlike PEFT's lists",
			check: func(r *resolver) string {
				names := r.spec.LoRA.TargetModules
				return when(len(names)+len(r.spec.LoRA.TargetParameters) == 0 || slices.Contains(names, ""),
					"a name is missing; expected module names such as c_attn, or all-linear")
			},
			remote: anyValue,
		},
		{
			name: "lora.target_parameters",
			check: func(r *resolver) string {
				l := r.spec.LoRA
				return when(len(l.TargetParameters) > 0 && (l.UseDoRA || l.LoraDropout > 0),
					"PEFT cannot load these with DoRA or dropout; expected lora.use_dora: false and lora.lora_dropout: 0")
			},
			remote: anyValue,
		},
		{name: "lora.exclude_modules", remote: anyValue},
		{name: "lora.layers_to_transform", doc: "all", remote: anyValue},
		{
			name: "lora.rank_pattern",
			check: func(r *resolver) string {
				return checkEach(r.spec.LoRA.RankPattern, "a rank of at least 1", func(_ string, rank int) bool { return rank >= 1 })
			},
			remote: anyValue,
		},
		{
			name: "lora.alpha_pattern",
			check: func(r *resolver) string {
				return checkEach(r.spec.LoRA.AlphaPattern, "a number above 0", func(_ string, alpha float64) bool { return alpha > 0 })
			},
			remote: anyValue,
		},
		{
			name:   "lora.modules_to_save",
			doc:    "none; a classification head is always included, and so is a pooler that the base model lacks",
			reason: "the base model's weights lack the pooler",
			complete: func(r *resolver) any {
				modules := r.spec.LoRA.ModulesToSave
				pooler := r.facts.Base.NewPooler
				needsPooler := pooler != "" && r.spec.InitFrom == ""
				if needsPooler && !slices.Contains(modules, pooler) {
					return append(slices.Clip(modules), pooler)
				}
				return modules
			},
			remote: anyValue,
		},
		{
			name: "lora.trainable_token_indices",
			doc:  "the new tokens, and those with a loss that the base model never learned",
			choose: func(r *resolver) (any, string) {
				if r.facts.Base.TrainableTokens == nil {
					return nil, ""
				}
				return r.facts.Base.TrainableTokens, "the base model has not learned these tokens"
			},
			check: func(r *resolver) string {
				return checkEach(r.spec.LoRA.TrainableTokenIndices, "distinct ids from 0", func(_ string, ids []int) bool {
					distinct := slices.Compact(slices.Sorted(slices.Values(ids)))
					return len(ids) > 0 && len(distinct) == len(ids) && distinct[0] >= 0
				})
			},
			remote: anyValue,
		},
		{name: "lora.bias", value: "none", reason: asInPEFT, choices: oneOf("none", "all", "lora_only"), optional: true, remote: anyValue},
		{name: "lora.use_rslora", remote: anyValue},
		{name: "lora.use_dora", remote: anyValue},
		{name: "lora.loraplus_lr_ratio", doc: "0, the same rate for both", bounds: between(0, 1e6), remote: anyValue},
		{name: "lora.init_lora_weights", doc: "default", choices: oneOf("default", "gaussian"), optional: true, remote: anyValue},
	}
}

// checkNoise rejects dropout and NEFTune noise in preference tuning and GRPO. These losses compare
// log-probabilities: between two answers, or with the reference or sampling model. Noise would distort the comparison.
func (r *resolver) checkNoise(amount float64) string {
	return when(amount > 0 && r.spec.TaskType.ComparesAnswers(),
		"%v is not supported with task_type %s, which needs exact log-probabilities; expected 0", amount, r.spec.TaskType)
}

// checkEach returns an error message for the first invalid entry of a map, in key order, or "" if all are valid.
func checkEach[T any](entries map[string]T, expected string, isValid func(string, T) bool) string {
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		if !isValid(name, entries[name]) {
			return fmt.Sprintf("%s: %v; expected %s", name, entries[name], expected)
		}
	}
	return ""
}

// bottleneckKeys returns the keys of bottleneck adapters (method: adapter). As in AdapterHub, bottleneck.architecture
// selects a preset that supplies most defaults. The presets are in package methods, so those keys have no default here.
func bottleneckKeys() []key {
	return []key{
		{
			name:    "bottleneck.architecture",
			value:   "seq_bn",
			reason:  "as in AdapterHub",
			choices: oneOf("seq_bn", "double_seq_bn", "par_bn"),
			remote:  anyValue,
		},
		{
			name:     "bottleneck.reduction_factor",
			doc:      "16; 2 for par_bn",
			bounds:   between(0, 1<<16),
			excludes: "bottleneck.bottleneck_size",
			remote:   anyValue,
		},
		{
			name:     "bottleneck.bottleneck_size",
			doc:      "0, `reduction_factor` decides",
			bounds:   between(0, 1<<16),
			excludes: "bottleneck.reduction_factor",
			remote:   anyValue,
		},
		{
			name: "bottleneck.reduction_factors",
			check: func(r *resolver) string {
				isValid := func(layer string, factor float64) bool {
					_, err := strconv.Atoi(layer)
					return err == nil && factor > 0
				}
				return checkEach(r.spec.Bottleneck.ReductionFactors, "layer numbers and factors above 0", isValid)
			},
			remote: anyValue,
		},
		{name: "bottleneck.leave_out", remote: anyValue},
		{
			name: "bottleneck.non_linearity",
			doc:  "swish for double_seq_bn, else relu",
			choices: &choices{
				supported: []string{"relu", "swish", "gelu", "tanh"},
				rare:      []string{"silu", "gelu_new", "gelu_pytorch_tanh", "gelu_fast"}, // these occur in adapters from AdapterHub
			},
			optional: true,
			remote:   anyValue,
		},
		{
			name:     "bottleneck.learn_scaling",
			doc:      "none, `scaling` is fixed",
			choices:  oneOf("learned", "channel"),
			optional: true,
			excludes: "bottleneck.scaling",
			remote:   anyValue,
		},
		{
			name:     "bottleneck.scaling",
			doc:      "1; 4 for par_bn",
			bounds:   between(0, 1e6),
			excludes: "bottleneck.learn_scaling",
			remote:   anyValue,
		},
		{name: "bottleneck.ln_before", remote: anyValue},
		{name: "bottleneck.ln_after", remote: anyValue},
		{name: "bottleneck.original_ln_before", doc: "true for seq_bn, else false", remote: anyValue},
		{name: "bottleneck.residual_before_ln", doc: "true", remote: anyValue},
		{name: "bottleneck.cross_adapter", remote: anyValue},
		{
			name:     "bottleneck.init_weights",
			doc:      "bert; mam_adapter for par_bn",
			choices:  oneOf("bert", "houlsby", "mam_adapter"),
			optional: true,
			remote:   anyValue,
		},
	}
}

func promptKeys() []key {
	return []key{
		{name: "prompt.num_virtual_tokens", value: 20, reason: "as in PEFT's examples", bounds: between(1, 1<<16), remote: anyValue},
		{
			name:     "prompt.prompt_tuning_init",
			value:    "sample_vocab",
			reason:   "PEFT's random prompts hardly learn",
			choices:  oneOf("sample_vocab", "random", "text", "class_labels"),
			optional: true,
			remote:   anyValue,
		},
		{
			name: "prompt.prompt_tuning_init_text",
			check: func(r *resolver) string {
				p := r.spec.Prompt
				if p.PromptTuningInit == "text" {
					return when(p.PromptTuningInitText == "", "missing; expected the text to initialize the prompt with")
				}
				return when(p.PromptTuningInitText != "",
					"set with prompt_tuning_init: %s; expected prompt_tuning_init: text", p.PromptTuningInit)
			},
			remote: anyValue,
		},
	}
}

func prefixKeys() []key {
	return []key{
		{name: "prefix.num_virtual_tokens", value: 20, reason: "as in PEFT's examples", bounds: between(1, 1<<16), remote: anyValue},
		{name: "prefix.prefix_projection", remote: anyValue},
		{
			name:   "prefix.encoder_hidden_size",
			doc:    "0, the width of the model's keys",
			bounds: between(0, 1<<16),
			check: func(r *resolver) string {
				p := r.spec.Prefix
				return when(p.EncoderHiddenSize > 0 && !p.PrefixProjection,
					"set without prefix_projection: true; only then is there a network")
			},
			remote: anyValue,
		},
		{
			name:     "prefix.prefix_init",
			doc:      "text if `prefix_init_text` is set, else sample_vocab; zero for T5",
			choices:  oneOf("text", "sample_vocab", "zero", "random"),
			optional: true,
			check: func(r *resolver) string {
				p := r.spec.Prefix
				return when(p.PrefixProjection && (p.PrefixInit != "" || p.PrefixInitText != ""),
					"set with prefix_projection: true, which has its own initialization; leave it out")
			},
			remote: anyValue,
		},
		{
			name: "prefix.prefix_init_text",
			check: func(r *resolver) string {
				p := r.spec.Prefix
				if p.PrefixInit == "text" {
					return when(p.PrefixInitText == "", "missing; expected the text to initialize the prefix with")
				}
				return when(p.PrefixInit != "" && p.PrefixInitText != "",
					"set with prefix_init: %s; expected prefix_init: text", p.PrefixInit)
			},
			remote: anyValue,
		},
	}
}

func ia3Keys() []key {
	return []key{
		{name: "ia3.target_modules", doc: "the keys, the values and the second linear layer of the feed-forward block", remote: anyValue},
		{name: "ia3.feedforward_modules", doc: "the second linear layer of the feed-forward block", remote: anyValue},
	}
}
