// Package t5 is T5 (Raffel et al., 2020, "Exploring the Limits of Transfer Learning with
// a Unified Text-to-Text Transformer", https://arxiv.org/abs/1910.10683), as Hugging
// Face's T5ForConditionalGeneration computes it: versions 1.0 and 1.1 (FLAN-T5 is 1.1),
// their config.json, graph and names.
//
// An encoder reads the source; a decoder, whose tokens attend to those before them and to
// the entire source, generates the target. There are no position embeddings: a bias on the
// attention scores depends on the distance between two tokens, so there is no maximum
// length. Norms have no mean and no bias, and attention scores are not scaled.
//
// A configuration with an unsupported feature is refused, and the error names the field.
package t5

import (
	"cmp"
	"encoding/json"
	"math"
	"strings"

	"carillon/nn"
)

// Config holds the fields of config.json that the graph depends on, by Hugging Face's
// names.
type Config struct {
	VocabSize           int     `json:"vocab_size"`
	DModel              int     `json:"d_model"`
	DKV                 int     `json:"d_kv"` // width of each head
	DFF                 int     `json:"d_ff"`
	NumLayers           int     `json:"num_layers"`         // encoder layers
	NumDecoderLayers    int     `json:"num_decoder_layers"` // 0 means num_layers
	NumHeads            int     `json:"num_heads"`
	Buckets             int     `json:"relative_attention_num_buckets"`
	MaxDistance         int     `json:"relative_attention_max_distance"`
	LayerNormEpsilon    float64 `json:"layer_norm_epsilon"`
	InitializerFactor   float64 `json:"initializer_factor"`
	FeedForwardProj     string  `json:"feed_forward_proj"`
	DenseActFn          string  `json:"dense_act_fn"` // redundant: follows from feed_forward_proj
	IsGatedAct          *bool   `json:"is_gated_act"` // redundant too
	TieWordEmbeddings   bool    `json:"tie_word_embeddings"`
	ScaleDecoderOutputs *bool   `json:"scale_decoder_outputs"` // transformers 5; before, tie_word_embeddings decided
	DecoderStartTokenID *int    `json:"decoder_start_token_id"`
	PadTokenID          int     `json:"pad_token_id"`
	IsEncoderDecoder    bool    `json:"is_encoder_decoder"`
	nn.Head
	activation string
	gated      bool
}

// ParseConfig reads config.json. Missing fields have Hugging Face's defaults; sizes must
// not be missing.
func ParseConfig(data []byte) (Model, error) {
	c := Config{
		Buckets: 32, MaxDistance: 128, LayerNormEpsilon: 1e-6, InitializerFactor: 1,
		FeedForwardProj: "relu", TieWordEmbeddings: true, IsEncoderDecoder: true,
	}
	if err := json.Unmarshal(data, &c); err != nil {
		return Model{}, err
	}
	if c.NumDecoderLayers == 0 {
		c.NumDecoderLayers = c.NumLayers
	}
	c.readFeedForward()
	return newModel(c), c.check(data)
}

func (c Config) check(data json.RawMessage) error {
	var wrong nn.ConfigCheck
	wrong.Size("vocab_size", c.VocabSize, 1, nn.MaxSize)
	wrong.Size("d_model", c.DModel, 1, nn.MaxSize)
	wrong.Size("d_kv", c.DKV, 1, nn.MaxSize)
	wrong.Size("d_ff", c.DFF, 1, nn.MaxSize)
	wrong.Size("num_layers", c.NumLayers, 1, nn.MaxLayers)
	wrong.Size("num_decoder_layers", c.NumDecoderLayers, 1, nn.MaxLayers)
	wrong.Size("num_heads", c.NumHeads, 1, nn.MaxSize)
	wrong.Size("relative_attention_num_buckets", c.Buckets, 4, nn.MaxSize)
	wrong.Refuse(c.Buckets%4 != 0, "relative_attention_num_buckets is %d; it must be a multiple of 4", c.Buckets)
	wrong.Size("relative_attention_max_distance", c.MaxDistance, c.Buckets/2+1, nn.MaxSize)
	wrong.Epsilon("layer_norm_epsilon", c.LayerNormEpsilon)
	wrong.Refuse(c.startTokenID() < 0 || c.startTokenID() >= c.VocabSize,
		"decoder_start_token_id (or else pad_token_id) is %d; it must be at least 0 and below vocab_size %d", c.startTokenID(), c.VocabSize)
	wrong.Refuse(!c.IsEncoderDecoder, "is_encoder_decoder is false; expected true")
	for _, class := range c.Architectures {
		wrong.Refuse(class == "T5EncoderModel" || class == "T5ForTokenClassification",
			"architecture %s has no decoder; expected a T5 with one", class)
	}
	c.Head.Check(&wrong)
	wrong.Activation("feed_forward_proj", c.activation)
	wrong.Refuse(c.DenseActFn != "" && c.DenseActFn != c.activation, "dense_act_fn is %q, but feed_forward_proj %q means %q",
		c.DenseActFn, c.FeedForwardProj, c.activation)
	wrong.Refuse(c.IsGatedAct != nil && *c.IsGatedAct != c.gated, "is_gated_act is not %v, but feed_forward_proj is %q",
		c.gated, c.FeedForwardProj)
	wrong.Keys(nn.FieldsOf(data), nn.FieldsOf(c), nn.Keys{Harmless: "n_positions"})
	return wrong.Err()
}

// startTokenID returns the first token of the decoder's input.
func (c Config) startTokenID() int {
	if c.DecoderStartTokenID != nil {
		return *c.DecoderStartTokenID
	}
	return c.PadTokenID
}

// readFeedForward reads feed_forward_proj: an activation, or "gated-" and one. gated-gelu
// means GELU's tanh approximation, as in the first files with it.
func (c *Config) readFeedForward() {
	c.activation, c.gated = strings.CutPrefix(c.FeedForwardProj, "gated-")
	if c.gated && c.activation == "gelu" {
		c.activation = "gelu_new"
	}
}

// headScale returns nn.Tokens.HeadScale.
func (c Config) headScale() float64 {
	if *cmp.Or(c.ScaleDecoderOutputs, &c.TieWordEmbeddings) {
		return 1 / math.Sqrt(float64(c.DModel))
	}
	return 0
}
