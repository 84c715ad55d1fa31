package decoder

import (
	"slices"

	"carillon/nn"
)

// variant says how a model_type differs from Llama.
type variant struct {
	// defaults is a JSON object that extends and overrides llamaDefaults. A key of config.json is read only if one
	// of these two objects contains it.
	defaults string
	aliases  map[string]string // maps the variant's names of config.json keys to the names in Config
	others   nn.Keys           // keys that occur in published config.json files, but that transformers ignores
	modules  modules
	expertModules

	// layerType returns the type of a layer if config.json has no layer_types. If it is nil, all layers have
	// sliding attention if a sliding window is configured, and full attention otherwise.
	layerType func(c Config, layer int) string
	recurrent string // the type of the layers without attention, or ""

	// layerTypeInVersion4 is what transformers 4 calls every layer in layer_types, if it rejects version 5's name.
	layerTypeInVersion4 string

	// normalize runs the variant's additional checks, and rewrites its settings in Llama's terms. It may be nil.
	normalize func(c *Config, check *nn.ConfigCheck)

	offsetNorm       bool // a norm's gain is 1 + weight
	scaledEmbeddings bool // the embeddings are multiplied by √hidden_size
	qkvBias          bool // q, k and v always have biases
	fusedQKV         bool // one projection for q, k and v
	fusedGateUp      bool // one projection for gate and up
	qkNorm           qkNorm
	valueNorm        bool // each head's values have a norm without a gain
	unscaledScores   bool // the attention scores are not divided by √head_dim
	gatedAttention   bool // q_proj also gives a gate for each head's output
	partialRotary    bool // rope_parameters may rotate only a part of each head
	scalesFullOnly   bool // rope_scaling does not apply to sliding attention
	scalesQueries    bool // the queries are scaled by their position, with llama_4_scaling_beta
	layerScalar      bool // each layer's output is multiplied by the buffer layer_scalar
	uniform          bool // all layers have one type, because transformers ignores layer_types
	sinceVersion5    bool // transformers 4 does not have the variant
}

// qkNorm says whether queries and keys are normalized per head or across all heads. The zero value means no norm.
type qkNorm uint8

const (
	eachHead qkNorm = iota + 1
	allHeads
)

// llamaDefaults lists the config.json keys that all variants read, with their defaults. A size with the default 0 must
// be given, either by config.json or by the variant's defaults.
const llamaDefaults = `{"vocab_size": 0, "hidden_size": 0, "intermediate_size": 0, "num_hidden_layers": 0, "num_attention_heads": 0,
	"max_position_embeddings": 0, "num_key_value_heads": null, "head_dim": null, "hidden_act": "silu", "initializer_range": 0.02,
	"rms_norm_eps": 1e-6, "tie_word_embeddings": false, "is_causal": true, "layer_types": null,
	"rope_theta": 10000, "rope_scaling": null, "rope_parameters": null, "partial_rotary_factor": 1,
	"original_max_position_embeddings": null}`

// llamaOthers lists config.json keys that every variant accepts, even if it does not read them.
var llamaOthers = nn.Keys{
	Harmless: "is_llama_config max_sequence_length max_window_layers is_decoder",
	Neutral: `attention_bias=false mlp_bias=false sliding_window=null use_sliding_window=false rope_interleaved=false use_mrope=false
		use_bidirectional_attention=null|false attn_logit_softcapping=null`,
}

// variants lists the decoders by their model_type.
var variants = map[string]variant{
	"llama":     {defaults: `{"attention_bias": false, "mlp_bias": false}`},
	"mistral":   mistral,
	"ministral": mistral,
	"ministral3": {
		defaults: `{"num_key_value_heads": 8, "head_dim": 128, "rms_norm_eps": 1e-5, "sliding_window": null, "rope_parameters": {
			"rope_type": "yarn", "rope_theta": 1e6, "factor": 16, "original_max_position_embeddings": 16384, "mscale": 1,
			"mscale_all_dim": 1, "llama_4_scaling_beta": 0.1}}`,
		scalesQueries: true, uniform: true, sinceVersion5: true,
	},
	"qwen2": {
		defaults:  `{` + qwenDefaults + `}`,
		layerType: qwenLayer, qkvBias: true, others: nn.Keys{Neutral: "attention_bias=true"},
	},
	"qwen3": {
		defaults:  `{` + qwenDefaults + `, "head_dim": 128, "attention_bias": false}`,
		layerType: qwenLayer, qkNorm: eachHead,
	},
	"qwen3_5_text": qwen35,
	"gemma2": {
		defaults: `{` + gemmaDefaults + `, "vocab_size": 256000, "max_position_embeddings": 8192, "sliding_window": 4096,
			"query_pre_attn_scalar": 256, "attn_logit_softcapping": 50, "final_logit_softcapping": 30}`,
		others:    nn.Keys{Harmless: "sliding_window_size"},
		layerType: func(_ Config, i int) string { return fullEvery(2, i, nn.SlidingAttention) },
		aliases:   gemmaAliases, modules: gemmaModules, offsetNorm: true, scaledEmbeddings: true,
	},
	"gemma3_text": {
		defaults: `{` + gemmaDefaults + `, "vocab_size": 262208, "max_position_embeddings": 131072, "sliding_window": 4096,
			"sliding_window_pattern": 6, "query_pre_attn_scalar": 256, "final_logit_softcapping": null, "rope_theta": 1e6,
			"rope_local_base_freq": 10000, "use_bidirectional_attention": false}`,
		layerType: func(c Config, i int) string { return fullEvery(c.SlidingWindowPattern, i, nn.SlidingAttention) },
		aliases:   gemmaAliases, modules: gemmaModules, offsetNorm: true, scaledEmbeddings: true, qkNorm: eachHead, scalesFullOnly: true,
	},
	"gemma4_text":         gemma4(`"max_position_embeddings": 131072, "sliding_window": 512, "hidden_size_per_layer_input": 256`),
	"gemma4_unified_text": gemma4(`"max_position_embeddings": 262144, "sliding_window": 1024`),
	"phi3": {
		defaults: `{"rms_norm_eps": 1e-5, "sliding_window": null, "original_max_position_embeddings": 4096}`,
		others:   nn.Keys{Neutral: "full_attn_mod=1 interpolate_factor=1 lm_head_bias=false"},
		fusedQKV: true, fusedGateUp: true, uniform: true, partialRotary: true,
	},
	"smollm3": {
		defaults: `{"num_key_value_heads": 4, "tie_word_embeddings": true, "rope_theta": 2e6, "no_rope_layers": null,
			"no_rope_layer_interval": 4, "attention_bias": false, "mlp_bias": false, "use_sliding_window": false, "sliding_window": null}`,
		layerType: func(c Config, i int) string { return slidingIf(c.window() > 0 && !c.hasRope(i)) },
	},
	"olmo3": {
		defaults:  `{"rms_norm_eps": 1e-5, "rope_theta": 5e5, "sliding_window": 4096, "attention_bias": false}`,
		layerType: func(_ Config, i int) string { return fullEvery(4, i, nn.SlidingAttention) },
		modules:   olmoModules, qkNorm: allHeads, scalesFullOnly: true,
	},
	"granite":          {defaults: `{` + graniteDefaults + `, "mlp_bias": false}`},
	"granitemoehybrid": granite4,
	"lfm2": {
		defaults: `{"num_key_value_heads": 8, "rms_norm_eps": 1e-5, "tie_word_embeddings": true, "rope_theta": 1e6, "full_attn_idxs": null,
			"linear_conv_kernel_dim": 3, "block_auto_adjust_ff_dim": true, "block_ffn_dim_multiplier": 1, "block_multiple_of": 256}`,
		aliases: map[string]string{
			"norm_eps":      "rms_norm_eps",
			"tie_embedding": "tie_word_embeddings",
			"block_ff_dim":  "intermediate_size",
			"conv_L_cache":  "linear_conv_kernel_dim",
		},
		others: nn.Keys{
			Harmless: "block_dim block_norm_eps *_init_scale *_use_xavier_init conv_dim conv_dim_out num_heads " +
				"block__name_mlp *_te_autocast *_across_tp",
			Neutral: "conv_bias=false block_use_swiglu=true use_pos_enc=true theta=1000000",
		},
		layerType: lfm2Layer, recurrent: shortConv, modules: lfm2Modules, qkNorm: eachHead,
	},

	"granitemoe": variant{defaults: `{` + graniteDefaults + `}`}.withExperts(graniteExperts, twoOfEight),
	"mixtral": variant{
		defaults: `{"num_key_value_heads": 8, "rms_norm_eps": 1e-5, "rope_theta": 1e6, "sliding_window": null}`,
		uniform:  true,
	}.withExperts(mixtralExperts, twoOfEight),
	"qwen3_moe": variant{
		defaults: `{"num_key_value_heads": 4, "sliding_window": 4096, "use_sliding_window": false, "attention_bias": false}`,
		others:   nn.Keys{Neutral: "qkv_bias=false use_qk_norm=true shared_expert_intermediate_size=0"},
		uniform:  true, qkNorm: eachHead,
	}.withExperts(qwenExperts, `"num_local_experts": 128, "num_experts_per_tok": 8, "moe_intermediate_size": 768, "norm_topk_prob": false`),
	"qwen3_5_moe_text": qwen35.withSharedExpert().withExperts(qwenExperts, `"num_key_value_heads": 2, "num_local_experts": 256,
		"num_experts_per_tok": 8, "moe_intermediate_size": 512, "shared_expert_intermediate_size": 512`),
}

const (
	twoOfEight    = `"num_local_experts": 8, "num_experts_per_tok": 2`
	qwenDefaults  = `"num_key_value_heads": 32, "sliding_window": 4096, "use_sliding_window": false, "max_window_layers": 28`
	gemmaDefaults = `"hidden_size": 2304, "intermediate_size": 9216, "num_attention_heads": 8, "num_key_value_heads": 4, "head_dim": 256,
		"hidden_act": "gelu_pytorch_tanh", "tie_word_embeddings": true, "attention_bias": false`
)

var (
	mistral      = variant{defaults: `{"num_key_value_heads": 8, "sliding_window": 4096}`}
	gemmaAliases = map[string]string{"hidden_activation": "hidden_act"}
)

var qwen35 = variant{
	defaults: `{"num_key_value_heads": 4, "head_dim": 256, "attention_bias": false, "partial_rotary_factor": 0.25,
			"full_attention_interval": 4, "linear_conv_kernel_dim": 4, "linear_key_head_dim": 128, "linear_value_head_dim": 128,
			"linear_num_key_heads": 16, "linear_num_value_heads": 32}`,
	others:    nn.Keys{Harmless: "mtp_*", Neutral: `attn_output_gate=true mlp_only_layers=[] output_gate_type="swish"|"silu"`},
	layerType: func(c Config, i int) string { return fullEvery(c.FullAttentionInterval, i, linearAttention) },
	recurrent: linearAttention, offsetNorm: true, qkNorm: eachHead, gatedAttention: true, partialRotary: true, sinceVersion5: true,
}

// gemma4 returns a Gemma 4 variant. defaults contains additional JSON members, without braces.
func gemma4(defaults string) variant {
	return variant{
		defaults: `{` + gemmaDefaults + `, ` + defaults + `, "vocab_size": 262144, "vocab_size_per_layer_input": 262144,
			"final_logit_softcapping": null, "global_head_dim": 512, "num_global_key_value_heads": null, "per_layer_config": null,
			"enable_moe_block": false, "num_local_experts": null, "num_experts_per_tok": null, "moe_intermediate_size": null,
			"attention_k_eq_v": false, "num_kv_shared_layers": 0, "use_double_wide_mlp": false, "rope_parameters": {
			"sliding_attention": {}, "full_attention": {"rope_type": "proportional", "partial_rotary_factor": 0.25, "rope_theta": 1e6}}}`,
		others: nn.Keys{
			Harmless: "expert_intermediate_size",
			Neutral:  `use_bidirectional_attention=null|"vision" hidden_size_per_layer_input=0|null`,
		},
		layerType: func(c Config, i int) string { return slidingIf((i+1)%6 != 0 && i+1 < c.NumHiddenLayers) },
		aliases: map[string]string{
			"hidden_activation": "hidden_act",
			"num_experts":       "num_local_experts",
			"top_k_experts":     "num_experts_per_tok",
		},
		modules: gemmaModules, scaledEmbeddings: true, qkNorm: eachHead, valueNorm: true, unscaledScores: true,
		partialRotary: true, layerScalar: true, sinceVersion5: true,
	}
}

// The types of layers without attention.
const (
	linearAttention = "linear_attention"
	shortConv       = "conv"
)

// fullEvery returns the type of a layer in a model in which every nth one has full attention.
func fullEvery(n, layer int, otherwise string) string {
	if (layer+1)%max(n, 1) == 0 {
		return nn.FullAttention
	}
	return otherwise
}

func slidingIf(slides bool) string {
	if slides {
		return nn.SlidingAttention
	}
	return nn.FullAttention
}

func qwenLayer(c Config, i int) string { return slidingIf(c.window() > 0 && i >= c.MaxWindowLayers) }

func lfm2Layer(c Config, i int) string {
	if c.FullAttnIdxs == nil || slices.Contains(c.FullAttnIdxs, i) {
		return nn.FullAttention
	}
	return shortConv
}

// modules maps roles to the module names that differ from llamaModules. An empty name means that a norm is absent.
type modules map[nn.Role]string

var (
	llamaModules = modules{
		nn.Query:                     "self_attn.q_proj",
		nn.Key:                       "self_attn.k_proj",
		nn.Value:                     "self_attn.v_proj",
		nn.AttentionOutput:           "self_attn.o_proj",
		nn.Query | nn.Key | nn.Value: "self_attn.qkv_proj",
		nn.QueryNorm:                 "self_attn.q_norm",
		nn.KeyNorm:                   "self_attn.k_norm",
		nn.Gate:                      "mlp.gate_proj",
		nn.Up:                        "mlp.up_proj",
		nn.Gate | nn.Up:              "mlp.gate_up_proj",
		nn.Down:                      "mlp.down_proj",
		nn.AttentionNorm:             "input_layernorm",
		nn.FeedForwardNorm:           "post_attention_layernorm",
		nn.FinalNorm:                 "norm",
	}
	gemmaModules = modules{
		nn.PostAttentionNorm:   "post_attention_layernorm",
		nn.FeedForwardNorm:     "pre_feedforward_layernorm",
		nn.PostFeedForwardNorm: "post_feedforward_layernorm",
	}
	olmoModules = modules{
		nn.AttentionNorm:       "",
		nn.PostAttentionNorm:   "post_attention_layernorm",
		nn.FeedForwardNorm:     "",
		nn.PostFeedForwardNorm: "post_feedforward_layernorm",
	}
	lfm2Modules = modules{
		nn.AttentionOutput: "self_attn.out_proj",
		nn.QueryNorm:       "self_attn.q_layernorm",
		nn.KeyNorm:         "self_attn.k_layernorm",
		nn.Gate:            "feed_forward.w1",
		nn.Up:              "feed_forward.w3",
		nn.Down:            "feed_forward.w2",
		nn.AttentionNorm:   "operator_norm",
		nn.FeedForwardNorm: "ffn_norm",
		nn.FinalNorm:       "embedding_norm",
	}
)

// name returns the name of the module that has the given role, such as "self_attn.q_proj" for nn.Query.
func (m modules) name(role nn.Role) string {
	if override, ok := m[role]; ok {
		return override
	}
	return llamaModules[role]
}
