package nn

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"

	"carillon/internal/strictmath"

	. "github.com/gomlx/gomlx/core/graph"
)

// RopeConfig is rope_scaling or rope_parameters of config.json: it changes the angles of rotary position embeddings.
type RopeConfig struct {
	RopeType                      string   `json:"rope_type"`
	Type                          string   `json:"type"` // in older files
	RopeTheta                     *float64 `json:"rope_theta"`
	PartialRotaryFactor           *float64 `json:"partial_rotary_factor"`
	Factor                        float64  `json:"factor"`
	LowFreqFactor                 float64  `json:"low_freq_factor"`
	HighFreqFactor                float64  `json:"high_freq_factor"`
	OriginalMaxPositionEmbeddings float64  `json:"original_max_position_embeddings"`
}

// UnmarshalJSON refuses unknown fields: each of them would change the angles.
func (r *RopeConfig) UnmarshalJSON(data []byte) error {
	type plain RopeConfig
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode((*plain)(r)); err != nil {
		return fmt.Errorf("rope_scaling or rope_parameters: %w", err)
	}
	return nil
}

// name returns the kind of scaling.
func (r RopeConfig) name() string { return cmp.Or(r.RopeType, r.Type, "default") }

// Rotary computes the angles of rotary position embeddings; [Rotate] applies them.
type Rotary struct {
	Frequencies []float64 // [hd/2]: the angle per position, in radians, for each pair of a head's dimensions
	Context     int       // the model's longest sequence, in tokens
}

// Rotary returns the rotary embedding for heads of a size. theta is the base, unless r has its own.
func (r RopeConfig) Rotary(theta float64, headDim, context int) (Rotary, error) {
	if r.RopeTheta != nil {
		theta = *r.RopeTheta
	}
	if !(theta > 1 && theta < 1e12) {
		return Rotary{}, fmt.Errorf("rope_theta is %v; it must lie between 1 and 1e12", theta)
	}
	if r.PartialRotaryFactor != nil && *r.PartialRotaryFactor != 1 {
		return Rotary{}, fmt.Errorf("partial_rotary_factor is %v; expected 1", *r.PartialRotaryFactor)
	}
	frequencies := make([]float64, headDim/2)
	for i := range frequencies {
		frequencies[i] = strictmath.Pow(theta, -2*float64(i)/float64(headDim))
	}
	return Rotary{frequencies, context}, r.scale(frequencies)
}

// scale scales the angles per position.
func (r RopeConfig) scale(frequencies []float64) error {
	switch r.name() {
	case "default":
		return nil
	case "linear", "llama3":
		if !(r.Factor >= 1 && r.Factor < 1e6) {
			return fmt.Errorf("the factor of rope_type %s is %v; it must lie between 1 and 1e6", r.name(), r.Factor)
		}
	default:
		return fmt.Errorf("rope_type %q is not supported; expected default, linear or llama3", r.name())
	}
	if r.name() == "llama3" {
		return r.scaleLlama3(frequencies)
	}
	for i := range frequencies {
		frequencies[i] /= r.Factor
	}
	return nil
}

// scaleLlama3 is Llama 3.1's scaling. It divides frequencies with fewer than
// low_freq_factor waves in the original context by factor, keeps those with more than
// high_freq_factor waves, and interpolates between.
func (r RopeConfig) scaleLlama3(frequencies []float64) error {
	if !(r.LowFreqFactor > 0 && r.HighFreqFactor > r.LowFreqFactor && r.OriginalMaxPositionEmbeddings >= 1) {
		return fmt.Errorf("rope_type llama3 has low_freq_factor %v, high_freq_factor %v and original_max_position_embeddings %v; "+
			"expected 0 < low < high and at least 1",
			r.LowFreqFactor, r.HighFreqFactor, r.OriginalMaxPositionEmbeddings)
	}
	for i, f := range frequencies {
		waves := r.OriginalMaxPositionEmbeddings * f / (2 * math.Pi) // in the original context
		kept := (waves - r.LowFreqFactor) / (r.HighFreqFactor - r.LowFreqFactor)
		kept = min(max(kept, 0), 1)
		frequencies[i] = float64(kept*f) + (1-kept)*f/r.Factor // the conversion forbids a fused multiply-add
	}
	return nil
}

// Angles returns the cosines and sines [B, 1, T, hd/2] of positions (int32 [B, T], up to
// twice the context). Large angles are inexact in a device's own cosine. So each angle is the sum
// of three, one for each digit of the position, from small tables computed here in float64. Each
// block's program has the tables, and they are half of its text if they are larger.
func (r Rotary) Angles(positions *Node) (cos, sin *Node) {
	g, b, t := positions.Graph(), positions.Shape().Dim(0), positions.Shape().Dim(1)
	base := 1
	for base*base*base <= 2*r.Context {
		base++
	}
	for step := 1; step <= base*base; step *= base {
		rest := Div(positions, Scalar(g, positions.DType(), base))
		digit := ExpandDims(Sub(positions, MulScalar(rest, base)), -1)
		tableCos, tableSin := r.table(float64(step), base)
		c, s := Gather(Const(g, tableCos), digit), Gather(Const(g, tableSin), digit) // [B, T, hd/2]
		if cos == nil {
			cos, sin = c, s
		} else {
			cos, sin = Sub(Mul(cos, c), Mul(sin, s)), Add(Mul(sin, c), Mul(cos, s))
		}
		positions = rest
	}
	return Reshape(cos, b, 1, t, len(r.Frequencies)), Reshape(sin, b, 1, t, len(r.Frequencies))
}

// table returns the cosines and sines [rows, hd/2] of the positions 0, step, 2·step…
func (r Rotary) table(step float64, rows int) (cos, sin [][]float32) {
	for row := range rows {
		c, s := make([]float32, len(r.Frequencies)), make([]float32, len(r.Frequencies))
		for i, f := range r.Frequencies {
			sin, cos := strictmath.Sincos(step * float64(row) * f)
			c[i], s[i] = float32(cos), float32(sin)
		}
		cos, sin = append(cos, c), append(sin, s)
	}
	return cos, sin
}

// Rotate applies rotary position embeddings to x [B, H, T, hd]: it rotates the pairs
// (x[i], x[i+hd/2]) by the angles with the given cosines and sines [B, 1, T, hd/2] (Su et
// al., 2021, https://arxiv.org/abs/2104.09864).
func Rotate(x, cos, sin *Node) *Node {
	return customGradient(x, func(x *Node) []*Node { return []*Node{rotatePairs(x, cos, sin)} },
		func(_, dy []*Node) *Node { return rotatePairs(dy[0], cos, Neg(sin)) })[0]
}

func rotatePairs(x, cos, sin *Node) *Node {
	half := x.Shape().Dim(3) / 2
	a := Slice(x, AxisRange(), AxisRange(), AxisRange(), AxisRange(0, half))
	b := Slice(x, AxisRange(), AxisRange(), AxisRange(), AxisRange(half))
	return Concatenate([]*Node{Sub(Mul(a, cos), Mul(b, sin)), Add(Mul(b, cos), Mul(a, sin))}, 3)
}
