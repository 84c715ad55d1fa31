package nn

import (
	"math"
	"testing"

	"github.com/gomlx/gomlx/core/autodiff"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"

	"carillon/backend/backendtest"
	"carillon/job/rng"
)

// The chunked form equals the token-by-token definition, even for inputs on which other implementations have lost
// their precision.
func TestDeltaRuleInChunks(t *testing.T) {
	const length, width = 150, 8
	for name, c := range map[string]struct{ alike, decay float64 }{
		"random keys": {0, 0.01}, "nearly equal keys": {30, 0.001}, "a decay whose exponential overflows": {0, 20},
	} {
		t.Run(name, func(t *testing.T) {
			values := make([]float32, length*(3*width+2))
			Normal(1)(rng.Key{1, 2}, values)

			out, err := MustNewExec(backendtest.Go(t).Compute(), func(x *Node) *Node {
				g := x.Graph()
				in := SplitLast(Reshape(x, 1, 1, length, -1), width, width, width, 1, 1)
				key := MulScalar(RMSNormalize(AddScalar(in[1], c.alike), 1e-9), 1/math.Sqrt(width))
				r := DeltaRule{
					Q:     in[0],
					K:     key,
					V:     in[2],
					Decay: MulScalar(Logistic(in[3]), -c.decay),
					Beta:  Logistic(AddScalar(in[4], 2)),
				}
				got := r.Apply(NewParams(g, nil, nil, nil), Sequence{Mask: OnesLike(indices(g, 0, 1, length))})

				want := make([]*Node, length)
				state := BroadcastToDims(Const(g, float32(0)), 1, 1, width, width)
				for i := range want {
					at := func(x *Node) *Node { return SliceAxis(x, 2, AxisRange(i, i+1)) }
					token := DeltaRule{Q: at(r.Q), K: at(r.K), V: at(r.V), Decay: at(r.Decay), Beta: at(r.Beta)}
					want[i], state = token.step(state)
				}

				difference := Sub(got, Concatenate(want, 2))
				return Add(ReduceAllMax(Abs(difference)), ReduceAllMax(Abs(autodiff.Gradient(ReduceAllSum(difference), x)[0])))
			}).Call(values)
			if err != nil {
				t.Fatal(err)
			}

			if off := tensors.ToScalar[float32](out[0]); !(off < 1e-3) {
				t.Errorf("an output or a gradient is off by %v", off)
			}
		})
	}
}
