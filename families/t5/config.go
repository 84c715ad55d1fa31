// Package t5 implements T5 (Raffel et al., 2020, "Exploring the Limits of Transfer Learning with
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
	DenseActFn          string  `json:"dense_act_fn"` // redundant; must agree with feed_forward_proj
	IsGatedAct          *bool   `json:"is_gated_act"` // redundant; must agree with feed_forward_proj
	TieWordEmbeddings   bool    `json:"tie_word_embeddings"`
	ScaleDecoderOutputs *bool   `json:"scale_decoder_outputs"` // new in transformers 5; the default is tie_word_embeddings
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
		Buckets:           32,
		MaxDistance:       128,
		LayerNormEpsilon:  1e-6,
		InitializerFactor: 1,
		FeedForwardProj:   "relu",
		TieWordEmbeddings: true,
		IsEncoderDecoder:  true,
	}
	if err := json.Unmarshal(data, &c); err != nil {
		return Model{}, err
	}

	if c.NumDecoderLayers == 0 {
		c.NumDecoderLayers = c.NumLayers
	}
	c.readFeedForward()
	return newModel(c), c.validate(data)
}

func (c Config) validate(data json.RawMessage) error {
	var check nn.ConfigCheck
	check.Size("vocab_size", c.VocabSize, 1, nn.MaxSize)
	check.Size("d_model", c.DModel, 1, nn.MaxSize)
	check.Size("d_kv", c.DKV, 1, nn.MaxSize)
	check.Size("d_ff", c.DFF, 1, nn.MaxSize)
	check.Size("num_layers", c.NumLayers, 1, nn.MaxLayers)
	check.Size("num_decoder_layers", c.NumDecoderLayers, 1, nn.MaxLayers)
	check.Size("num_heads", c.NumHeads, 1, nn.MaxSize)

	check.Size("relative_attention_num_buckets", c.Buckets, 4, nn.MaxSize)
	check.Refuse(c.Buckets%4 != 0, "relative_attention_num_buckets is %d; it must be a multiple of 4", c.Buckets)
	check.Size("relative_attention_max_distance", c.MaxDistance, c.Buckets/2+1, nn.MaxSize)

	check.Epsilon("layer_norm_epsilon", c.LayerNormEpsilon)
	check.Refuse(c.startTokenID() < 0 || c.startTokenID() >= c.VocabSize,
		"decoder_start_token_id (or else pad_token_id) is %d; it must be at least 0 and below vocab_size %d", c.startTokenID(), c.VocabSize)
	check.Refuse(!c.IsEncoderDecoder, "is_encoder_decoder is false; expected true")
	for _, class := range c.Architectures {
		check.Refuse(class == "T5EncoderModel" || class == "T5ForTokenClassification",
			"architecture %s has no decoder; expected a T5 with one", class)
	}
	c.Head.Check(&check)

	check.Activation("feed_forward_proj", c.activation)
	check.Refuse(c.DenseActFn != "" && c.DenseActFn != c.activation, "dense_act_fn is %q, but feed_forward_proj %q means %q",
		c.DenseActFn, c.FeedForwardProj, c.activation)
	check.Refuse(c.IsGatedAct != nil && *c.IsGatedAct != c.gated, "is_gated_act is not %v, but feed_forward_proj is %q",
		c.gated, c.FeedForwardProj)

	check.Keys(nn.FieldsOf(data), nn.FieldsOf(c), nn.Keys{Harmless: "n_positions"})
	return check.Err()
}

// startTokenID returns the first token of the decoder's input.
func (c Config) startTokenID() int {
	if c.DecoderStartTokenID != nil {
		return *c.DecoderStartTokenID
	}
	return c.PadTokenID
}

// readFeedForward parses feed_forward_proj, which is the name of an activation with an optional prefix "gated-".
// For compatibility with the first gated checkpoints, gated-gelu means GELU's tanh approximation.
func (c *Config) readFeedForward() {
	c.activation, c.gated = strings.CutPrefix(c.FeedForwardProj, "gated-")
	if c.gated && c.activation == "gelu" {
		c.activation = "gelu_new"
	}
}

// headScale returns the factor by which the decoder's output is multiplied before the LM head, or 0 for no scaling.
func (c Config) headScale() float64 {
	isScaled := c.TieWordEmbeddings
	if c.ScaleDecoderOutputs != nil {
		isScaled = *c.ScaleDecoderOutputs
	}

	if isScaled {
		return 1 / math.Sqrt(float64(c.DModel))
	}
	return 0
}
