package recipe

import "cmp"

func modelKeys() []key {
	return []key{
		{
			name:     "base_model",
			role:     NamesBase,
			doc:      "required",
			complete: func(r *resolver) any { return cmp.Or(r.facts.Base.Dir, r.spec.BaseModel) },
			check: func(r *resolver) string {
				return when(r.spec.BaseModel == "", "missing; expected the name or the directory of a model")
			},
			remote: noValue,
		},
		{
			name: "reinit_weights",
			role: NamesBase,
			check: func(r *resolver) string {
				s := r.spec
				if s.ReinitWeights && s.TaskType.ComparesAnswers() {
					return "true; task_type " + string(s.TaskType) + " improves the answers of a trained model"
				}
				return when(s.ReinitWeights && r.isNotFull(),
					"most weights would stay random with method %s; expected method full", s.Method)
			},
			remote: anyValue,
		},
		{
			name:   "tokens",
			role:   NamesBase,
			doc:    "none, or those of `init_from`",
			reason: "the adapter needs its tokens",
			derive: func(r *resolver) any { return r.facts.Adapter.AddedTokens.Tokens },
			check:  func(r *resolver) string { return r.checkAddedTokens(r.spec.Tokens != nil, r.spec.CheckTokens()) },
			remote: noValue,
		},
		{
			name:   "special_tokens",
			role:   NamesBase,
			doc:    "none, or those of `init_from`",
			reason: "the adapter needs its tokens",
			derive: func(r *resolver) any { return r.facts.Adapter.AddedTokens.SpecialTokens },
			check: func(r *resolver) string {
				return r.checkAddedTokens(r.spec.SpecialTokens != nil, r.spec.CheckSpecialTokens())
			},
			remote: noValue,
		},
		{name: "bf16", role: ShapesModel, doc: "[true where the device supports it](backends.md#on-a-gpu-or-tpu)", remote: anyValue},
		{
			name: "flash_attention",
			doc:  "[true where the GPU and the model support it](backends.md#flash-attention)",
			role: ShapesModel,
			check: func(r *resolver) string {
				forbidsBF16 := r.spec.BF16 != nil && !*r.spec.BF16
				return when(r.spec.NeedsFlashAttention() && forbidsBF16,
					"true without bf16; set bf16: true and use an NVIDIA GPU, or set flash_attention: false")
			},
			remote: anyValue,
		},
		{
			name:   "load_in_4bit",
			role:   NamesBase,
			check:  func(r *resolver) string { return when(r.spec.LoadIn4Bit && r.spec.Method == "full", onlyFrozenWeights) },
			remote: anyValue,
		},
		{
			name: "load_in_8bit",
			role: NamesBase,
			check: func(r *resolver) string {
				if r.spec.LoadIn4Bit && r.spec.LoadIn8Bit {
					return "true, and so is load_in_4bit; expected one of them"
				}
				return when(r.spec.LoadIn8Bit && r.spec.Method == "full", onlyFrozenWeights)
			},
			remote: anyValue,
		},
		{
			name:         "gradient_checkpointing",
			doc:          "[true where the activations would not fit](../guides/memory.md)",
			remote:       anyValue,
			trainingOnly: true,
		},
		{
			name:            "offload_optimizer",
			doc:             "[the GPUs, if the state fits and they are faster](../cluster/large-models.md#where-the-optimizer-state-is)",
			remote:          anyValue,
			trainingOnly:    true,
			outsideIdentity: true,
		},
	}
}

const onlyFrozenWeights = "true with method full; only frozen weights can be quantized: use another method, such as lora"

// checkAddedTokens checks a key that adds tokens. err is what is wrong with its value.
func (r *resolver) checkAddedTokens(isSet bool, err error) string {
	if err != nil {
		return err.Error()
	}
	return when(isSet && r.spec.IsFitted(), "method %s uses the base model as it is; expected method lora or full", r.spec.Method)
}
