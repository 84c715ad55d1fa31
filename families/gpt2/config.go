// Package gpt2 implements GPT-2 (Radford et al., 2019, "Language Models are Unsupervised
// Multitask Learners"), as Hugging Face's GPT2LMHeadModel and
// GPT2ForSequenceClassification compute it: its config.json, its graph, and the names in
// its files.
//
// Parameters are declared where the graph uses them, not in a separate list. A configuration
// with an unsupported feature (cross-attention, an unknown activation) is refused, and the
// error names the field.
package gpt2

import (
	"encoding/json"

	"carillon/nn"
)

// Config holds the fields of config.json that the graph depends on, by Hugging Face's
// names.
type Config struct {
	VocabSize                  int     `json:"vocab_size"`
	NPositions                 int     `json:"n_positions"`
	NEmbd                      int     `json:"n_embd"`
	NLayer                     int     `json:"n_layer"`
	NHead                      int     `json:"n_head"`
	NInner                     int     `json:"n_inner"` // 0 means 4 * n_embd
	ActivationFunction         string  `json:"activation_function"`
	LayerNormEpsilon           float64 `json:"layer_norm_epsilon"`
	InitializerRange           float64 `json:"initializer_range"`
	ScaleAttnWeights           bool    `json:"scale_attn_weights"`
	ScaleAttnByInverseLayerIdx bool    `json:"scale_attn_by_inverse_layer_idx"`
	TieWordEmbeddings          bool    `json:"tie_word_embeddings"`
	nn.Head
}

// otherKeys lists keys of config.json that the graph does not read. The summary_ keys describe an
// unsupported head.
var otherKeys = nn.Keys{
	Harmless: "n_ctx is_decoder summary_* reorder_and_upcast_attn predict_special_tokens",
	Neutral:  "is_causal=true n_special=0",
}

// ParseConfig reads config.json. Missing fields have Hugging Face's defaults; sizes must
// not be missing.
func ParseConfig(data []byte) (Model, error) {
	c := Config{
		ActivationFunction: "gelu_new",
		LayerNormEpsilon:   1e-5,
		InitializerRange:   0.02,
		ScaleAttnWeights:   true,
		TieWordEmbeddings:  true,
	}
	if err := json.Unmarshal(data, &c); err != nil {
		return Model{}, err
	}

	if c.NInner == 0 {
		c.NInner = 4 * c.NEmbd
	}

	m := newModel(c)
	err := m.validate(data)
	return m, err
}

// validate checks the configuration, and records its unknown keys.
func (m *Model) validate(data json.RawMessage) error {
	c := m.Config

	var check nn.ConfigCheck
	check.Size("vocab_size", c.VocabSize, 1, nn.MaxSize)
	check.Size("n_positions", c.NPositions, 1, nn.MaxSize)
	check.Size("n_embd", c.NEmbd, 1, nn.MaxSize)
	check.Size("n_layer", c.NLayer, 1, nn.MaxLayers)
	check.Size("n_head", c.NHead, 1, nn.MaxSize)
	check.Size("n_inner", c.NInner, 1, nn.MaxSize)
	check.Multiple("n_embd", c.NEmbd, "n_head", c.NHead)

	check.Epsilon("layer_norm_epsilon", c.LayerNormEpsilon)
	m.UnknownKeys = check.UnknownKeys(nn.FieldsOf(data), nn.FieldsOf(c), otherKeys)
	check.Activation("activation_function", c.ActivationFunction)
	c.Head.Check(&check)

	return check.Err()
}
