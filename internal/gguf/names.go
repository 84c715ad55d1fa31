package gguf

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// names are the names of tensors in GGUF files, and in Hugging Face's. # stands for the number of a block.
var names = [][2]string{
	{"token_embd.weight", "model.embed_tokens.weight"},
	{"output_norm.weight", "model.norm.weight"},
	{"output.weight", "lm_head.weight"},
	{"blk.#.attn_norm.weight", "model.layers.#.input_layernorm.weight"},
	{"blk.#.ffn_norm.weight", "model.layers.#.post_attention_layernorm.weight"},
	{"blk.#.attn_q.weight", "model.layers.#.self_attn.q_proj.weight"},
	{"blk.#.attn_k.weight", "model.layers.#.self_attn.k_proj.weight"},
	{"blk.#.attn_v.weight", "model.layers.#.self_attn.v_proj.weight"},
	{"blk.#.attn_output.weight", "model.layers.#.self_attn.o_proj.weight"},
	{"blk.#.attn_q.bias", "model.layers.#.self_attn.q_proj.bias"},
	{"blk.#.attn_k.bias", "model.layers.#.self_attn.k_proj.bias"},
	{"blk.#.attn_v.bias", "model.layers.#.self_attn.v_proj.bias"},
	{"blk.#.attn_output.bias", "model.layers.#.self_attn.o_proj.bias"},
	{"blk.#.attn_q_norm.weight", "model.layers.#.self_attn.q_norm.weight"},
	{"blk.#.attn_k_norm.weight", "model.layers.#.self_attn.k_norm.weight"},
	{"blk.#.ffn_gate.weight", "model.layers.#.mlp.gate_proj.weight"},
	{"blk.#.ffn_up.weight", "model.layers.#.mlp.up_proj.weight"},
	{"blk.#.ffn_down.weight", "model.layers.#.mlp.down_proj.weight"},
	{"blk.#.ffn_gate.bias", "model.layers.#.mlp.gate_proj.bias"},
	{"blk.#.ffn_up.bias", "model.layers.#.mlp.up_proj.bias"},
	{"blk.#.ffn_down.bias", "model.layers.#.mlp.down_proj.bias"},
}

var layerNumber = regexp.MustCompile(`\.(\d+)\.`)

// rename converts a name from Hugging Face's to GGUF's.
func rename(name string) (string, error) {
	number := ""
	general := name
	if found := layerNumber.FindStringSubmatch(name); found != nil {
		number = found[1]
		general = strings.Replace(name, found[0], ".#.", 1)
	}
	i := slices.IndexFunc(names, func(pair [2]string) bool { return pair[1] == general })
	if i < 0 {
		return "", fmt.Errorf("tensor %s is unknown", name)
	}
	return strings.Replace(names[i][0], "#", number, 1), nil
}

// checkHeads returns an error if swapHalves cannot divide the rows of a tensor among the heads.
func checkHeads(name string, shape []int, heads int) error {
	rows := 0
	if len(shape) > 0 {
		rows = shape[0]
	}
	if heads < 1 || rows < 1 || rows%(2*heads) != 0 {
		return fmt.Errorf("tensor %s has %d rows for %d heads; expected an even number for each head", name, rows, heads)
	}
	return nil
}

// swapHalves reorders the rows of a query or key weight [heads·d, columns]: llama.cpp rotates neighbouring rows of a Llama
// model, transformers the first half with the second.
func swapHalves(x []float32, rows, heads int) []float32 {
	columns, d := len(x)/rows, rows/heads
	out := make([]float32, len(x))
	for row := range rows {
		head, at := row/d, row%d
		half, pair := at/(d/2), at%(d/2) // its place in transformers
		there := head*d + 2*pair + half
		copy(out[there*columns:][:columns], x[row*columns:][:columns])
	}
	return out
}

// isRotated reports whether swapHalves applies to a tensor, by its name at Hugging Face.
func isRotated(arch, name string) bool {
	return arch == "llama" && (strings.Contains(name, ".q_proj.") || strings.Contains(name, ".k_proj."))
}
