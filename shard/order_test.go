package shard

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"carillon/job/tasks"
)

// byLength orders two examples from pairs, identified by their first tokens, with the longer one first.
func byLength(a, b int32) int { return int(b%7 - a%7) }

// Lanes of different steps and seeds are filled at the same time. The last step has empty rows.
func TestAStepIsSortedByLength(t *testing.T) {
	s := build(t, pairs(53)) // 43 for training
	var wg sync.WaitGroup
	for i := range uint64(12) {
		wg.Go(func() {
			p := Sampler{Seed: i % 2, Lanes: 5, MicroBatch: 3, Epochs: 2, Buckets: []int{7}}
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

			slices.SortStableFunc(want, byLength)
			if !slices.Equal(got, want) {
				t.Errorf("seed %d, step %d: examples %v, want %v", p.Seed, step, got, want)
			}
		})
	}
	wg.Wait()
}

func TestTheLanesOfAStepSortOnce(t *testing.T) {
	const lanes = 4096
	var o sorter
	picked := 0
	for lane := range lanes {
		o.batch(nil, span{n: 2 * lanes}, lane, 2, func(uint64) pick { picked++; return pick{} })
	}
	if picked != 2*lanes {
		t.Errorf("%d examples are looked up for a step of %d", picked, 2*lanes)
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

// segmentsOf returns the tokens and labels of each example in a batch. The first label does not count.
func segmentsOf(b *Batch) (all []string) {
	for from := 0; from < len(b.Mask); {
		to := from + 1
		for to%b.Len != 0 && b.Mask[to] == b.Mask[from] {
			to++
		}

		if b.Mask[from] != 0 {
			all = append(all, fmt.Sprint(b.Tokens[from:to], b.Labels[from+1:to]))
		}
		from = to
	}
	return all
}

// The last step has fewer examples than lanes.
func TestPackedLanesHaveTheExamplesOfTheStep(t *testing.T) {
	s := buildAs(t, Info{Task: tasks.CausalLM, Vocab: 1000, Blank: 999}, pairs(53))
	padded := Sampler{Seed: 1, Lanes: 4, MicroBatch: 3, Epochs: 2, Buckets: []int{7}, TokenDropout: 0.2}
	packed := padded
	packed.PackedLengths = []int{8, 16, 21}
	if err := s.Check(packed); err != nil {
		t.Fatal(err)
	}

	for step := range uint64(8) {
		var segments [2][]string
		var predicted, examples [2]int64
		for i, p := range []Sampler{padded, packed} {
			for lane := range p.Lanes {
				var b Batch
				s.Batch(&b, p, step, lane)
				segments[i] = append(segments[i], segmentsOf(&b)...)
				predicted[i] += b.Predicted()
				examples[i] += int64(b.Real)
			}
			slices.Sort(segments[i])
		}

		if !slices.Equal(segments[0], segments[1]) || predicted[0] != predicted[1] || examples[0] != examples[1] {
			t.Errorf("step %d: %v examples with %v targets:\n%v\n%v", step, examples, predicted, segments[0], segments[1])
		}
	}

	packed.PackedLengths = []int{20}
	if err := s.Check(packed); err == nil {
		t.Error("a length that cannot hold three examples is accepted")
	}
}
