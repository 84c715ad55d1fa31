package gguf

import (
	"cmp"
	"fmt"
	"math"

	"carillon/internal/strictmath"
)

// modelConfig is the part of a config.json that a GGUF file has, too.
type modelConfig struct {
	ModelType   string  `json:"model_type"`
	Width       int     `json:"hidden_size"`
	FeedForward int     `json:"intermediate_size"`
	Layers      int     `json:"num_hidden_layers"`
	Heads       int     `json:"num_attention_heads"`
	KVHeads     int     `json:"num_key_value_heads"`
	HeadDim     int     `json:"head_dim"`
	Context     int     `json:"max_position_embeddings"`
	Epsilon     float64 `json:"rms_norm_eps"`
	Theta       float64 `json:"rope_theta"`
	Vocab       int     `json:"vocab_size"`
	Tied        bool    `json:"tie_word_embeddings"`
	Scaling     *rope   `json:"rope_scaling"`
	Rope        *rope   `json:"rope_parameters"` // transformers 5: rope_theta and rope_scaling in one
}

type rope struct {
	RopeType string  `json:"rope_type"`
	Type     string  `json:"type"`
	Theta    float64 `json:"rope_theta"`
	llama3
}

// ropeFactors is the tensor with which Llama 3 scales the angles of its positions: what transformers computes from rope_scaling.
const ropeFactors = "rope_freqs.weight"

// llama3 is Llama 3.1's rope_scaling.
type llama3 struct {
	Factor   float64 `json:"factor"`
	Low      float64 `json:"low_freq_factor"`
	High     float64 `json:"high_freq_factor"`
	Original float64 `json:"original_max_position_embeddings"`
}

// factors returns what the angle of each pair of a head is divided by. Pairs that turn less than Low times in the original
// context are slowed down by Factor, and those that turn more than High times stay.
func (l llama3) factors(theta float64, headDim int) []float32 {
	all := make([]float32, headDim/2)
	for i := range all {
		turns := l.Original * strictmath.Pow(theta, -2*float64(i)/float64(headDim)) / (2 * math.Pi)
		kept := min(max((turns-l.Low)/(l.High-l.Low), 0), 1)
		all[i] = float32(1 / (kept + (1-kept)/l.Factor))
	}
	return all
}

// maxSize limits each size in a configuration.
const maxSize = 1 << 24

// checkSizes returns an error if a size in the file at path is negative or too large. The sizes become
// unsigned numbers, divisors and lengths of lists.
func (c modelConfig) checkSizes(path string) error {
	for _, v := range []struct {
		key             string
		value, minValue int
	}{
		{"hidden_size", c.Width, 1},
		{"num_attention_heads", c.Heads, 1},
		{"vocab_size", c.Vocab, 1},
		{"intermediate_size", c.FeedForward, 0},
		{"num_hidden_layers", c.Layers, 0},
		{"num_key_value_heads", c.KVHeads, 0},
		{"head_dim", c.HeadDim, 0},
		{"max_position_embeddings", c.Context, 0},
	} {
		if v.value < v.minValue || v.value > maxSize {
			return fmt.Errorf("%s: %s is %d; expected a number from %d to %d", path, v.key, v.value, v.minValue, maxSize)
		}
	}
	return nil
}

// describe adds the model's sizes.
func (c modelConfig) describe(m *metadata, arch string) {
	headDim := cmp.Or(c.HeadDim, c.Width/c.Heads)
	for _, v := range []struct {
		key   string
		value any
	}{
		{"context_length", c.Context},
		{"embedding_length", c.Width},
		{"block_count", c.Layers},
		{"feed_forward_length", c.FeedForward},
		{"attention.head_count", c.Heads},
		{"attention.head_count_kv", cmp.Or(c.KVHeads, c.Heads)},
		{"attention.key_length", headDim},
		{"attention.value_length", headDim},
		{"attention.layer_norm_rms_epsilon", cmp.Or(c.Epsilon, 1e-6)},
		{"rope.freq_base", cmp.Or(c.Theta, 10000)},
		{"rope.dimension_count", headDim},
		{"vocab_size", c.Vocab},
	} {
		m.add(arch+"."+v.key, v.value)
	}
	if s := c.Scaling; s != nil && cmp.Or(s.RopeType, s.Type) == "linear" {
		m.add(arch+".rope.scaling.type", "linear")
		m.add(arch+".rope.scaling.factor", s.Factor)
	}
}
