package shard

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"carillon/job/tasks"
)

func TestEachDatasetHasItsOwnEvaluationBatches(t *testing.T) {
	for _, pools := range [][]Pool{nil, {{Examples: 1, Draws: 2}}} {
		examples := []Example{{Tokens: []int32{0, 0}}}
		for i := range 8 {
			dataset := []int{3, 1, 1}[i%3]
			examples = append(examples, Example{Tokens: []int32{int32(dataset), int32(i)}, Validation: true, Dataset: dataset})
		}

		path := filepath.Join(t.TempDir(), "data.shard")
		if _, err := Build(path, Info{Task: tasks.CausalLM, Vocab: 10, Blank: -1}, examples, pools...); err != nil {
			t.Fatal(err)
		}
		s, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()

		p := Sampler{Lanes: 1, MicroBatch: 2, Buckets: []int{2}}
		var counts []int
		for dataset := range s.EvalDatasets() {
			count := 0
			for j := range s.EvalBatches(p, dataset) {
				var b Batch
				s.EvalBatch(&b, p, dataset, j)
				for row := range b.Real {
					count++
					if from := b.Tokens[row*b.Len]; int(from) != dataset {
						t.Errorf("a batch of dataset %d has an example of %d", dataset, from)
					}
				}
			}
			counts = append(counts, count)
		}

		if want := []int{0, 5, 0, 3}; !slices.Equal(counts, want) || s.EpochLen() != 1+len(pools) {
			t.Errorf("the datasets have %v examples, want %v; an epoch has %d", counts, want, s.EpochLen())
		}

		// No byte of the tables can change unnoticed, or cause a panic.
		intact, _ := os.ReadFile(path)
		for at := int(s.header.poolsAt()); at < len(intact)-hashSize; at++ {
			changed := slices.Clone(intact)
			changed[at] ^= 0x81
			if _, err := parse(changed); err == nil {
				t.Errorf("byte %d can change", at)
			}
			if _, err := parse(intact[:at]); err == nil {
				t.Errorf("the file can end at byte %d", at)
			}
		}
	}
}

func TestWatchedExamplesAreNoValidationExamples(t *testing.T) {
	examples := []Example{
		{Tokens: make([]int32, 300), Validation: true, Watched: true, Dataset: 2},
		{Tokens: make([]int32, 100), Validation: true, Watched: true, Dataset: 2},
		{Tokens: make([]int32, 3), Validation: true, Watched: true},
		{Tokens: make([]int32, 4), Validation: true, Watched: true},
		{Tokens: make([]int32, 2)},
		{Tokens: make([]int32, 2), Validation: true},
		{Tokens: make([]int32, 2), Validation: true},
	}

	path := filepath.Join(t.TempDir(), "data.shard")
	if _, err := Build(path, Info{Task: tasks.CausalLM, Vocab: 10, Blank: -1}, examples); err != nil {
		t.Fatal(err)
	}
	s, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	p := Sampler{Lanes: 1, MicroBatch: 2, Buckets: []int{2, 4}, EvalExamples: 1}
	if err := s.Check(p); err != nil || s.ValidationLen() != 2 || s.WatchedLen() != 4 || s.WatchedFiles() != 3 {
		t.Fatalf("%d validation examples, and %d watched in %d files: %v", s.ValidationLen(), s.WatchedLen(), s.WatchedFiles(), err)
	}

	// Watched examples may be longer than the job's, and eval_examples does not limit them.
	var got []string
	for dataset := range s.EvalDatasets() {
		for j := range s.EvalBatches(p, dataset) {
			var b Batch
			s.EvalBatch(&b, p, dataset, j)
			got = append(got, fmt.Sprintf("%d: %d in %dx%d", dataset, b.Real, b.Rows, b.Len))
		}
	}
	if want := []string{"0: 1 in 1x2", "1: 2 in 2x4", "3: 2 in 2x300"}; !slices.Equal(got, want) {
		t.Errorf("the batches are %q, want %q", got, want)
	}
}
