package shard

import (
	"slices"
	"sync"
	"testing"

	"carillon/job/tasks"
)

// Lanes of different steps and seeds are filled at the same time. The last step has fewer examples.
func TestTheLanesHaveTheExamplesOfTheStep(t *testing.T) {
	s := build(t, pairs(53)) // 43 for training
	var wg sync.WaitGroup
	for i := range uint64(12) {
		wg.Go(func() {
			p := Sampler{Seed: i % 2, Lanes: 5, MicroBatch: 3, Epochs: 2, Buckets: []int{7}}
			p.Layout.Examples = 3 + int(i%3)
			step := i / 2

			var got, want []int32
			for position := 15 * step; position < min(15*step+15, 86); position++ {
				_, example := s.epoch(p.Seed, position)
				want = append(want, s.Example(example).Tokens[0])
			}

			for lane := range p.Lanes {
				var b Batch
				s.Batch(&b, p, step, lane)
				got = append(got, firstTokens(&b)...)
			}

			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Errorf("seed %d, step %d: examples %v, want %v", p.Seed, step, got, want)
			}
		})
	}
	wg.Wait()
}

func TestTheLanesOfAStepAreDividedOnce(t *testing.T) {
	s := build(t, pairs(53))
	p := Sampler{Lanes: 4096, MicroBatch: 2, Buckets: []int{7}}
	if first := s.lanesOf(p, 0); &first[0] != &s.lanesOf(p, 0)[0] {
		t.Error("a second lane divides the step again")
	}
}

// With one row in a step nothing is sorted. A sorted step has the same rows, with the same replaced tokens.
func TestSortingKeepsTheRandomNumbersOfAnExample(t *testing.T) {
	examples := []Example{maskable(0, 20, false), maskable(30, 40, false), maskable(80, 30, false)}
	for s, p := range map[*Set]Sampler{
		maskedSet(t, examples...): {MLMProbability: 0.3},
		buildAs(t, Info{Task: tasks.CausalLM, Vocab: 2000, Blank: 1999}, examples): {TokenDropout: 0.3},
	} {
		p.MicroBatch = 1
		p.Buckets = []int{42}

		rows := func(lanes int) (all []string) {
			p.Lanes = lanes
			for i := range 6 {
				var b Batch
				s.Batch(&b, p, uint64(i/lanes), i%lanes)
				all = append(all, text(b.Tokens))
			}
			return slices.Sorted(slices.Values(all))
		}

		if !slices.Equal(rows(1), rows(6)) {
			t.Errorf("%v: sorting changes the rows", s.Info().Task)
		}
	}
}

func TestAnIndexKnowsTheExamplesOfAStep(t *testing.T) {
	for _, tt := range samples() {
		s := buildAs(t, tt.info, tt.examples)
		p := Sampler{Seed: 1, Lanes: 4, MicroBatch: 3, Epochs: 1.3, Buckets: []int{7}, Balanced: tt.info.Task == tasks.SeqCls}

		index, err := indexExamples(tt.info, tt.examples, nil)
		if err != nil {
			t.Fatal(err)
		}

		for step := range uint64(20) {
			var want []int
			for _, d := range s.Draws(p, step) {
				want = append(want, d.Example)
			}

			got := index.Examples(p, step)
			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Errorf("%v, step %d: the examples are %v; the lanes have %v", tt.info.Task, step, got, want)
			}
		}
	}
}
