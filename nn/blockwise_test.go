package nn

import (
	"math"
	"slices"
	"testing"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/gomlx/core/autodiff"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"

	"carillon/backend/backendtest"
)

// Blocks of four queries give the output and the gradients of attention with a mask on all pairs.
func TestBlockwiseEqualsDenseAttention(t *testing.T) {
	const length = 14

	masks := [][]int32{
		{1, 1, 1, 2, 2, 2, 2, 2, 2, 2, 3, 3, 3, 3},
		{0, 0, 1, 1, 1, 1, 1, 2, 2, 0, 0, 0, 0, 0},
	}

	for name, tt := range map[string]struct {
		bidirectional, packed bool
		prefix, window        int
		limit                 float64
	}{
		"causal":               {},
		"packed":               {packed: true},
		"window":               {window: 3},
		"capped":               {limit: 1.5},
		"prefix":               {prefix: 5},
		"all at once":          {packed: true, prefix: 3, window: 7, limit: 1.5},
		"bidirectional":        {bidirectional: true},
		"bidirectional window": {bidirectional: true, window: 3},
	} {
		t.Run(name, func(t *testing.T) {
			exec := MustNewExec(backendtest.Go(t).Compute(), func(mask *Node) []*Node {
				g := mask.Graph()
				wave := func(heads, tokens int, frequency float64) *Node {
					return Sin(MulScalar(IotaFull(g, shapes.Make(dtypes.Float32, 2, heads, tokens, 8)), frequency))
				}
				q := wave(6, length, 0.7)
				k := wave(2, tt.prefix+length, 0.9)
				v := wave(2, tt.prefix+length, 1.3)

				p := NewParams(g, noMethod{}, nil, nil)
				s := Sequence{Tokens: mask, Mask: mask, Packed: tt.packed}
				scores := Scores{Scale: 0.6, Cap: tt.limit, Window: tt.window}

				dense := CausalAttention
				if tt.bidirectional {
					dense = BidirectionalAttention
				}
				inBlocks := newBlockwise(s, k, scores, !tt.bidirectional)
				inBlocks.size = 4

				results := func(y *Node) []*Node {
					y = masked(Reshape(GreaterThan(mask, ZerosLike(mask)), 2, 1, length, 1), y) // Nothing reads the output for padding.
					return append(autodiff.Gradient(ReduceAllSum(Mul(y, wave(6, length, 1.1))), q, k, v), y)
				}
				return append(results(inBlocks.apply(q, k, v)), results(dense(p, s, q, k, v, scores))...)
			})

			out := exec.MustCall(masks)
			for i, what := range []string{"dq", "dk", "dv", "y"} {
				got := tensors.MustCopyFlatData[float32](out[i])
				want := tensors.MustCopyFlatData[float32](out[4+i])

				isNear := func(a, b float32) bool { return math.Abs(float64(a-b)) < 1e-5 }
				if !slices.EqualFunc(got, want, isNear) || slices.Max(want) < 0.1 {
					t.Errorf("%s is %v, want %v", what, got, want)
				}
			}
		})
	}
}

func TestBlocksSkipTheKeysThatTheyCannotSee(t *testing.T) {
	g := NewGraph(backendtest.Go(t).Compute(), "blocks")
	defer g.Finalize()

	for name, tt := range map[string]struct {
		attention blockwise
		want      [][2]int
	}{
		"causal":               {attention: blockwise{causal: true, prefix: 2}, want: [][2]int{{0, 6}, {0, 10}, {0, 13}}},
		"causal window":        {attention: blockwise{causal: true, Scores: Scores{Window: 3}}, want: [][2]int{{0, 4}, {2, 8}, {6, 11}}},
		"bidirectional window": {attention: blockwise{Scores: Scores{Window: 3}}, want: [][2]int{{0, 6}, {2, 10}, {6, 11}}},
	} {
		tt.attention.size = 4
		tt.attention.segments = indices(g, 1, 1, tt.attention.prefix+11)

		var got [][2]int
		for _, b := range tt.attention.blocks() {
			got = append(got, [2]int{b.keys.from, b.keys.to})
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: the blocks have the keys %v, want %v", name, got, tt.want)
		}
	}
}
