package main

import (
	"fmt"
	"slices"

	"carillon/job"
	"carillon/shard"
)

// A shape names a model to benchmark, and gives the dimensions of its batch. test/bench/methods.py knows each
// model by the same name.
type shape struct {
	name, title string
	rows        int      // rows in all lanes together
	length      int      // tokens in a row
	target      int      // tokens in a decoder's row, or 0 unless the model is an encoder-decoder
	lora        []string // LoRA's target modules
	lanes       int      // number of lanes, which are computed one after the other
}

var shapes = []shape{
	{name: "gpt2", title: "GPT-2 small", rows: 4, length: 128, target: 0, lora: []string{"c_attn"}, lanes: 1},
	{name: "bert", title: "BERT base", rows: 8, length: 128, target: 0, lora: []string{"query", "value"}, lanes: 1},
	{name: "t5", title: "T5 small", rows: 8, length: 128, target: 32, lora: []string{"q", "v"}, lanes: 1},
}

// llama is the shape that modelSection measures on a real model.
var llama = shape{
	name:   "llama",
	title:  "Llama",
	rows:   8,
	length: 128,
	target: 0,
	lora:   []string{"q_proj", "v_proj"},
	lanes:  1,
}

// methodNames are the measured methods: those that test/bench/methods.py has too.
var methodNames = []string{"full", "lora", "adapter", "prompt", "prefix", "ia3", "feature"}

// spec returns the job for a method, with the same settings as in test/bench/methods.py.
func (s shape) spec(method string) job.Spec {
	return job.Spec{
		Tuning: job.Tuning{
			Method:     method,
			LoRA:       &job.LoRA{R: 8, LoraAlpha: 16, TargetModules: s.lora},
			Bottleneck: &job.Bottleneck{Architecture: "seq_bn"},
			Prompt:     &job.Prompt{NumVirtualTokens: 20, PromptTuningInit: "random"},
			Prefix:     &job.Prefix{NumVirtualTokens: 20, PrefixInit: "random"},
			IA3:        &job.IA3{},
		},
		Batching: job.Batching{Seed: 1},
	}
}

// lane returns the batch of one lane. All lanes get the same batch, because only their time matters.
func (s shape) lane() shard.Batch {
	s.rows /= s.lanes
	return s.input()
}

// input returns the same batch as test/bench/methods.py.
func (s shape) input() shard.Batch {
	in := shard.Batch{Rows: s.rows, Len: s.length, Tokens: testTokens(s.rows*s.length, 13), Mask: make([]int32, s.rows*s.length)}
	for i := range in.Mask {
		in.Mask[i] = 1
	}

	switch {
	case s.target > 0:
		in.TargetLen = s.target
		in.Targets = testTokens(s.rows*s.target, 17)
		in.DecoderTokens = shiftRight(in.Targets, s.target)
	case s.name == "bert":
		for i := range s.rows {
			in.Targets = append(in.Targets, int32(i%2))
		}
	default:
		in.Labels = in.Tokens
	}
	return in
}

// testTokens returns n token ids; the i-th is 1 + (first + 7919·i) mod 30000.
func testTokens(n, first int) []int32 {
	ids := make([]int32, n)
	for i := range ids {
		ids[i] = int32(1 + (first+7919*i)%30000)
	}
	return ids
}

// shiftRight shifts each row by one token and puts T5's start token, 0, in front.
func shiftRight(targets []int32, length int) []int32 {
	tokens := make([]int32, len(targets))
	for i := range tokens {
		if i%length > 0 {
			tokens[i] = targets[i-1]
		}
	}
	return tokens
}

// lossTerms returns the number of terms in a batch's loss. Carillon returns their sum,
// PyTorch their mean.
func (s shape) lossTerms() float64 {
	switch {
	case s.target > 0:
		return float64(s.rows * s.target)
	case s.name == "bert":
		return float64(s.rows)
	}
	return float64(s.rows * (s.length - 1))
}

// shapeOf finds a shape by its name.
func shapeOf(name string) (shape, error) {
	for _, s := range append(slices.Clip(shapes), llama) {
		if s.name == name {
			return s, nil
		}
	}
	return shape{}, fmt.Errorf("unknown shape %q", name)
}
