package gguf

import (
	"fmt"
	"math"
	"path"

	"carillon/internal/safetensors"
	"carillon/model"
	"carillon/nn"
)

// moduleNames are the names of modules in GGUF files.
var moduleNames = map[nn.Role]string{
	nn.TokenEmbeddings: "token_embd",
	nn.FinalNorm:       "output_norm",
	nn.LMHead:          "output",

	nn.Query:                     "attn_q",
	nn.Key:                       "attn_k",
	nn.Value:                     "attn_v",
	nn.Query | nn.Key | nn.Value: "attn_qkv",
	nn.AttentionOutput:           "attn_output",

	nn.Gate:         "ffn_gate",
	nn.Up:           "ffn_up",
	nn.Gate | nn.Up: "ffn_up",
	nn.Down:         "ffn_down",

	nn.AttentionNorm:       "attn_norm",
	nn.PostAttentionNorm:   "post_attention_norm",
	nn.QueryNorm:           "attn_q_norm",
	nn.KeyNorm:             "attn_k_norm",
	nn.FeedForwardNorm:     "ffn_norm",
	nn.PostFeedForwardNorm: "post_ffw_norm",
}

const norms = nn.AttentionNorm | nn.PostAttentionNorm | nn.QueryNorm | nn.KeyNorm | nn.FeedForwardNorm | nn.PostFeedForwardNorm |
	nn.FinalNorm

// tensors returns a GGUF tensor for each parameter of the model in dir. The values are not read until they are needed.
func (c config) tensors(dir string, files *safetensors.Dir, matrices kind) (all []tensor, err error) {
	params, err := model.ParamsIn(dir, model.Options{})
	if err != nil {
		return nil, err
	}

	nameInFiles := map[string]string{}
	for _, t := range files.Tensors() {
		nameInFiles[c.ParamName(t.Name)] = t.Name
	}

	for _, param := range params {
		if moduleNames[param.Role] == "" {
			return nil, fmt.Errorf("GGUF has no name for the tensor %s; expected a language model", param.Name)
		}

		t := tensor{name: moduleNames[param.Role] + path.Ext(param.Name), shape: param.Shape}
		if param.Unit.Layer != nn.Between {
			t.name = fmt.Sprintf("blk.%d.%s", param.Unit.Layer, t.name)
		}

		t.kind = kindOf(param.Shape, matrices)
		t.values = func() ([]float32, error) {
			x := make([]float32, param.Size())
			err := files.Float32(nameInFiles[param.Name], x)
			return c.convert(param, x), err
		}
		all = append(all, t)
	}
	return all, nil
}

// kindOf returns a tensor's element type. Two-dimensional tensors get the type given by the argument matrices, or f16 if
// their rows cannot be divided into whole quantization blocks. All other tensors are f32.
func kindOf(shape []int, matrices kind) kind {
	switch {
	case len(shape) != 2:
		return f32
	case shape[1]%blocks[matrices].numbers != 0:
		return f16
	}
	return matrices
}

// vector returns a one-dimensional float32 tensor with the given values.
func vector(name string, values []float64) tensor {
	x := make([]float32, len(values))
	for i, v := range values {
		x[i] = float32(v)
	}
	return tensor{
		name:   name,
		shape:  []int{len(x)},
		kind:   f32,
		values: func() ([]float32, error) { return x, nil },
	}
}

// convert returns the values of a parameter as llama.cpp expects them. It may change x.
func (c config) convert(d nn.Decl, x []float32) []float32 {
	switch {
	case c.arch == llama && d.Role.Has(nn.Query|nn.Key):
		return swapHalves(x, d.Shape[0], d.Shape[0]/c.full.HeadDim)
	case c.OffsetNorm() && d.Role.Has(norms):
		// The model's norm multiplies by 1 + w, whereas llama.cpp multiplies by the stored weight.
		scale := float32(1)
		if d.Role == nn.QueryNorm {
			scale = c.queryScale()
		}
		for i, w := range x {
			x[i] = (1 + w) * scale
		}
	}
	return x
}

// queryScale returns a correction factor for Gemma 3's queries. llama.cpp does not read query_pre_attn_scalar, but
// guesses it from the model's sizes. Scaling the queries by this factor restores the model's true attention scale.
// For Google's own models the guess is right, and the factor is 1.
func (c config) queryScale() float32 {
	const layersOf27B = 62

	guess := c.full.HeadDim
	if c.Depth == layersOf27B {
		guess = c.Width / c.Heads
	}
	return float32(c.full.Scale * math.Sqrt(float64(guess)))
}

// swapHalves reorders the rows of a query or key weight [heads·d, columns]. In a Llama model, llama.cpp's rotary
// embedding pairs neighbouring rows, whereas transformers pairs the first half of a head with the second.
func swapHalves(x []float32, rows, heads int) []float32 {
	columns := len(x) / rows
	d := rows / heads
	out := make([]float32, len(x))

	for row := range rows {
		head := row / d
		at := row % d
		half := at / (d / 2)
		pair := at % (d / 2)

		target := head*d + 2*pair + half
		copy(out[target*columns:][:columns], x[row*columns:][:columns])
	}
	return out
}
