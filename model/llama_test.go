package model

import (
	"slices"
	"testing"

	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/methods"
)

// Rotary positions restart in each segment, and a sliding window ends with it.
func TestPackedLlamasEqualUnpacked(t *testing.T) {
	be := backendtest.Go(t)
	for _, name := range []string{"llama", "mistral"} {
		t.Run(name, func(t *testing.T) {
			want := openFixture(t, name+"/base")
			s := startTask(t, openModel(t, be, name), methods.Full{}, packedTask)
			checkGradient(t, s, packRows(want.batch()), want)
		})
	}
}

// A classifier's head reads the last token of a row.
func TestLlamaClassifiesByTheLastToken(t *testing.T) {
	spec := Settings{
		Objective: job.Objective{TaskType: tasks.SeqCls, Labels: []string{"bad", "good", "neither"}},
		Tuning:    job.Tuning{Method: "full"},
		Batching:  job.Batching{Seed: 5},
	}
	s, err := openModel(t, backendtest.Go(t), "qwen2").NewSession(spec)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	right := openFixture(t, "qwen2/base").batch()
	right.Targets = []int32{1, 0, 2}

	_, a, err := s.Evaluate(right, nil)
	if err != nil {
		t.Fatal(err)
	}

	last := slices.Clone(right.Tokens)
	last[right.Len-1] = (last[right.Len-1] + 1) % 256 // the first row is full, the others end in padding
	last[2*right.Len-1]++
	right.Tokens = last
	_, c, err := s.Evaluate(right, nil)
	if err != nil || slices.Equal(a[:3], c[:3]) || !slices.Equal(a[3:], c[3:]) {
		t.Errorf("outputs %v (%v) with another last token in the first row and other padding in the second, before %v", c, err, a)
	}

	grad := make([]float32, s.Size())
	if _, err := s.Gradient(right, rng.Key{}, grad); err != nil {
		t.Error(err)
	}
	i := slices.IndexFunc(s.Params(), func(p Param) bool { return p.Name == "score.weight" })
	if i < 0 || largest(grad[s.Params()[i].Offset:][:3*32]) == 0 {
		t.Error("the head gets no gradient")
	}
}
