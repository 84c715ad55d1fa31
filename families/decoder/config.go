// Package decoder is Llama (Touvron et al., 2023, https://arxiv.org/abs/2302.13971) and the decoders that differ from it in
// known ways, as transformers computes them: their config.json, their graph, and the names in their files.
//
// They share one graph, and each is a row in variants.go. A key of config.json that the row neither reads nor knows to change
// nothing is refused, and the error names it.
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

// Config holds the keys of config.json that the graph depends on. A key that the variant does not read has its zero value.
// So does null, or the field is a pointer.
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
	AttentionBias         bool    `json:"attention_bias"` // of q, k, v and o
	MLPBias               bool    `json:"mlp_bias"`
	headShape
	nn.Head

	IsCausal                  bool     `json:"is_causal"`
	UseBidirectionalAttention bool     `json:"use_bidirectional_attention"` // sliding_window then covers both sides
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
	NoRopeLayers                  []int   `json:"no_rope_layers"` // 0 for each layer without rotary embeddings
	NoRopeLayerInterval           int     `json:"no_rope_layer_interval"`

	QueryPreAttnScalar    float64 `json:"query_pre_attn_scalar"`
	AttnLogitSoftcapping  float64 `json:"attn_logit_softcapping"`
	FinalLogitSoftcapping float64 `json:"final_logit_softcapping"`
	EmbeddingMultiplier   float64 `json:"embedding_multiplier"`
	ResidualMultiplier    float64 `json:"residual_multiplier"`
	AttentionMultiplier   float64 `json:"attention_multiplier"`
	LogitsScaling         float64 `json:"logits_scaling"` // a divisor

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

// parseFields is ParseConfig for a model in the module root.
func parseFields(fields nn.Fields, root string) (m Model, err error) {
	_ = json.Unmarshal(fields["model_type"], &m.ModelType) // an error leaves it empty: unknown
	var ok bool
	if m.variant, ok = variants[m.ModelType]; !ok {
		return m, fmt.Errorf("model_type %q is not a supported decoder", m.ModelType)
	}
	var wrong nn.ConfigCheck
	if err := m.variant.read(fields, &wrong).Decode(&m.Config); err != nil {
		return m, err
	}
	if m.normalize != nil {
		m.normalize(&m.Config, &wrong)
	}
	m.Config.check(&wrong)
	m.checkHybrid(&wrong)
	isOther := func(layerType string) bool { return layerType != slidingIf(m.window() > 0) }
	wrong.Refuse(m.uniform && slices.ContainsFunc(m.LayerTypes, isOther),
		"layer_types differs from sliding_window, which is for all layers")
	if err := wrong.Err(); err != nil {
		return m, err
	}
	if m.layers, err = m.newLayers(); err != nil {
		return m, err
	}
	m.Traits = m.traits(root)
	return m, nil
}

// read returns the keys that the variant reads, with their values or defaults, and refuses those that it does not know.
func (v variant) read(fields nn.Fields, wrong *nn.ConfigCheck) nn.Fields {
	for own, key := range v.aliases {
		if value := fields[own]; value != nil {
			fields[key] = value
			delete(fields, own)
		}
	}
	values := nn.FieldsOf(nn.Head{})
	maps.Copy(values, nn.FieldsOf(json.RawMessage(llamaDefaults)))
	maps.Copy(values, nn.FieldsOf(json.RawMessage(v.defaults)))
	wrong.Keys(fields, values, llamaOthers, v.others)
	for key := range values {
		if value := fields[key]; value != nil && (key != "rope_parameters" || string(value) != "null") {
			values[key] = value
		}
	}
	const factors = "query_pre_attn_scalar embedding_multiplier residual_multiplier attention_multiplier logits_scaling"
	for key := range strings.FieldsSeq(factors) {
		var factor float64
		wrong.Refuse(json.Unmarshal(values[key], &factor) == nil && factor <= 0, "%s is %s; expected a positive number", key, values[key])
	}
	return values
}

func (c Config) check(wrong *nn.ConfigCheck) {
	wrong.Size("vocab_size", c.VocabSize, 1, nn.MaxSize)
	wrong.Size("hidden_size", c.HiddenSize, 1, nn.MaxSize)
	wrong.Size("intermediate_size", c.IntermediateSize, 1, nn.MaxSize)
	wrong.Size("num_hidden_layers", c.NumHiddenLayers, 1, nn.MaxLayers)
	wrong.Size("num_attention_heads", c.NumAttentionHeads, 1, 1<<12)
	wrong.Size("max_position_embeddings", c.MaxPositionEmbeddings, 1, 1<<22)
	if c.HeadDim == 0 {
		wrong.Multiple("hidden_size", c.HiddenSize, "num_attention_heads", c.NumAttentionHeads)
	}
	if c.SlidingWindow != nil {
		wrong.Size("sliding_window", *c.SlidingWindow, 1, nn.MaxSize)
	}
	n := c.NumHiddenLayers
	wrong.Refuse(c.LayerTypes != nil && len(c.LayerTypes) != n, "layer_types has %d entries for %d layers", len(c.LayerTypes), n)
	wrong.Refuse(c.NoRopeLayers != nil && len(c.NoRopeLayers) < n, "no_rope_layers has %d entries for %d layers", len(c.NoRopeLayers), n)
	wrong.Epsilon("rms_norm_eps", c.RMSNormEps)
	wrong.Activation("hidden_act", c.HiddenAct)
	c.checkGemma4(wrong)
	c.Head.Check(wrong)
}

// causal reports whether a token attends only to those before it.
func (c Config) causal() bool { return c.IsCausal && !c.UseBidirectionalAttention }

// window returns nn.Scores.Window for sliding attention, or 0 if there is none.
func (c Config) window() int {
	switch {
	case c.SlidingWindow == nil || c.UseSlidingWindow != nil && !*c.UseSlidingWindow:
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
	keys, defaults := c.RopeKeys, nn.RopeConfig{
		RopeTheta: c.RopeTheta, PartialRotaryFactor: cmp.Or(c.PartialRotaryFactor, 1),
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
	var wrong nn.ConfigCheck
	wrong.Refuse(r.PartialRotaryFactor != 1 && !v.partialRotary, "partial_rotary_factor is %v; expected 1", r.PartialRotaryFactor)
	original := float64(c.OriginalMaxPositionEmbeddings)
	wrong.Refuse(original != 0 && original != r.OriginalMaxPositionEmbeddings,
		"original_max_position_embeddings is %v, and %v for the rotary embeddings; expected the same", original,
		r.OriginalMaxPositionEmbeddings)
	wrong.Refuse(r.RopeType == "yarn" && r.ShortFactor != nil, "rope_type is yarn, with a short_factor; expected longrope")
	wrong.Refuse(r.Llama4ScalingBeta != 0 && !v.scalesQueries, "llama_4_scaling_beta is %v; %s has none", r.Llama4ScalingBeta, c.ModelType)
	return r, cmp.Or(err, wrong.Err())
}
