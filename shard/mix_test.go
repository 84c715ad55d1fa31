package shard

import (
	"encoding/binary"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/tasks"
)

var threePools = []Pool{{Examples: 40, Draws: 40}, {Examples: 3, Draws: 10}, {Examples: 17, Draws: 5}}

// pooled returns the bytes of a shard with threePools. An example's token is its pool, and its class descends.
func pooled(t testing.TB) []byte {
	examples := []Example{{Tokens: []int32{9}, Labels: []int32{0}, Validation: true}}
	for i, p := range slices.Backward(threePools) {
		x := Example{Tokens: []int32{int32(i)}, Labels: []int32{int32(2 - i)}, Pool: i}
		examples = append(examples, slices.Repeat([]Example{x}, p.Examples)...)
	}

	path := filepath.Join(t.TempDir(), "shard")
	if _, err := Build(path, Info{Task: tasks.SeqCls, Vocab: 10, Classes: 3, Blank: -1}, examples, threePools...); err != nil {
		t.Fatal(err)
	}

	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestPoolsHaveTheirSharesInEveryStretch(t *testing.T) {
	m := newMix(threePools)
	for _, first := range []uint64{0, 1, 17, 54, 1 << 60} {
		var counts [3]float64
		for n := uint64(1); n <= 110; n++ {
			pool, _ := m.draw(first + n - 1)
			counts[pool]++
			for i, p := range threePools {
				off := math.Abs(counts[i] - float64(int(n)*p.Draws)/55)
				wholeEpochs := n%55 == 0
				if off >= 2 || (wholeEpochs && off != 0) {
					t.Fatalf("%d positions from %d have %v of the pools %v", n, first, counts, threePools)
				}
			}
		}
	}
}

func TestAForkWithOtherDataDoesNotRepeatItsParentsOrder(t *testing.T) {
	s, err := parse(pooled(t))
	if err != nil {
		t.Fatal(err)
	}

	orderOf := func(fork job.Fork) (examples []int) {
		for position := range uint64(55) {
			examples = append(examples, s.example(Sampler{Seed: 1, Fork: fork}, position))
		}
		return examples
	}

	parent := orderOf(job.Fork{})
	if !slices.Equal(orderOf(job.Fork{Step: 3}), parent) {
		t.Error("a fork with the same data has another order")
	}
	if slices.Equal(orderOf(job.Fork{Step: 3, DataSince: 3}), parent) {
		t.Error("a fork with other data has its parent's order")
	}
}

func TestEachPoolHasItsOwnPasses(t *testing.T) {
	s, err := parse(pooled(t))
	if err != nil || s.EpochLen() != 55 || s.endPosition(Sampler{Epochs: 2}) != 110 {
		t.Fatalf("%v; want two epochs of 55 positions", err)
	}

	var drawn [3][]int
	for position := range uint64(55 * 17) {
		example := s.example(Sampler{Seed: 7}, position)
		pool := int(s.Example(example).Tokens[0])
		if len(drawn[pool]) < threePools[pool].Examples &&
			FirstPositionIn(7, threePools, pool, example-int(s.mix.first[pool])) != position {
			t.Errorf("example %d comes first at %d, but FirstPositionIn says otherwise", example, position)
		}
		drawn[pool] = append(drawn[pool], example)
	}

	for i, p := range threePools {
		if n := p.Examples; n > 3 && slices.Equal(drawn[i][:n], drawn[i][n:2*n]) {
			t.Errorf("pool %d: two passes have the same order", i)
		}
		for pass := range slices.Chunk(drawn[i], p.Examples) {
			if len(slices.Compact(slices.Sorted(slices.Values(pass)))) != len(pass) {
				t.Fatalf("pool %d: the pass %v repeats an example", i, pass)
			}
		}
	}

	for position, example := range drawn[0][:80] {
		if _, alone := (&Set{header: header{train: 40}}).epoch(7, uint64(position)); alone != example {
			t.Fatalf("draw %d of the first pool is example %d, and %d without the others", position, example, alone)
		}
	}
}

func TestBadPoolsAreRefused(t *testing.T) {
	for _, tt := range []struct {
		fromEnd int
		value   uint64
		want    string
	}{
		{8, 0, "0 draws"},
		{8, math.MaxUint64, "expected at least 1"},
		{16, 18, "the pools have 61 examples"},
	} {
		data := pooled(t)
		binary.LittleEndian.PutUint64(data[len(data)-hashSize-tt.fromEnd:], tt.value)
		if _, err := parse(withHash(data)); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%v; want %q", err, tt.want)
		}
	}

	bothInPool0 := []Example{{Tokens: []int32{1}}, {Tokens: []int32{1}}}
	_, err := indexExamples(Info{Task: tasks.CausalLM, Vocab: 2, Blank: -1}, bothInPool0, []Pool{{1, 1}, {1, 1}})
	if want := "pool 1 does not have the 1 examples"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("a pool without its example: %v; want %q", err, want)
	}
}
