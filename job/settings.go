package job

// LoRA configures method lora, with the keys of PEFT.
type LoRA struct {
	// R is the rank of the LoRA matrices.
	R int `json:"r"`
	// LoraAlpha is the LoRA scaling: the update is multiplied by LoraAlpha / R.
	LoraAlpha float64 `json:"lora_alpha"`
	// LoraDropout is the dropout probability of the LoRA layers' input, in [0, 1).
	LoraDropout float64 `json:"lora_dropout"`
	// TargetModules are the modules to apply LoRA to: a list of module paths or path suffixes such as q_proj, or one
	// regular expression for the whole path. all-linear selects all linear layers except the head, and no routed experts or routers.
	TargetModules []string `json:"target_modules"`
	// TargetParameters are the [experts and routers](../guides/base-models.md#mixtures-of-experts) to apply LoRA to, by path suffix,
	// such as [gate_up_proj, down_proj]. As in PEFT, ExcludeModules and LayersToTransform do not restrict them.
	TargetParameters []string `json:"target_parameters,omitempty"`
	// ExcludeModules are modules to exclude even if TargetModules matches them.
	ExcludeModules []string `json:"exclude_modules,omitempty"`
	// LayersToTransform are the indices of the layers to apply LoRA to, from 0.
	LayersToTransform []int `json:"layers_to_transform,omitempty"`
	// RankPattern overrides the rank of individual modules, by path suffix, such as {q_proj: 16}.
	RankPattern map[string]int `json:"rank_pattern,omitempty"`
	// AlphaPattern overrides the alpha of individual modules, by path suffix.
	AlphaPattern map[string]float64 `json:"alpha_pattern,omitempty"`
	// ModulesToSave are modules to train fully and to save with the adapter.
	ModulesToSave []string `json:"modules_to_save,omitempty"`
	// TrainableTokenIndices are the ids of [tokens whose embeddings are trained](../guides/chat.md#new-tokens) while the other rows stay
	// frozen, by module, such as {embed_tokens: [7], lm_head: [7]}. A tied head shares the rows of the embeddings.
	TrainableTokenIndices map[string][]int `json:"trainable_token_indices,omitempty"`
	// Bias says which biases to train: none, all or lora_only (the biases of the modules with LoRA).
	Bias string `json:"bias"`
	// UseRSLoRA turns on rank-stabilized LoRA: the update is multiplied by LoraAlpha / sqrt(R).
	UseRSLoRA bool `json:"use_rslora,omitempty"`
	// UseDoRA turns on DoRA: the magnitude of each row of the weights is trained separately from its direction.
	UseDoRA bool `json:"use_dora,omitempty"`
	// LoraplusLRRatio is the ratio of the learning rates of the B and A matrices (LoRA+); 16 is common.
	LoraplusLRRatio float64 `json:"loraplus_lr_ratio,omitempty"`
	// InitLoraWeights says how to initialize the A matrices: default (uniform, as PEFT's true) or gaussian.
	InitLoraWeights string `json:"init_lora_weights,omitempty"`
}

// Bottleneck configures method adapter, with the keys of AdapterHub.
type Bottleneck struct {
	// Architecture says where the bottlenecks are: seq_bn (Pfeiffer: after each feed-forward layer), double_seq_bn (Houlsby:
	// after attention too) or par_bn (parallel to the feed-forward layer).
	Architecture string `json:"architecture"`
	// ReductionFactor is the model's hidden size divided by the bottleneck's.
	ReductionFactor float64 `json:"reduction_factor,omitempty"`
	// BottleneckSize is the bottleneck's hidden size, in place of ReductionFactor.
	BottleneckSize int `json:"bottleneck_size,omitempty"`
	// ReductionFactors overrides ReductionFactor for individual layers, by index from 0. In an encoder-decoder, the
	// decoder's layers are numbered after the encoder's.
	ReductionFactors map[string]float64 `json:"reduction_factors,omitempty"`
	// LeaveOut are the indices of layers without a bottleneck, from 0.
	LeaveOut []int `json:"leave_out,omitempty"`
	// NonLinearity is the activation function: relu, swish, gelu or tanh.
	NonLinearity string `json:"non_linearity,omitempty"`
	// Scaling is the factor that the bottleneck's output is multiplied by.
	Scaling float64 `json:"scaling,omitempty"`
	// LearnScaling makes the scaling factor trainable: learned (one factor per bottleneck) or channel (one per channel).
	LearnScaling string `json:"learn_scaling,omitempty"`
	// LNBefore adds a layer norm before each bottleneck.
	LNBefore bool `json:"ln_before,omitempty"`
	// LNAfter adds a layer norm after each bottleneck.
	LNAfter bool `json:"ln_after,omitempty"`
	// OriginalLNBefore applies the model's own layer norm and residual connection before the bottleneck.
	OriginalLNBefore *bool `json:"original_ln_before,omitempty"`
	// ResidualBeforeLN starts the bottleneck's residual connection before the model's layer norm, not after it. It matters
	// only with OriginalLNBefore.
	ResidualBeforeLN *bool `json:"residual_before_ln,omitempty"`
	// CrossAdapter adds bottlenecks after a decoder's cross-attention too.
	CrossAdapter bool `json:"cross_adapter,omitempty"`
	// InitWeights says how to initialize the bottlenecks: bert (normal), houlsby (truncated normal, smaller) or mam_adapter
	// (their output is 0).
	InitWeights string `json:"init_weights,omitempty"`
}

// Prompt configures method prompt, with the keys of PEFT.
type Prompt struct {
	// NumVirtualTokens is the number of virtual tokens.
	NumVirtualTokens int `json:"num_virtual_tokens"`
	// PromptTuningInit says how to initialize the prompt: sample_vocab (embeddings of random tokens of the vocabulary),
	// random, text (embeddings of PromptTuningInitText) or class_labels (embeddings of Labels).
	PromptTuningInit string `json:"prompt_tuning_init"`
	// PromptTuningInitText is the text to initialize the prompt with.
	PromptTuningInitText string `json:"prompt_tuning_init_text,omitempty"`
}

// Prefix configures method prefix, with the keys of PEFT.
type Prefix struct {
	// NumVirtualTokens is the number of virtual tokens.
	NumVirtualTokens int `json:"num_virtual_tokens"`
	// PrefixProjection computes the prefix with a small network and trains that network.
	PrefixProjection bool `json:"prefix_projection,omitempty"`
	// EncoderHiddenSize is the hidden size of the PrefixProjection network.
	EncoderHiddenSize int `json:"encoder_hidden_size,omitempty"`
	// PrefixInit says how to initialize the prefix, without PrefixProjection: text (keys and values of PrefixInitText),
	// sample_vocab (keys and values of random tokens of the vocabulary), zero or random (normal, as in PEFT, which barely
	// learns).
	PrefixInit string `json:"prefix_init,omitempty"`
	// PrefixInitText is the text to initialize the prefix with.
	PrefixInitText string `json:"prefix_init_text,omitempty"`
}

// IA3 configures method ia3, with the keys of PEFT.
type IA3 struct {
	// TargetModules are the modules whose outputs are scaled, written as in `lora`.
	TargetModules []string `json:"target_modules,omitempty"`
	// FeedforwardModules are the modules among TargetModules whose inputs are scaled instead.
	FeedforwardModules []string `json:"feedforward_modules,omitempty"`
}
