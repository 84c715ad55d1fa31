package nn

import (
	"slices"
	"testing"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"

	"carillon/backend/backendtest"
)

// Queries that share keys and values get the same output as with a copy for each query.
func TestGroupedQueryAttentionEqualsCopiedKeys(t *testing.T) {
	exec := MustNewExec(backendtest.Go(t).Compute(), func(g *Graph) []*Node {
		wave := func(heads, t int) *Node {
			return Sin(MulScalar(IotaFull(g, shapes.Make(dtypes.Float32, 2, heads, t, 8)), 0.7))
		}
		q := wave(6, 5)
		k := wave(2, 7)
		v := Cos(wave(2, 7))
		bias := Slice(wave(1, 5), AxisRange(), AxisRange(), AxisRange(), AxisRange(0, 7)) // [2, 1, 5, 7]

		scores := Scores{Scale: 0.3}

		// copies repeats the key heads as 0 0 0 1 1 1.
		copies := func(x *Node) *Node {
			return Reshape(BroadcastToDims(ExpandDims(x, 2), 2, 2, 3, 7, 8), 2, 6, 7, 8)
		}
		return []*Node{scores.attention(q, k, v, bias), scores.attention(q, copies(k), copies(v), bias)}
	})

	out := exec.MustCall()
	a := tensors.MustCopyFlatData[float32](out[0])
	b := tensors.MustCopyFlatData[float32](out[1])
	for i := range a {
		if d := a[i] - b[i]; d > 1e-6 || d < -1e-6 || a[i] == 0 {
			t.Fatalf("element %d is %v, with copies %v", i, a[i], b[i])
		}
	}
}

// A window hides older keys, including those of a prefix.
func TestWindowMask(t *testing.T) {
	const length, lead, window = 5, 2, 3
	out, err := CallOnce(backendtest.Go(t).Compute(), func(mask *Node) *Node {
		p := NewParams(mask.Graph(), noMethod{}, nil, nil)
		return Scores{Causal: true, Window: window}.selfBias(p, Sequence{}, length, lead+length)
	}, [][]int32{{1, 1, 1, 1, 1}})
	if err != nil {
		t.Fatal(err)
	}

	bias := tensors.MustCopyFlatData[float32](out)
	for row, want := range [][]string{
		{"xxx....", ".xxx...", "..xxx..", "...xxx.", "....xxx"},
	} {
		for i, line := range want {
			seen := []byte{}
			for _, b := range bias[(row*length+i)*(lead+length):][:lead+length] {
				if b == 0 {
					seen = append(seen, 'x')
				} else {
					seen = append(seen, '.')
				}
			}
			if !slices.Equal(seen, []byte(line)) {
				t.Errorf("row %d, token %d sees %s, want %s", row, i, seen, line)
			}
		}
	}
}
