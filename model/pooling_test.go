package model

import (
	"bytes"
	"math"
	"os"
	"testing"
	"testing/fstest"

	"carillon/backend/backendtest"
	"carillon/internal/safetensors"
	"carillon/shard"
)

// In a decoder, a token's hidden state equals the last state of the prefix that ends with it. Pooling "last"
// therefore gives the inputs of the formulas.
func TestPoolingsFollowTheirFormulas(t *testing.T) {
	m := openModel(t, backendtest.Go(t), "gpt2")
	in := shard.Batch{Rows: 2, Len: 3, Tokens: []int32{5, 0, 0, 5, 9, 0}, Mask: []int32{1, 0, 0, 1, 1, 0}}
	states := features(t, m, "last", in)
	d := m.config.Width

	for pooling, formula := range map[string]func(a, b float32) float32{
		"mean":          func(a, b float32) float32 { return (a + b) / 2 },
		"max":           func(a, b float32) float32 { return max(a, b) },
		"weightedmean":  func(a, b float32) float32 { return (a + 2*b) / 3 },
		"mean_sqrt_len": func(a, b float32) float32 { return (a + b) / math.Sqrt2 },
	} {
		want := make([]float32, d)
		for i := range want {
			want[i] = formula(states[i], states[d+i])
		}
		if got := features(t, m, pooling, in)[d:]; furthest(got, want) > 1e-5 {
			t.Errorf("%s: %v; want %v", pooling, got, want)
		}
	}
}

func TestEncoderAppliesDenseLayers(t *testing.T) {
	c := openFamily(t, backendtest.Go(t), "embeddinggemma", "config.json")
	in := shard.Batch{Rows: 1, Len: 3, Tokens: []int32{5, 9, 7}, Mask: []int32{1, 1, 1}}
	mean := features(t, c.Model, "mean", in)

	weight := make([]float32, 2*32)
	weight[3] = 2
	weight[32+5] = -1
	var tensors bytes.Buffer
	check(t, safetensors.Write(&tensors, safetensors.F32, []safetensors.Tensor{
		{Name: "linear.weight", Shape: []int{2, 32}, Data: weight}, {Name: "linear.bias", Shape: []int{2}, Data: []float32{0, 1}},
	}))

	before, _ := HashDir(c.dir, Options{})
	check(t, os.CopyFS(c.dir, fstest.MapFS{
		"modules.json": {Data: []byte(`[{"type": "sentence_transformers.Transformer"},
			{"path": "1_Pooling", "type": "sentence_transformers.Pooling"}, {"path": "2_Dense", "type": "sentence_transformers.Dense"}]`)},
		"1_Pooling/config.json":     {Data: []byte(`{"pooling_mode": "mean"}`)},
		"2_Dense/config.json":       {Data: []byte(`{"out_features": 2}`)},
		"2_Dense/model.safetensors": {Data: tensors.Bytes()},
	}))

	want := []float32{float32(math.Tanh(2 * float64(mean[3]))), float32(math.Tanh(1 - float64(mean[5])))}
	if got := features(t, c.Model, "mean", in); len(got) != 2 || furthest(got, want) > 1e-6 {
		t.Errorf("vector %v, want %v", got, want)
	}
	if after, _ := HashDir(c.dir, Options{}); after == before {
		t.Error("the base hash does not depend on the Dense layer")
	}
}
