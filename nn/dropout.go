package nn

import (
	"math"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"
)

// Dropout sets elements of x to zero with probability rate, and scales the others by 1/(1-rate) (Srivastava et al.,
// 2014, https://jmlr.org/papers/v15/srivastava14a.html).
//
// The compiled program takes a random key as an input, with a flag that turns dropout on or off. The model's dropout
// layers are numbered from 0, in the order in which they are built. Layer n keeps element i if
// key.Uint32(n<<32|i) >= rate·2^32.
func (p Params) Dropout(x *Node, rate float64) *Node {
	inOtherUnit := p.b.unit != nil && !p.b.unit.active
	if rate <= 0 || p.b.dropout == nil || inOtherUnit {
		return x
	}

	// site is this dropout layer's number in the whole model. If only one unit is being built, p.b.dropouts counts
	// only that unit's layers, so add the number of dropout layers in the units before it.
	site := constUint32(p.b.graph, p.b.dropouts)
	if u := p.b.unit; u != nil {
		site = Add(site, element(u.Number, 1))
	}
	p.b.dropouts++

	g := p.b.graph
	on := p.dropoutEnabled()
	threshold := Mul(on, constUint32(g, uint32(math.Round(rate*(1<<32)))))
	kept := GreaterOrEqual(randomBits(p.b.dropout, site, x.Shape()), threshold)
	scale := AddScalar(MulScalar(ConvertDType(on, dtypes.Float32), 1/(1-rate)-1), 1.0)
	return Where(kept, Mul(x, scale), ZerosLike(x))
}

// dropoutEnabled returns a uint32 scalar that is 1 if the program runs with dropout, and 0 otherwise.
// p.b.dropout must not be nil.
func (p Params) dropoutEnabled() *Node { return element(p.b.dropout, 2) }

// WhileTraining returns a float32 scalar that is x when the program runs with dropout, and 0 otherwise. It returns
// nil if the scalar would always be 0.
func (p Params) WhileTraining(x float64) *Node {
	if x == 0 || p.b.dropout == nil {
		return nil
	}
	return MulScalar(ConvertDType(p.dropoutEnabled(), dtypes.Float32), x)
}

// Dropouts returns the number of dropouts in the graph so far.
func (p Params) Dropouts() uint32 { return p.b.dropouts }

// randomBits returns a random uint32 for each element of a shape. Element i gets key.Uint32(site<<32|i).
func randomBits(key, site *Node, shape shapes.Shape) *Node {
	index := Iota(key.Graph(), shapes.Make(dtypes.Uint32, shape.Size()), 0)
	return RandomBits(key, site, Reshape(index, shape.Dimensions...))
}

// RandomBits computes rng.Key.Uint32(high<<32|low) in the graph. All nodes are uint32, and the first two elements
// of key hold the rng.Key.
func RandomBits(key, high, low *Node) *Node {
	h := scramble(BitwiseXor(low, element(key, 0)))
	h = Add(h, Mul(high, constUint32(key.Graph(), 0x9E3779B9)))
	return scramble(BitwiseXor(h, element(key, 1)))
}

// scramble computes the integer hash of package rng in the graph.
func scramble(x *Node) *Node {
	g := x.Graph()
	xorShift := func(y *Node, bits uint32) *Node {
		return BitwiseXor(y, BitwiseShiftRightLogical(y, constUint32(g, bits)))
	}

	x = xorShift(x, 16)
	x = Mul(x, constUint32(g, 0x7feb352d))
	x = xorShift(x, 15)
	x = Mul(x, constUint32(g, 0x846ca68b))
	return xorShift(x, 16)
}

func constUint32(g *Graph, w uint32) *Node { return Const(g, w) }

// element returns x[i] as a scalar.
func element(x *Node, i int) *Node { return Squeeze(Slice(x, AxisElem(i)), 0) }

// noiseSite is the upper 32 bits of the random indices that Noise uses. Dropout layers put their number there,
// counting from 0, so they never share random numbers with Noise.
const noiseSite = 1<<32 - 1

// Noise adds NEFTune noise to the embeddings s.X [B, T, d], if the program runs with dropout (Jain et al., 2023,
// https://arxiv.org/abs/2310.05914). The noise is uniform in ±alpha/√(L·d), where L is the number of tokens in the
// text, without its virtual ones. Element i uses key.Uniform(noiseSite<<32|i), where key is the rng.Key that the program gets as an
// input. No token may be shared.
func (p Params) Noise(s Sequence, alpha float64, virtualTokens int) *Node {
	if p.b.dropout == nil {
		return s.X
	}

	g := s.X.Graph()
	d := s.X.Shape().Dim(2)
	on := ConvertDType(p.dropoutEnabled(), dtypes.Float32)

	// The top 24 random bits give a uniform number in [-1, 1).
	bits := randomBits(p.b.dropout, constUint32(g, noiseSite), s.X.Shape())
	top := BitwiseShiftRightLogical(bits, constUint32(g, 8))
	uniform := AddScalar(MulScalar(ConvertDType(top, dtypes.Float32), 2.0/(1<<24)), -1.0)

	lengths := MaxScalar(AddScalar(s.textLengths(), int32(-virtualTokens)), int32(1))
	counts := ConvertDType(ExpandDims(lengths, -1), dtypes.Float32)
	bound := Div(Scalar(g, dtypes.Float32, alpha), Sqrt(MulScalar(counts, float64(d))))
	width := Mul(on, bound)
	return Add(s.X, Mul(uniform, width))
}
