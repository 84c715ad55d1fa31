package bert

import (
	"encoding/json"
	"fmt"

	"carillon/nn"
)

// Config holds the fields of config.json that the graph depends on, under BERT's names. DistilBERT's keys are
// translated to these.
type Config struct {
	ModelType             string  `json:"model_type"`
	VocabSize             int     `json:"vocab_size"`
	HiddenSize            int     `json:"hidden_size"`
	NumHiddenLayers       int     `json:"num_hidden_layers"`
	NumAttentionHeads     int     `json:"num_attention_heads"`
	IntermediateSize      int     `json:"intermediate_size"`
	HiddenAct             string  `json:"hidden_act"`
	MaxPositionEmbeddings int     `json:"max_position_embeddings"`
	TypeVocabSize         int     `json:"type_vocab_size"` // 0: tokens have no types
	LayerNormEps          float64 `json:"layer_norm_eps"`
	InitializerRange      float64 `json:"initializer_range"`
	PadTokenID            int     `json:"pad_token_id"`
	TieWordEmbeddings     bool    `json:"tie_word_embeddings"`
	nn.Head
}

// distilKeys maps the keys of BERT's config.json to DistilBERT's names for them.
var distilKeys = map[string]string{
	"hidden_size":         "dim",
	"num_hidden_layers":   "n_layers",
	"num_attention_heads": "n_heads",
	"intermediate_size":   "hidden_dim",
	"hidden_act":          "activation",
}

// otherKeys lists keys of config.json that the graph does not read. The pooler_ keys and directionality
// come from the original TensorFlow checkpoints.
var otherKeys = nn.Keys{
	Harmless: "pooler_* directionality sinusoidal_pos_embds tie_weights_ embedding_size",
	Neutral:  `position_embedding_type="absolute" is_causal=false relative_attention_num_buckets=32`,
}

// ParseConfig reads the config.json of a model of this family. Missing fields
// have Hugging Face's defaults; sizes must not be missing.
func ParseConfig(data []byte) (Model, error) {
	m := Model{Config: Config{
		HiddenAct:         "gelu",
		TypeVocabSize:     2,
		LayerNormEps:      1e-12,
		InitializerRange:  0.02,
		TieWordEmbeddings: true,
		PadTokenID:        -1,
	}}
	if err := json.Unmarshal(data, &m.Config); err != nil {
		return m, err
	}

	f, ok := families[m.ModelType]
	if !ok {
		return m, fmt.Errorf("model_type %q is not in the BERT family", m.ModelType)
	}
	m.family = f

	if m.PadTokenID < 0 {
		m.PadTokenID = f.padTokenID
	}
	if !f.tokenTypes {
		m.TypeVocabSize = 0
	}
	if f.distilKeys {
		if err := m.readDistil(data); err != nil {
			return m, err
		}
	}

	m.Traits = m.traits()
	err := m.validate(data)
	return m, err
}

// readDistil reads the fields that DistilBERT calls by other names. DistilBERT has a fixed layer_norm_eps.
func (m *Model) readDistil(data []byte) error {
	m.LayerNormEps = 1e-12

	renamed := struct {
		Dim        *int    `json:"dim"`
		NLayers    *int    `json:"n_layers"`
		NHeads     *int    `json:"n_heads"`
		HiddenDim  *int    `json:"hidden_dim"`
		Activation *string `json:"activation"`
	}{
		Dim:        &m.HiddenSize,
		NLayers:    &m.NumHiddenLayers,
		NHeads:     &m.NumAttentionHeads,
		HiddenDim:  &m.IntermediateSize,
		Activation: &m.HiddenAct,
	}
	return json.Unmarshal(data, &renamed)
}

// key translates a key of BERT's config.json to this model's name for it: hidden_size is "dim" in DistilBERT.
func (m Model) key(name string) string {
	if other, ok := distilKeys[name]; ok && m.family.distilKeys {
		return other
	}
	return name
}

// validate checks the configuration, and records its unknown keys.
func (m *Model) validate(data json.RawMessage) error {
	var check nn.ConfigCheck
	size := func(name string, value, minSize, maxSize int) { check.Size(m.key(name), value, minSize, maxSize) }
	size("vocab_size", m.VocabSize, 1, nn.MaxSize)
	size("max_position_embeddings", m.MaxPositionEmbeddings, m.firstPosition()+1, nn.MaxSize)
	size("hidden_size", m.HiddenSize, 1, nn.MaxSize)
	size("num_hidden_layers", m.NumHiddenLayers, 1, nn.MaxLayers)
	size("num_attention_heads", m.NumAttentionHeads, 1, nn.MaxSize)
	size("intermediate_size", m.IntermediateSize, 1, nn.MaxSize)
	if m.family.tokenTypes {
		size("type_vocab_size", m.TypeVocabSize, 1, nn.MaxSize)
	}

	check.Refuse(m.PadTokenID >= max(m.VocabSize, 1), "pad_token_id %d is not in the vocabulary of %d", m.PadTokenID, m.VocabSize)
	check.Multiple(m.key("hidden_size"), m.HiddenSize, m.key("num_attention_heads"), m.NumAttentionHeads)
	check.Epsilon("layer_norm_eps", m.LayerNormEps)
	check.Activation(m.key("hidden_act"), m.HiddenAct)

	read := nn.FieldsOf(m.Config)
	for name := range distilKeys {
		read[m.key(name)] = read[name]
	}
	m.UnknownKeys = check.UnknownKeys(nn.FieldsOf(data), read, otherKeys)

	m.Head.Check(&check)
	return check.Err()
}
