// Package modernbert implements ModernBERT (Warner et al., 2024, https://arxiv.org/abs/2412.13663) as transformers
// computes it: its config.json, its graph and heads, and the names in its files.
//
// It is an encoder with norms before the sublayers, rotary embeddings, and a sliding window in most layers. A configuration
// with an unknown key or an unsupported value is refused, and the error names the key.
package modernbert

import (
	"encoding/json"
	"fmt"

	"carillon/nn"
)

// Config holds the keys of config.json that the graph depends on.
type Config struct {
	VocabSize              int      `json:"vocab_size"`
	HiddenSize             int      `json:"hidden_size"`
	IntermediateSize       int      `json:"intermediate_size"`
	NumHiddenLayers        int      `json:"num_hidden_layers"`
	NumAttentionHeads      int      `json:"num_attention_heads"`
	MaxPositionEmbeddings  int      `json:"max_position_embeddings"`
	HiddenActivation       string   `json:"hidden_activation"`
	InitializerRange       float64  `json:"initializer_range"`
	NormEps                float64  `json:"norm_eps"`
	NormBias               bool     `json:"norm_bias"`
	AttentionBias          bool     `json:"attention_bias"`
	MLPBias                bool     `json:"mlp_bias"`
	DecoderBias            bool     `json:"decoder_bias"`
	TieWordEmbeddings      bool     `json:"tie_word_embeddings"`
	ClassifierBias         bool     `json:"classifier_bias"` // whether the heads' hidden layer has a bias
	ClassifierActivation   string   `json:"classifier_activation"`
	ClassifierPooling      string   `json:"classifier_pooling"`
	LayerTypes             []string `json:"layer_types"`
	GlobalAttnEveryNLayers int      `json:"global_attn_every_n_layers"`
	LocalAttention         int      `json:"local_attention"` // width of the sliding window, counting both sides
	GlobalRopeTheta        float64  `json:"global_rope_theta"`
	LocalRopeTheta         *float64 `json:"local_rope_theta"` // null means global_rope_theta
	nn.RopeKeys
	nn.Head
}

// otherKeys lists keys that occur in published config.json files, but do not affect the output.
var otherKeys = nn.Keys{
	Harmless: `initializer_cutoff_factor deterministic_flash_attn reference_compile repad_logits_with_grad sparse_pred*
		layer_norm_eps position_embedding_type`,
	Neutral: "is_causal=false causal_mask=false",
}

// ParseConfig reads config.json. Missing keys have the defaults of transformers; sizes must not be missing.
func ParseConfig(data []byte) (Model, error) {
	c := Config{
		HiddenActivation:       "gelu",
		InitializerRange:       0.02,
		NormEps:                1e-5,
		DecoderBias:            true,
		TieWordEmbeddings:      true,
		ClassifierActivation:   "gelu",
		ClassifierPooling:      "cls",
		GlobalAttnEveryNLayers: 3,
		LocalAttention:         128,
		GlobalRopeTheta:        160000,
		LocalRopeTheta:         new(10000.0),
	}
	if err := json.Unmarshal(data, &c); err != nil {
		return Model{}, err
	}
	if err := c.validate(data); err != nil {
		return Model{}, err
	}

	m := Model{Config: c, Traits: c.traits()}
	for i := range c.NumHiddenLayers {
		l, err := c.newLayer(i)
		if err != nil {
			return m, err
		}
		m.layers = append(m.layers, l)
		m.Context = min(m.Context, l.rotary.Context)
	}
	return m, nil
}

func (c Config) validate(data json.RawMessage) error {
	var check nn.ConfigCheck
	check.Size("vocab_size", c.VocabSize, 1, nn.MaxSize)
	check.Size("hidden_size", c.HiddenSize, 1, 1<<16)
	check.Size("intermediate_size", c.IntermediateSize, 1, nn.MaxSize)
	check.Size("num_hidden_layers", c.NumHiddenLayers, 1, nn.MaxLayers)
	check.Size("num_attention_heads", c.NumAttentionHeads, 1, nn.MaxSize)
	check.Size("max_position_embeddings", c.MaxPositionEmbeddings, 1, 1<<22)
	check.Size("global_attn_every_n_layers", c.GlobalAttnEveryNLayers, 1, nn.MaxLayers)
	check.Size("local_attention", c.LocalAttention, 0, nn.MaxSize)
	check.Multiple("hidden_size", c.HiddenSize, "num_attention_heads", c.NumAttentionHeads)

	check.Epsilon("norm_eps", c.NormEps)
	check.Activation("hidden_activation", c.HiddenActivation)
	check.Activation("classifier_activation", c.ClassifierActivation)
	check.Refuse(c.ClassifierPooling != "cls" && c.ClassifierPooling != "mean", "classifier_pooling is %q; expected cls or mean",
		c.ClassifierPooling)

	n := c.NumHiddenLayers
	check.Refuse(c.LayerTypes != nil && len(c.LayerTypes) != n, "layer_types has %d entries for %d layers", len(c.LayerTypes), n)

	c.Head.Check(&check)
	check.Keys(nn.FieldsOf(data), nn.FieldsOf(c), otherKeys)
	return check.Err()
}

// layer holds what differs between the layers.
type layer struct {
	window int // the sliding window, counting a token and its neighbors on one side; 0 for full attention
	rotary nn.Rotary
}

func (c Config) newLayer(i int) (l layer, err error) {
	kind := nn.FullAttention
	if c.LayerTypes != nil {
		kind = c.LayerTypes[i]
	} else if i%c.GlobalAttnEveryNLayers != 0 {
		kind = nn.SlidingAttention
	}
	if kind != nn.FullAttention && kind != nn.SlidingAttention {
		return l, fmt.Errorf("layer_types has %q; expected %s or %s", kind, nn.FullAttention, nn.SlidingAttention)
	}

	defaults := nn.RopeConfig{
		RopeTheta:                     c.GlobalRopeTheta,
		PartialRotaryFactor:           1,
		OriginalMaxPositionEmbeddings: float64(c.MaxPositionEmbeddings),
	}
	if kind == nn.SlidingAttention {
		l.window = c.LocalAttention/2 + 1
		if c.LocalRopeTheta != nil {
			defaults.RopeTheta = *c.LocalRopeTheta
		}
	}

	rope, err := c.Rope(kind, defaults)
	if err != nil {
		return l, err
	}
	l.rotary, err = rope.Rotary(c.HiddenSize/c.NumAttentionHeads, c.MaxPositionEmbeddings)
	return l, err
}

func (c Config) traits() nn.Traits {
	return nn.Traits{
		Context:   c.MaxPositionEmbeddings,
		Depth:     c.NumHiddenLayers,
		Heads:     c.NumAttentionHeads,
		Bare:      c.Head.Bare(),
		OtherHead: c.Head.Other(),
		TokenHead: "classifier",
		Pooler:    "head",
		ScoreBias: true,
		NoPrefix:  nn.NoCacheInTransformers,
		Version4:  c.ForVersion4("global_rope_theta", "local_rope_theta"),
		Tokens: nn.Tokens{
			Table:  "model.embeddings.tok_embeddings",
			LMHead: "decoder",
			Vocab:  c.VocabSize,
			Width:  c.HiddenSize,
			Std:    c.InitializerRange,
			Tied:   c.TieWordEmbeddings,
		},
		Names: nn.Names{Root: "model", Below: []string{"embeddings", "layers", "final_norm"}},
	}
}
