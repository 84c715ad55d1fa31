package model

import (
	"encoding/json"
	"math"
	"os"
	"testing"

	"carillon/backend/backendtest"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/methods"
	"carillon/shard"
)

// In a T5 with three encoder and two decoder layers, PEFT sizes the prefix for the encoder's layers, and the
// decoder reads only a part of it. The loss must equal PEFT's.
func TestPrefixOfAnAsymmetricT5(t *testing.T) {
	var want struct {
		IDs    [][]int32 `json:"input_ids"`
		Labels [][]int32 `json:"labels"`
		With   float64   `json:"loss_sum_with_adapter"`
	}
	text, err := os.ReadFile("testdata/t5-asymmetric/expected.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &want); err != nil {
		t.Fatal(err)
	}

	method, err := methods.New(methods.Settings{
		Tuning: job.Tuning{Method: "prefix", Prefix: &job.Prefix{NumVirtualTokens: 3, PrefixInit: "zero"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	s := startSession(t, openModel(t, backendtest.Go(t), "t5-asymmetric"), method)

	file, err := safetensors.Open("testdata/t5-asymmetric/prefix.st")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	adapter := make([]float32, file.Tensors()[0].Size())
	if err := file.Float32(file.Tensors()[0].Name, adapter); err != nil {
		t.Fatal(err)
	}

	if got := s.Size(); got != len(adapter) {
		t.Fatalf("the adapter has %d numbers; PEFT's has %d", got, len(adapter))
	}
	if err := s.Upload(adapter); err != nil {
		t.Fatal(err)
	}

	in := shard.Batch{Rows: len(want.IDs), Len: len(want.IDs[0]), TargetLen: len(want.Labels[0])}
	for i, ids := range want.IDs {
		for _, id := range ids {
			in.Tokens = append(in.Tokens, id)
			in.Mask = append(in.Mask, min(id, 1)) // Token 0 is padding.
		}

		in.Targets = append(in.Targets, want.Labels[i]...)
		in.DecoderTokens = append(in.DecoderTokens, 0) // T5's decoder starts with padding
		for _, id := range want.Labels[i][:in.TargetLen-1] {
			in.DecoderTokens = append(in.DecoderTokens, max(id, 0))
		}
	}

	loss, _, err := s.Loss(in, nil)
	if err != nil || math.Abs(float64(loss)/want.With-1) > lossTolerance {
		t.Errorf("loss %v, %v; want %v", loss, err, want.With)
	}
}
