package nn

import (
	"reflect"

	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"

	"carillon/internal/strictmath"
)

// Rotary computes the angles of rotary position embeddings; [Rotate] applies them.
type Rotary struct {
	Frequencies []float64 // [r/2]: the angle per position, in radians, for each pair of a head's first r dimensions
	Context     int       // the model's longest sequence, in tokens
	Factor      float64   // multiplier of the cosines and sines; 0: none
}

// Angles returns the cosines and sines [B, 1, T, r/2] of positions (int32 [B, T], up to
// twice the context).
//
// A device's own cosine is inexact for large angles, so the values come from tables that are computed in float64.
// A table of all positions would be too large, because each block's program contains it. Each position is therefore
// split into three digits, d₀ + d₁·base + d₂·base². The three terms are looked up in three small tables, and
// combined by the angle addition formulas.
func (r Rotary) Angles(positions *Node) (cos, sin *Node) {
	g := positions.Graph()
	b := positions.Shape().Dim(0)
	t := positions.Shape().Dim(1)

	base := 1
	for base*base*base <= 2*r.Context {
		base++
	}

	digits := positions // the digits that are still to be looked up
	for step := 1; step <= base*base; step *= base {
		higherDigits := Div(digits, Scalar(g, positions.DType(), base))
		digit := ExpandDims(Sub(digits, MulScalar(higherDigits, base)), -1)
		tableCos, tableSin := r.table(float64(step), base)
		c := Gather(ConstTensor(g, tableCos), digit) // [B, T, r/2]
		s := Gather(ConstTensor(g, tableSin), digit)

		if step == 1 {
			cos = c
			sin = s
		} else {
			cos, sin = Sub(Mul(cos, c), Mul(sin, s)), Add(Mul(sin, c), Mul(cos, s))
		}
		digits = higherDigits
	}

	cos = Scale(cos, r.Factor)
	sin = Scale(sin, r.Factor)
	return Reshape(cos, b, 1, t, len(r.Frequencies)), Reshape(sin, b, 1, t, len(r.Frequencies))
}

// blockAngles are the results of Rotary.Angles for some positions.
type blockAngles struct {
	rotary              Rotary
	positions, cos, sin *Node
}

// AnglesOfBlock returns r.Angles(positions) for the block at p. In the graph of a whole model, blocks with equal angles share them,
// because GoMLX compares each new table with all earlier ones.
func (r Rotary) AnglesOfBlock(p Params, positions *Node) (cos, sin *Node) {
	if p.b.unit != nil {
		return r.Angles(positions)
	}

	for _, a := range p.b.angles {
		if a.positions == positions && reflect.DeepEqual(a.rotary, r) {
			return a.cos, a.sin
		}
	}

	cos, sin = r.Angles(positions)
	p.b.angles = append(p.b.angles, blockAngles{rotary: r, positions: positions, cos: cos, sin: sin})
	return cos, sin
}

// table returns the cosines and sines [rows, r/2] of the positions 0, step, 2·step…
func (r Rotary) table(step float64, rows int) (cos, sin *tensors.Tensor) {
	// The tables are flat, because GoMLX inspects each element of a nested slice by reflection.
	width := len(r.Frequencies)
	cosines := make([]float32, 0, rows*width)
	sines := make([]float32, 0, rows*width)

	for row := range rows {
		for _, f := range r.Frequencies {
			sine, cosine := strictmath.Sincos(step * float64(row) * f)
			cosines = append(cosines, float32(cosine))
			sines = append(sines, float32(sine))
		}
	}
	return tensors.FromFlatDataAndDimensions(cosines, rows, width), tensors.FromFlatDataAndDimensions(sines, rows, width)
}

// Rotate applies rotary position embeddings to x [B, H, T, hd]: it rotates the pairs
// (x[i], x[i+r/2]) by the angles with the given cosines and sines [B, 1, T, r/2] (Su et
// al., 2021, https://arxiv.org/abs/2104.09864).
func Rotate(x, cos, sin *Node) *Node {
	forward := func(x *Node) []*Node { return []*Node{rotatePairs(x, cos, sin)} }
	backward := func(_, dy []*Node) *Node { return rotatePairs(dy[0], cos, Neg(sin)) }
	return customGradient(x, forward, backward)[0]
}

func rotatePairs(x, cos, sin *Node) *Node {
	half := cos.Shape().Dim(3)
	a := Slice(x, AxisRange(), AxisRange(), AxisRange(), AxisRange(0, half))
	b := Slice(x, AxisRange(), AxisRange(), AxisRange(), AxisRange(half, 2*half))

	parts := []*Node{Sub(Mul(a, cos), Mul(b, sin)), Add(Mul(b, cos), Mul(a, sin))}
	if 2*half < x.Shape().Dim(3) {
		parts = append(parts, SliceAxis(x, 3, AxisRange(2*half)))
	}
	return Concatenate(parts, 3)
}
