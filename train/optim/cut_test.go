package optim

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// Any ranges give the same bits, for any size and any groups.
func TestAnyRangesGiveTheSameBits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 2000).Draw(t, "n")
		a := AdamW{
			Beta1:       rapid.Float64Range(0, 0.99).Draw(t, "beta1"),
			Beta2:       rapid.Float64Range(0, 0.9999).Draw(t, "beta2"),
			Epsilon:     1e-8,
			WeightDecay: rapid.Float64Range(0, 1).Draw(t, "decay"),
			Groups:      groups(bounds(t, n, "decaying")),
		}
		updates := rapid.Uint64Range(0, 300).Draw(t, "updates")
		lr := rapid.Float64Range(0, 0.1).Draw(t, "lr")
		clip := rapid.Float64Range(0, 1).Draw(t, "clip")

		whole := newVectors(n)
		ranges := newVectors(n)
		a.UpdateAll(whole.w, whole.g, whole.m, whole.v, updates, lr, clip)
		from := 0
		for _, to := range append(bounds(t, n, "cuts"), n) {
			a.Updater(ranges.w, ranges.m, ranges.v, updates, lr, clip)(from, ranges.g[from:to])
			from = to
		}
		if whole.hash() != ranges.hash() {
			t.Errorf("the bits depend on the ranges")
		}
	})
}

// bounds draws ascending indices in [0, n].
func bounds(t *rapid.T, n int, name string) []int {
	b := rapid.SliceOfNDistinct(rapid.IntRange(0, n), 0, 8, rapid.ID[int]).Draw(t, name)
	slices.Sort(b)
	return b
}

// groups makes a parameter group from each pair of bounds.
func groups(bounds []int) []ParamGroup {
	var g []ParamGroup
	for i := 0; i+1 < len(bounds); i += 2 {
		g = append(g, ParamGroup{From: bounds[i], To: bounds[i+1], Decay: i%4 == 0, Rate: float64(i % 3)})
	}
	return g
}
