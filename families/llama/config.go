// Package llama is Llama (Touvron et al., 2023, https://arxiv.org/abs/2302.13971) and
// similar models: Llama 3, Mistral, Qwen2 and Qwen3, as Hugging Face's classes
// ForCausalLM and ForSequenceClassification compute them: their config.json, their graph,
// and the names in their files.
//
// They share one graph. ParseConfig decides the differences (biases, norms of queries and
// keys, sliding windows, the angles of rotary positions). A configuration with an
// unsupported feature is refused, and the error names the field.
package llama

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"carillon/nn"
)

// Config holds the fields of config.json that the graph depends on, by Hugging Face's
// names. A pointer is nil where the file says null; missing fields have the default of
// the model_type.
type Config struct {
	ModelType             string         `json:"model_type"`
	VocabSize             int            `json:"vocab_size"`
	HiddenSize            int            `json:"hidden_size"`
	IntermediateSize      int            `json:"intermediate_size"`
	NumHiddenLayers       int            `json:"num_hidden_layers"`
	NumAttentionHeads     int            `json:"num_attention_heads"`
	NumKeyValueHeads      *int           `json:"num_key_value_heads"` // nil: as many as num_attention_heads
	HeadDim               *int           `json:"head_dim"`            // nil: hidden_size / num_attention_heads
	HiddenAct             string         `json:"hidden_act"`
	MaxPositionEmbeddings int            `json:"max_position_embeddings"`
	InitializerRange      float64        `json:"initializer_range"`
	RMSNormEps            float64        `json:"rms_norm_eps"`
	TieWordEmbeddings     bool           `json:"tie_word_embeddings"`
	AttentionBias         bool           `json:"attention_bias"` // llama, qwen3: q, k, v and o
	MLPBias               bool           `json:"mlp_bias"`       // llama
	SlidingWindow         *int           `json:"sliding_window"` // nil: none
	UseSlidingWindow      bool           `json:"use_sliding_window"`
	MaxWindowLayers       int            `json:"max_window_layers"`
	LayerTypes            []string       `json:"layer_types"`
	RopeTheta             float64        `json:"rope_theta"`
	RopeScaling           *nn.RopeConfig `json:"rope_scaling"`
	RopeParameters        *nn.RopeConfig `json:"rope_parameters"` // transformers 5: rope_theta and rope_scaling in one
	nn.Head
}

// variant describes how a model_type differs from the others.
type variant struct {
	kvHeads             int  // default of num_key_value_heads; 0: null
	headDim             int  // default of head_dim; 0: null
	window              int  // default of sliding_window; 0: null
	hasUseSlidingWindow bool // use_sliding_window turns the window on
	hasBiasKeys         bool // config.json may have attention_bias and mlp_bias
	qkvBias             bool // q, k and v always have biases
	qkNorm              bool // each head's queries and keys have a norm
}

var variants = map[string]variant{
	"llama":   {hasBiasKeys: true},
	"mistral": {kvHeads: 8, window: 4096},
	"qwen2":   {kvHeads: 32, window: 4096, hasUseSlidingWindow: true, qkvBias: true},
	"qwen3":   {kvHeads: 32, headDim: 128, window: 4096, hasUseSlidingWindow: true, hasBiasKeys: true, qkNorm: true},
}

// ParseConfig reads config.json. Missing fields have Hugging Face's defaults; sizes must
// not be missing.
func ParseConfig(data []byte) (Model, error) {
	var head struct {
		ModelType string `json:"model_type"`
	}
	if err := json.Unmarshal(data, &head); err != nil {
		return Model{}, err
	}
	v, ok := variants[head.ModelType]
	if !ok {
		return Model{}, fmt.Errorf("model_type %q is unknown; expected llama, mistral, qwen2 or qwen3", head.ModelType)
	}
	c := Config{
		NumKeyValueHeads: nilIfZero(v.kvHeads), HeadDim: nilIfZero(v.headDim), SlidingWindow: nilIfZero(v.window), MaxWindowLayers: 28,
		HiddenAct: "silu", InitializerRange: 0.02, RMSNormEps: 1e-6, RopeTheta: 10000,
	}
	if err := json.Unmarshal(data, &c); err != nil {
		return Model{}, err
	}
	if err := c.check(data); err != nil {
		return Model{}, err
	}
	return newModel(c, v)
}

// nilIfZero returns a pointer to a new copy, because json.Unmarshal may overwrite it.
func nilIfZero(n int) *int {
	if n == 0 {
		return nil
	}
	return &n
}

// newModel derives the graph's settings from a checked configuration.
func newModel(c Config, v variant) (m Model, err error) {
	m = Model{
		Config: c, Traits: c.traits(), kvHeads: c.NumAttentionHeads, headDim: c.HiddenSize / c.NumAttentionHeads, qkNorm: v.qkNorm,
		qkvBias: v.qkvBias || v.hasBiasKeys && c.AttentionBias, outBias: v.hasBiasKeys && c.AttentionBias,
		mlpBias: c.ModelType == "llama" && c.MLPBias,
	}
	if c.NumKeyValueHeads != nil {
		m.kvHeads = *c.NumKeyValueHeads
	}
	if c.HeadDim != nil {
		m.headDim = *c.HeadDim
	}
	if err := m.checkHeads(); err != nil {
		return m, err
	}
	if m.windows, err = c.windowsOf(v); err != nil {
		return m, err
	}
	m.rope, err = c.rotary(m.headDim)
	return m, err
}

func (m Model) checkHeads() error {
	var wrong nn.ConfigCheck
	wrong.Size("num_key_value_heads", m.kvHeads, 1, m.NumAttentionHeads)
	wrong.Multiple("num_attention_heads", m.NumAttentionHeads, "num_key_value_heads", m.kvHeads)
	wrong.Refuse(m.headDim < 2 || m.headDim%2 != 0 || m.headDim > 1<<16, "head_dim is %d; it must be an even number between 2 and %d",
		m.headDim, 1<<16)
	if m.HeadDim == nil {
		wrong.Multiple("hidden_size", m.HiddenSize, "num_attention_heads", m.NumAttentionHeads)
	}
	return wrong.Err()
}

func (c Config) check(data []byte) error {
	var wrong nn.ConfigCheck
	wrong.Size("vocab_size", c.VocabSize, 1, nn.MaxSize)
	wrong.Size("hidden_size", c.HiddenSize, 1, nn.MaxSize)
	wrong.Size("intermediate_size", c.IntermediateSize, 1, nn.MaxSize)
	wrong.Size("num_hidden_layers", c.NumHiddenLayers, 1, nn.MaxLayers)
	wrong.Size("num_attention_heads", c.NumAttentionHeads, 1, 1<<12)
	wrong.Size("max_position_embeddings", c.MaxPositionEmbeddings, 1, 1<<22)
	wrong.Epsilon("rms_norm_eps", c.RMSNormEps)
	wrong.Activation("hidden_act", c.HiddenAct)
	c.Head.Check(&wrong)
	wrong.Unsupported(data, unsupported)
	return wrong.Err()
}

// windowsOf returns the sliding window of each layer, in keys; 0: none.
func (c Config) windowsOf(v variant) ([]int, error) {
	windows := make([]int, c.NumHiddenLayers)
	if v.hasUseSlidingWindow && !c.UseSlidingWindow {
		c.SlidingWindow = nil
	}
	if c.SlidingWindow != nil && v.window == 0 {
		return nil, fmt.Errorf("sliding_window is %d; %s has no sliding window, expected null", *c.SlidingWindow, c.ModelType)
	}
	if c.SlidingWindow != nil && *c.SlidingWindow < 1 {
		return nil, fmt.Errorf("sliding_window is %d; expected at least 1 or null", *c.SlidingWindow)
	}
	if c.LayerTypes != nil && len(c.LayerTypes) != len(windows) {
		return nil, fmt.Errorf("layer_types has %d entries for %d layers", len(c.LayerTypes), len(windows))
	}
	for i := range windows {
		slides := c.SlidingWindow != nil && (!v.hasUseSlidingWindow || i >= c.MaxWindowLayers)
		if c.LayerTypes != nil {
			slides = c.LayerTypes[i] == "sliding_attention"
			switch {
			case slides && c.SlidingWindow == nil:
				return nil, fmt.Errorf("layer_types has sliding_attention, but there is no sliding_window")
			case !slides && c.LayerTypes[i] != "full_attention":
				return nil, fmt.Errorf("layer_types has %q; expected full_attention or sliding_attention", c.LayerTypes[i])
			}
		}
		if slides {
			windows[i] = *c.SlidingWindow
		}
	}
	return windows, nil
}

// unsupported are fields of config.json with which other models and programs change the
// computation, and the value that changes nothing. null, false, 0, "" and empty values
// change nothing either.
var unsupported = map[string]string{
	"pretraining_tp": "1", "partial_rotary_factor": "1", "logit_scale": "1", "logits_scaling": "1",
	"embedding_multiplier": "1", "residual_multiplier": "1", "attention_multiplier": "", "final_logit_softcapping": "",
	"attn_logit_softcapping": "", "query_pre_attn_scalar": "", "use_qk_norm": "", "qk_layernorm": "", "clip_qkv": "",
	"num_experts": "", "num_local_experts": "", "mlp_only_layers": "", "no_rope_layers": "", "rope_interleaved": "",
	"attention_chunk_size": "", "use_bidirectional_attention": "", "is_causal": "true", "alibi": "",
	"add_cross_attention": "", "is_encoder_decoder": "", "pruned_heads": "", "quantization_config": "", "compression_config": "",
}

// rotary returns the rotary embedding for heads of a size.
func (c Config) rotary(headDim int) (nn.Rotary, error) {
	if c.RopeParameters != nil && c.RopeScaling != nil {
		return nn.Rotary{}, errors.New("both rope_scaling and rope_parameters are set; expected one")
	}
	return cmp.Or(c.RopeParameters, c.RopeScaling, &nn.RopeConfig{}).Rotary(c.RopeTheta, headDim, c.MaxPositionEmbeddings)
}
