package nn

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

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job/layout"
)

// sequenceOf returns the input of a pass as constants.
func sequenceOf(g *Graph, p layout.Pass) (s Sequence) {
	s.Side = p.Shape.Input()
	values := p.Input.Fields(s.Side)
	for i, f := range s.Fields(s.Side) {
		*f.Value = Reshape(Const(g, *values[i].Value), f.Dims...)
	}
	return s
}

// textOf returns a text of n tokens, of which only the first ones are like those of other texts.
func textOf(id int32, n, alike int) layout.Text {
	t := layout.Text{Tokens: slices.Repeat([]int32{id}, n), Labels: make([]int32, n)}
	clear(t.Tokens[:alike])
	return t
}

// Each way to compute attention gives the output and the gradients of dense attention over each text alone.
func TestAttentionSeesOnlyItsOwnText(t *testing.T) {
	checkAttention(t, backendtest.Go(t), func(p Params, s Sequence, q, k, v *Node, sc Scores) []*Node {
		keys, values := withPrefix(p, k, v)
		t, n := q.Shape().Dim(2), keys.Shape().Dim(2)

		return []*Node{
			sc.attention(q, keys, values, sc.selfBias(p, s, t, n)),
			newBlockwise(s, t, n-t, sc).apply(q, keys, values),
			s.throughSlots(func(_ int, c slots) *Node { return sc.inRows(p, c.rows, c.queries(q), c.context(k), c.context(v)) }),
		}
	})
}

// The slots are rows with one text and padding.
func TestFusedAttentionSeesOnlyItsOwnText_XLA(t *testing.T) {
	be := backendtest.XLA(t)
	cpu, ok := be.Compute().(AttentionKernels)
	if !ok {
		t.Skipf("this test needs the CPU with AVX2 or NEON; the backend is %s", be.Why())
	}

	checkAttention(t, be, func(p Params, s Sequence, q, k, v *Node, sc Scores) []*Node {
		if sc.Cap != 0 {
			return []*Node{SelfAttention(p, s, q, k, v, sc)}
		}

		inSlots := s.throughSlots(func(_ int, c slots) *Node {
			keys, values := withPrefix(p, c.context(k), c.context(v))
			return sc.fused(cpu, c.rows, c.queries(q), keys, values)
		})
		return []*Node{SelfAttention(p, s, q, k, v, sc), inSlots}
	})
}

// checkAttention compares the results of ways with dense attention over each text alone.
func checkAttention(t *testing.T, be *backend.Backend, ways func(p Params, s Sequence, q, k, v *Node, sc Scores) []*Node) {
	texts := []layout.Text{textOf(1, 60, 40), textOf(2, 170, 50), textOf(3, 9, 0), textOf(4, 45, 45)}

	for name, tt := range map[string]struct {
		Scores
		prefix, shared int
	}{
		"causal":               {Scores: Scores{Causal: true}},
		"shared":               {Scores: Scores{Causal: true}, shared: 48},
		"window":               {Scores: Scores{Causal: true, Window: 20}},
		"prefix":               {Scores: Scores{Causal: true}, prefix: 5},
		"all at once":          {Scores: Scores{Causal: true, Window: 30, Cap: 1.5}, prefix: 3, shared: 48},
		"shared window":        {Scores: Scores{Causal: true, Window: 30}, prefix: 3, shared: 48},
		"bidirectional":        {prefix: 2},
		"bidirectional window": {Scores: Scores{Window: 20}},
	} {
		t.Run(name, func(t *testing.T) {
			tt.Scale = 0.6
			shape := layout.Shape{Rows: 1, Size: layout.Size{Tokens: 300}, Texts: 5, Longest: layout.Size{Tokens: 176}, Shared: tt.shared}
			pass := shape.Pass(texts)

			exec := MustNewExec(be.Compute(), func(g *Graph) (all []*Node) {
				wave := func(heads, tokens int, frequency float64) *Node {
					return Sin(MulScalar(IotaFull(g, shapes.Make(dtypes.Float32, 1, heads, tokens, 4)), frequency))
				}
				q := wave(4, shape.Tokens, 0.7)
				k := wave(2, shape.Tokens, 0.9)
				v := wave(2, shape.Tokens, 1.3)

				p := NewParams(g, noMethod{}, nil, nil)
				if tt.prefix > 0 {
					p.b.added = []*Node{Transpose(wave(2, tt.prefix, 0.3), 1, 2), Transpose(wave(2, tt.prefix, 0.4), 1, 2)}
				}

				// add appends the texts' outputs, and the gradients of a sum over them.
				add := func(attention func(own func(*Node) *Node) *Node) {
					var outputs []*Node
					for _, places := range pass.Input.Places {
						own := func(x *Node) *Node {
							return SplitHeads(ExpandDims(Embedding(byToken(x), Const(g, places)), 0), x.Shape().Dim(1))
						}
						outputs = append(outputs, attention(own))
					}

					y := Concatenate(outputs, 2)
					all = append(all, y)
					all = append(all, autodiff.Gradient(ReduceAllSum(Mul(y, wave(4, y.Shape().Dim(2), 1.1))), q, k, v)...)
				}

				add(func(own func(*Node) *Node) *Node {
					n := own(q).Shape().Dim(2)
					row := layout.Shape{Rows: 1, Size: layout.Size{Tokens: n}, Texts: 1}
					alone := sequenceOf(g, row.Pass([]layout.Text{textOf(0, n, 0)}))
					keys, values := withPrefix(p, own(k), own(v))
					return tt.attention(own(q), keys, values, tt.selfBias(p, alone, n, tt.prefix+n))
				})

				for _, y := range ways(p, sequenceOf(g, pass), q, k, v, tt.Scores) {
					add(func(own func(*Node) *Node) *Node { return own(y) })
				}
				return all
			})

			out := exec.MustCall()
			for i, x := range out[4:] {
				got := tensors.MustCopyFlatData[float32](x)
				want := tensors.MustCopyFlatData[float32](out[i%4])

				isNear := func(a, b float32) bool { return math.Abs(float64(a-b)) < 3e-5 }
				if !slices.EqualFunc(got, want, isNear) || slices.Max(want) < 0.1 {
					t.Errorf("way %d has another %s", i/4, []string{"y", "dq", "dk", "dv"}[i%4])
				}
			}
		})
	}
}

func TestBlocksSkipTheKeysThatTheyCannotSee(t *testing.T) {
	list := layout.Side{Texts: 9, Longest: 50}
	shared := layout.Side{Texts: 9, Longest: 50, Shared: 10}

	for _, tt := range []struct {
		Scores
		side   layout.Side
		prefix int
		want   string
	}{
		{Scores: Scores{Causal: true}, prefix: 2, want: "[{0 130} {0 258} {0 302}]"},
		{Scores: Scores{Causal: true, Window: 3}, want: "[{0 128} {126 256} {254 300}]"},
		{Scores: Scores{Window: 3}, want: "[{0 130} {126 258} {254 300}]"},
		{Scores: Scores{Causal: true}, side: list, want: "[{0 128} {79 256} {207 300}]"},
		{Scores: Scores{Causal: true}, side: list, prefix: 2, want: "[{0 130} {0 258} {0 302}]"},
		{Scores: Scores{Causal: true, Window: 3}, side: shared, want: "[{0 128} {0 256} {0 300}]"},
	} {
		var keys []span
		for _, b := range tt.blocks(Sequence{Side: tt.side}, 300, tt.prefix) {
			keys = append(keys, b.keys)
		}
		if got := fmt.Sprint(keys); got != tt.want {
			t.Errorf("%+v: the blocks have the keys %s, want %s", tt, got, tt.want)
		}
	}
}

// A long list of short texts does not pay for the pairs between them, and a list of a few long ones is not copied.
func TestSlotsAreForShortTexts(t *testing.T) {
	p := NewParams(NewGraph(backendtest.Go(t).Compute(), "slots"), noMethod{}, nil, nil)

	for longest, want := range map[int]bool{128: true, 1024: false} {
		shape := layout.Shape{Rows: 1, Size: layout.Size{Tokens: 1024}, Texts: 15, Longest: layout.Size{Tokens: longest}}
		if got := (Scores{}).prefersSlots(p, Sequence{Side: shape.Input()}); got != want {
			t.Errorf("texts of up to %d tokens run in slots: %v, want %v", longest, got, want)
		}
	}
}
