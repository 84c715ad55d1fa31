// Package decoder implements Llama (Touvron et al., 2023, https://arxiv.org/abs/2302.13971) and its variants as
// transformers computes them: their config.json, their graph, and the tensor names in their files.
//
// All variants share one graph, and a table in variants.go lists their differences. A key of config.json causes an
// error that names it, unless the variant reads the key or knows that it has no effect.
package decoder

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/nn"
)

// Config holds the keys of config.json that the graph depends on. A field has its zero value if its key is null, or
// if the variant does not read it. Fields are pointers where null and zero differ in meaning.
type Config struct {
	ModelType             string  `json:"model_type"`
	VocabSize             int     `json:"vocab_size"`
	HiddenSize            int     `json:"hidden_size"`
	IntermediateSize      int     `json:"intermediate_size"`
	NumHiddenLayers       int     `json:"num_hidden_layers"`
	NumAttentionHeads     int     `json:"num_attention_heads"`
	HiddenAct             string  `json:"hidden_act"`
	MaxPositionEmbeddings int     `json:"max_position_embeddings"`
	InitializerRange      float64 `json:"initializer_range"`
	RMSNormEps            float64 `json:"rms_norm_eps"`
	TieWordEmbeddings     bool    `json:"tie_word_embeddings"`
	AttentionBias         bool    `json:"attention_bias"` // whether q, k, v and o have biases
	MLPBias               bool    `json:"mlp_bias"`
	headShape
	nn.Head

	IsCausal                  bool     `json:"is_causal"`
	UseBidirectionalAttention bool     `json:"use_bidirectional_attention"` // If set, sliding_window is the total of both sides.
	LayerTypes                []string `json:"layer_types"`
	SlidingWindow             *int     `json:"sliding_window"`
	UseSlidingWindow          *bool    `json:"use_sliding_window"`
	MaxWindowLayers           int      `json:"max_window_layers"`
	SlidingWindowPattern      int      `json:"sliding_window_pattern"`
	FullAttentionInterval     int      `json:"full_attention_interval"`
	FullAttnIdxs              []int    `json:"full_attn_idxs"`

	nn.RopeKeys
	RopeTheta                     float64 `json:"rope_theta"`
	RopeLocalBaseFreq             float64 `json:"rope_local_base_freq"` // rope_theta of sliding attention
	PartialRotaryFactor           float64 `json:"partial_rotary_factor"`
	OriginalMaxPositionEmbeddings int     `json:"original_max_position_embeddings"`
	NoRopeLayers                  []int   `json:"no_rope_layers"` // one flag per layer; despite the name, 1 means rotary embeddings
	NoRopeLayerInterval           int     `json:"no_rope_layer_interval"`

	QueryPreAttnScalar    float64 `json:"query_pre_attn_scalar"`
	AttnLogitSoftcapping  float64 `json:"attn_logit_softcapping"`
	FinalLogitSoftcapping float64 `json:"final_logit_softcapping"`
	EmbeddingMultiplier   float64 `json:"embedding_multiplier"`
	ResidualMultiplier    float64 `json:"residual_multiplier"`
	AttentionMultiplier   float64 `json:"attention_multiplier"`
	LogitsScaling         float64 `json:"logits_scaling"` // divisor of the logits

	expertsConfig
	gemma4Config
	granite4Config
	hybridConfig
}

// headShape is the shape of a layer's keys and values.
type headShape struct {
	NumKeyValueHeads int `json:"num_key_value_heads"`
	HeadDim          int `json:"head_dim"`
}

// ParseConfig reads config.json. Missing keys have the defaults of transformers; most sizes must not be missing.
func ParseConfig(data []byte) (Model, error) {
	var fields nn.Fields
	if err := json.Unmarshal(data, &fields); err != nil {
		return Model{}, err
	}
	return parseFields(fields, "model")
}

// parseFields builds a Model from the fields of a config.json. root is the path of the decoder's module.
func parseFields(fields nn.Fields, root string) (m Model, err error) {
	// An invalid model_type stays empty, and is refused as unknown.
	_ = json.Unmarshal(fields["model_type"], &m.ModelType)
	v, ok := variants[m.ModelType]
	if !ok {
		return m, fmt.Errorf("model_type %q is not a supported decoder", m.ModelType)
	}
	m.variant = v

	var check nn.ConfigCheck
	values := m.variant.read(fields, &check)
	if err := values.Decode(&m.Config); err != nil {
		return m, err
	}
	if m.normalize != nil {
		m.normalize(&m.Config, &check)
	}

	m.Config.validate(&check)
	m.checkHybrid(&check)
	m.checkExperts(&check)

	impliedType := slidingIf(m.window() > 0)
	hasOtherType := slices.ContainsFunc(m.LayerTypes, func(layerType string) bool { return layerType != impliedType })
	check.Refuse(m.uniform && hasOtherType, "layer_types differs from sliding_window, which is for all layers")
	if err := check.Err(); err != nil {
		return m, err
	}

	if m.layers, err = m.newLayers(); err != nil {
		return m, err
	}
	m.Traits = m.traits(root)
	return m, nil
}

// read returns the config.json keys that the variant uses, with defaults for the missing ones. It reports unknown
// keys to check. It also renames aliases in fields, in place.
func (v variant) read(fields nn.Fields, check *nn.ConfigCheck) nn.Fields {
	for alias, key := range v.aliases {
		if value := fields[alias]; value != nil {
			fields[key] = value
			delete(fields, alias)
		}
	}

	values := nn.FieldsOf(nn.Head{})
	maps.Copy(values, nn.FieldsOf(json.RawMessage(llamaDefaults)))
	maps.Copy(values, nn.FieldsOf(json.RawMessage(v.defaults)))
	check.Keys(fields, values, llamaOthers, v.others)

	for key := range values {
		value := fields[key]
		keepsDefault := value == nil || (key == "rope_parameters" && string(value) == "null")
		if !keepsDefault {
			values[key] = value
		}
	}

	const factors = "query_pre_attn_scalar embedding_multiplier residual_multiplier attention_multiplier logits_scaling"
	for key := range strings.FieldsSeq(factors) {
		var factor float64
		if err := json.Unmarshal(values[key], &factor); err != nil {
			continue // The variant lacks this key, or its value is not a number, which Decode will report.
		}
		check.Refuse(factor <= 0, "%s is %s; expected a positive number", key, values[key])
	}
	return values
}

func (c Config) validate(check *nn.ConfigCheck) {
	check.Size("vocab_size", c.VocabSize, 1, nn.MaxSize)
	check.Size("hidden_size", c.HiddenSize, 1, nn.MaxSize)
	check.Size("intermediate_size", c.IntermediateSize, 1, nn.MaxSize)
	check.Size("num_hidden_layers", c.NumHiddenLayers, 1, nn.MaxLayers)
	check.Size("num_attention_heads", c.NumAttentionHeads, 1, 1<<12)
	check.Size("max_position_embeddings", c.MaxPositionEmbeddings, 1, 1<<22)
	if c.HeadDim == 0 {
		check.Multiple("hidden_size", c.HiddenSize, "num_attention_heads", c.NumAttentionHeads)
	}
	if c.SlidingWindow != nil {
		check.Size("sliding_window", *c.SlidingWindow, 1, nn.MaxSize)
	}

	n := c.NumHiddenLayers
	check.Refuse(c.LayerTypes != nil && len(c.LayerTypes) != n, "layer_types has %d entries for %d layers", len(c.LayerTypes), n)
	check.Refuse(c.NoRopeLayers != nil && len(c.NoRopeLayers) < n, "no_rope_layers has %d entries for %d layers", len(c.NoRopeLayers), n)
	check.Epsilon("rms_norm_eps", c.RMSNormEps)
	check.Activation("hidden_act", c.HiddenAct)

	c.checkGemma4(check)
	c.Head.Check(check)
}

// causal reports whether a token attends only to those before it.
func (c Config) causal() bool { return c.IsCausal && !c.UseBidirectionalAttention }

// window returns the size of the sliding attention window, or 0 if there is none. The size counts the token itself
// and the tokens on one side of it, as nn.Scores.Window does.
func (c Config) window() int {
	isDisabled := c.UseSlidingWindow != nil && !*c.UseSlidingWindow

	switch {
	case c.SlidingWindow == nil || isDisabled:
		return 0
	case c.UseBidirectionalAttention:
		return *c.SlidingWindow/2 + 1
	case !c.IsCausal:
		return *c.SlidingWindow + 1
	}
	return *c.SlidingWindow
}

// hasRope reports whether a layer has rotary embeddings.
func (c Config) hasRope(layer int) bool {
	if c.NoRopeLayers != nil {
		return c.NoRopeLayers[layer] != 0
	}
	return c.NoRopeLayerInterval == 0 || (layer+1)%c.NoRopeLayerInterval != 0
}

// rope returns the configuration of rotary embeddings for a type of layer.
func (c Config) rope(v variant, layerType string) (nn.RopeConfig, error) {
	keys := c.RopeKeys
	defaults := nn.RopeConfig{
		RopeTheta:                     c.RopeTheta,
		PartialRotaryFactor:           cmp.Or(c.PartialRotaryFactor, 1),
		OriginalMaxPositionEmbeddings: float64(cmp.Or(c.OriginalMaxPositionEmbeddings, c.MaxPositionEmbeddings)),
	}
	if layerType == nn.SlidingAttention && v.scalesFullOnly {
		var err error
		if keys, err = keys.WithoutScaling(); err != nil {
			return defaults, err
		}
		defaults.RopeTheta = cmp.Or(c.RopeLocalBaseFreq, c.RopeTheta)
	}

	r, err := keys.Rope(layerType, defaults)
	if err != nil {
		return r, err
	}

	var check nn.ConfigCheck
	check.Refuse(r.PartialRotaryFactor != 1 && !v.partialRotary, "partial_rotary_factor is %v; expected 1", r.PartialRotaryFactor)
	original := float64(c.OriginalMaxPositionEmbeddings)
	check.Refuse(original != 0 && original != r.OriginalMaxPositionEmbeddings,
		"original_max_position_embeddings is %v, and %v for the rotary embeddings; expected the same", original,
		r.OriginalMaxPositionEmbeddings)
	check.Refuse(r.RopeType == "yarn" && r.ShortFactor != nil, "rope_type is yarn, with a short_factor; expected longrope")
	check.Refuse(r.Llama4ScalingBeta != 0 && !v.scalesQueries, "llama_4_scaling_beta is %v; %s has none", r.Llama4ScalingBeta, c.ModelType)
	return r, check.Err()
}
