package flash_test

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/gomlx/core/autodiff"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"

	"carillon/backend/backendtest"
	"carillon/internal/flash"
)

func TestPartsGiveTheResultsOfOneCall(t *testing.T) {
	const (
		rows   = 3
		heads  = 6
		length = 5
		width  = 8
	)
	be := backendtest.FakeGPUOnGo(t, 0).Compute()

	// run returns y, dq, dk and dv, and the number of heads in each call of the backward pass.
	run := func(t *testing.T, kvHeads, mostHeads int) (results [][]float32, calls []int) {
		t.Helper()

		e, err := NewExec(be, func(q, k, v, dy *Node) []*Node {
			y := flash.AttentionWithLimit(q, k, v, nil, flash.Options{Scale: 0.5, Window: 3}, int64(mostHeads)*flash.ScoreBytes(length))
			gradients := autodiff.Gradient(ReduceAllSum(Mul(y, dy)), q, k, v)
			calls = headsOfCalls(q.Graph(), NodeTypeFusedScaledDotProductAttentionVJP)
			return append([]*Node{y}, gradients...)
		})
		if err != nil {
			t.Fatal(err)
		}
		defer e.Finalize()

		queries := []int{rows, heads, length, width}
		keys := []int{rows, kvHeads, length, width}
		outputs, err := e.Call(wave(1, queries), wave(2, keys), wave(3, keys), wave(4, queries))
		if err != nil {
			t.Fatal(err)
		}

		for _, output := range outputs {
			results = append(results, tensors.MustCopyFlatData[float32](output))
		}
		return results, calls
	}

	for _, kvHeads := range []int{heads, 2, 1} {
		want, calls := run(t, kvHeads, rows*heads)
		if len(calls) != 1 {
			t.Fatalf("got calls with %v heads; want one call", calls)
		}

		// The parts end between rows, within a row, and within a group of heads that share their keys.
		for mostHeads, wantCalls := range map[int]int{14: 2, 7: 3, 4: 5, 2: 9, 0: 18} {
			t.Run(fmt.Sprintf("%d key heads, at most %d heads a call", kvHeads, mostHeads), func(t *testing.T) {
				got, calls := run(t, kvHeads, mostHeads)
				if len(calls) != wantCalls {
					t.Errorf("got calls with %v heads; want %d calls", calls, wantCalls)
				}

				for i, name := range []string{"y", "dq", "dk", "dv"} {
					if !slices.Equal(got[i], want[i]) || slices.Max(want[i]) == 0 {
						t.Errorf("%s is %v; want %v, and not only zeros", name, got[i], want[i])
					}
				}
			})
		}
	}
}

func TestLongRowsRunInParts(t *testing.T) {
	for _, tt := range []struct {
		rows, heads, length int
		want                []int
	}{
		{rows: 1, heads: 32, length: 4096, want: []int{32}},
		{rows: 1, heads: 32, length: 4097, want: []int{16, 16}},
		{rows: 1, heads: 32, length: 8192, want: []int{8, 8, 8, 8}},
		{rows: 1, heads: 25, length: 8192, want: []int{7, 7, 7, 4}},
		{rows: 8, heads: 32, length: 2048, want: []int{128, 128}},
		{rows: 2, heads: 2, length: 32768, want: []int{1, 1, 1, 1}},
	} {
		g := NewGraph(backendtest.FakeGPUOnGo(t, 0).Compute(), "test")
		q := Parameter(g, "q", shapes.Make(dtypes.Float32, tt.rows, tt.heads, tt.length, 8))

		y := flash.Attention(q, q, q, nil, flash.Options{Scale: 1})
		if got := headsOfCalls(g, NodeTypeFusedScaledDotProductAttention); !slices.Equal(got, tt.want) || !y.Shape().Equal(q.Shape()) {
			t.Errorf("%s: got %s from calls with %v heads; want %v", q.Shape(), y.Shape(), got, tt.want)
		}
	}
}

func TestAWindowSavesScores(t *testing.T) {
	for window, want := range map[int]float64{0: 5000, 100: 5000, 200: 5000, 10: 950} {
		g := NewGraph(backendtest.FakeGPUOnGo(t, 0).Compute(), "test")
		q := Parameter(g, "q", shapes.Make(dtypes.Float32, 1, 2, 100, 8))
		autodiff.Gradient(ReduceAllSum(flash.Attention(q, q, q, nil, flash.Options{Scale: 1, Window: window})), q)

		var got []float64
		for _, n := range g.Nodes() {
			if n.Type() == NodeTypeFusedScaledDotProductAttention || n.Type() == NodeTypeFusedScaledDotProductAttentionVJP {
				got = append(got, flash.Scores(n))
			}
		}

		if !slices.Equal(got, []float64{want, want}) {
			t.Errorf("a window of %d: %v scores forward and backward; want %v", window, got, want)
		}
	}
}

// headsOfCalls returns the number of heads, over all rows, of each node of a type.
func headsOfCalls(g *Graph, call NodeType) (heads []int) {
	for _, n := range g.Nodes() {
		if n.Type() == call {
			q := n.Inputs()[0].Shape()
			heads = append(heads, q.Dim(0)*q.Dim(1))
		}
	}
	return heads
}

// wave returns a tensor in which no two heads are alike.
func wave(frequency float64, dims []int) *tensors.Tensor {
	values := make([]float32, shapes.Make(dtypes.Float32, dims...).Size())
	for i := range values {
		values[i] = float32(math.Sin(frequency * float64(i)))
	}
	return tensors.FromFlatDataAndDimensions(values, dims...)
}
