package model

import (
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/model/backend"
	"carillon/nn"
)

// logitsLimit is the most logits that are computed at once for a language model's loss. With a large
// vocabulary, the logits of all tokens would need more memory than everything else. So the last unit
// then runs several times, on one range of tokens at a time. On a device each run reads the head's weights
// again, so the parts are larger there. Tests change them.
var logitsLimit, deviceLogitsLimit = 1 << 25, 1 << 28

// lossParts returns how often a unit runs, and for how many tokens each time. x [B, T, d] goes into it.
func (s *Session) lossParts(key programKey, u nn.Unit, x shapeOf) (parts, size int) {
	if s.task.outputs > 0 || key.term > 0 || u != s.units.last(key.kind) || key.kind != gradients && key.kind != lossOnly {
		return 1, 0
	}
	tokens := x.Dim(0) * x.Dim(1)
	limit := logitsLimit
	if backend.IsDevice(s.model.backendKind) {
		limit = deviceLogitsLimit
	}
	parts = 1 + (tokens*s.model.config.Vocab-1)/limit
	return parts, (tokens + parts - 1) / parts
}

// lossPart is the part of a batch's tokens whose loss a program computes.
type lossPart struct {
	first *Node // int32: its first token's index in the flattened batch
	rows  *Node // int32 [size, 1]: its tokens. The last part starts before first, so that all parts have the same size.
}

// newLossPart returns the part with a number, or nil if the loss has only one.
func (b *unitGraph) newLossPart(number *Node, in []*Node) *lossPart {
	if len(in) == 0 {
		return nil
	}
	parts, size := b.session.lossParts(b.key.programKey, b.key.Unit, in[0].Shape())
	if parts == 1 {
		return nil
	}
	first := MulScalar(ConvertDType(Reshape(Slice(number, AxisElem(0))), dtypes.Int32), int32(size))
	begin := MinScalar(first, int32(in[0].Shape().Dim(0)*in[0].Shape().Dim(1)-size))
	return &lossPart{first: first, rows: Add(Iota(number.Graph(), shapes.Make(dtypes.Int32, size, 1), 0), begin)}
}

// of returns the part's rows [1, size, d] of x [B, T, d].
func (l *lossPart) of(x *Node) *Node {
	return ExpandDims(Gather(Reshape(x, -1, x.Shape().Dim(2)), l.rows), 0)
}

// labels returns the part's labels [1, size] of all [B, T].
func (l *lossPart) labels(all *Node) *Node {
	mine := GreaterOrEqual(Squeeze(l.rows, 1), l.first)
	labels := Gather(Reshape(all, -1), l.rows)
	return ExpandDims(Where(mine, labels, Scalar(all.Graph(), dtypes.Int32, nn.IgnoreIndex)), 0)
}

// addTo adds the part's rows [1, size, d] to all [B, T, d].
func (l *lossPart) addTo(all, part *Node) *Node {
	dims := all.Shape().Dimensions
	size := part.Shape().Dim(1)
	begin := Reshape(Slice(l.rows, AxisElem(0), AxisElem(0)))
	at := Sub(Iota(all.Graph(), shapes.Make(dtypes.Int32, dims[0]*dims[1], 1), 0), begin)
	inside := Squeeze(LogicalAnd(GreaterOrEqual(at, ZerosLike(at)), LessThan(at, Scalar(at.Graph(), dtypes.Int32, size))), 1)
	rows := Gather(Squeeze(part, 0), MaxScalar(MinScalar(at, int32(size-1)), int32(0)))
	return Add(all, Reshape(Where(inside, rows, ZerosLike(rows)), dims...))
}

// sum adds the part's gradients to the sums of the parts before it: by the unit's inputs, if wanted, and by
// its packs.
func (l *lossPart) sum(before, part []*Node, wanted int) []*Node {
	for i := range part {
		if i < wanted {
			part[i] = l.addTo(before[i], part[i])
		} else {
			part[i] = Add(before[i], part[i])
		}
	}
	return part
}

// sumShapes returns the shapes of the sums that the program for a unit's gradient gets, if the unit runs
// several times: by the inputs whose gradient is wanted, and by the unit's packs.
func (s *Session) sumShapes(key unitKey, in []shapeOf) (all []shapeOf) {
	if len(in) == 0 {
		return nil
	}
	if parts, _ := s.lossParts(key.programKey, key.Unit, in[0]); parts == 1 {
		return nil
	}
	all = slices.Clone(in[:key.wanted])
	for _, i := range s.trainables.packsOf(key.Unit) {
		all = append(all, s.trainables.packs[i].shape)
	}
	return all
}

// eachPart calls run for each part of the loss, while r.part is its number. x goes into the last unit.
func (r *pass) eachPart(x []compute.Buffer, run func() error) error {
	parts := 1
	if len(x) > 0 && !r.once {
		parts, _ = r.session.lossParts(r.key, r.session.units.last(r.key.kind), backend.ShapesOf(x)[0])
	}
	defer func() { r.part = 0 }()
	for r.part = range parts {
		if err := run(); err != nil {
			return err
		}
	}
	return nil
}
