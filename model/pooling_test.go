package model

import (
	"math"
	"testing"

	"carillon/model/backend/backendtest"
	"carillon/shard"
)

func TestPoolingFiles(t *testing.T) {
	for text, want := range map[string]string{
		`{"word_embedding_dimension": 384, "pooling_mode_cls_token": true, "pooling_mode_mean_tokens": false}`: "cls",
		`{"pooling_mode_mean_tokens": true, "include_prompt": true}`:                                           "mean",
		`{"pooling_mode_lasttoken": true}`:                                                                     "last",
		`{"pooling_mode_max_tokens": true}`:                                                                    "max",
		`{"pooling_mode_weightedmean_tokens": true}`:                                                           "weightedmean",
		`{"pooling_mode_mean_sqrt_len_tokens": true}`:                                                          "mean_sqrt_len",
		`{"pooling_mode": "lasttoken"}`:                                                                        "last",
		`{"pooling_mode": ["cls"]}`:                                                                            "cls",
		`{"pooling_mode_cls_token": true, "pooling_mode_mean_tokens": true}`:                                   "",
		`{"pooling_mode": "median"}`:                                                                           "",
		`{}`:                                                                                                   "",
	} {
		if got, err := parsePooling([]byte(text)); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v; want %q", text, got, err, want)
		}
	}
}

func FuzzPooling(f *testing.F) {
	f.Add([]byte(`{"pooling_mode_cls_token": true, "pooling_mode": ["mean"]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if pooling, err := parsePooling(text); err == nil && poolings[pooling] == nil {
			t.Errorf("%q is no pooling", pooling)
		}
	})
}

// In a decoder, the states of a text's tokens are the last states of its beginnings.
func TestPoolingsFollowTheirFormulas(t *testing.T) {
	m := openModel(t, backendtest.Go(t), "gpt2")
	in := shard.Batch{Rows: 2, Len: 3, Tokens: []int32{5, 0, 0, 5, 9, 0}, Mask: []int32{1, 0, 0, 1, 1, 0}}
	states, d := features(t, m, "last", in), m.config.Width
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
