package allreduce_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"carillon/allreduce"
	"carillon/job/rng"
)

// A gradient from pieces gives the exponents and integers of the whole vector, whatever its memory held before.
func TestPiecesAreRoundedAsTheirSum(t *testing.T) {
	var g allreduce.Gradient
	q := quantizer(t, allreduce.Q8, 8)
	noise := rng.Key{1, 2}

	rapid.Check(t, func(t *rapid.T) {
		whole := make([]float32, rapid.IntRange(1, 5*allreduce.Block).Draw(t, "size"))
		g.Reset(len(whole), len(whole))
		for seed := range rapid.Uint32Range(0, 4).Draw(t, "pieces") {
			at := rapid.IntRange(0, len(whole)).Draw(t, "at")
			piece := make([]float32, rapid.IntRange(0, len(whole)-at).Draw(t, "length"))
			for i := range piece {
				piece[i] = rng.Key{seed}.Uniform(uint64(i)) - 0.5
				whole[at+i] += piece[i]
			}
			g.Add(at, piece)
		}

		exps := make([]byte, allreduce.Blocks(len(whole)))
		wantExps := make([]byte, allreduce.Blocks(len(whole)))
		allreduce.MergeExponents(exps, g.Exponents())
		allreduce.MaxExponents(wantExps, whole)
		if !slices.Equal(exps, wantExps) {
			t.Fatalf("exponents %v, want %v", exps, wantExps)
		}

		agreed := slices.Repeat([]byte{130}, len(exps)) // another lane has values in all blocks
		sum := make([]int32, len(whole))
		want := make([]int32, len(whole))
		q.SumLanes(sum, agreed, g.Lane(noise))
		q.SumLanes(want, agreed, allreduce.Lane{Gradient: whole, Noise: noise})
		if !slices.Equal(sum, want) {
			t.Fatal("other integers than of the whole vector")
		}
	})
}
