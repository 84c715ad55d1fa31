package devicestate

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/engine"
	"carillon/model/devicechecksum"
)

// gather is the all-gather of one bucket's new weights.
//
// The passes read some weights in bfloat16 and others in float32. An owner therefore sends one piece of each type: all of its
// weights of that type, in their order. Each device joins the pieces of a type, and cuts its buffers out of them.
type gather struct {
	*State
	temporaries
	bucket int

	pieces    [][][]compute.Buffer // [receiver][sender][type]
	checksums [][]uint64           // [sender][type]
}

func newGather(s *State, bucket int) *gather {
	g := &gather{State: s, bucket: bucket, checksums: make([][]uint64, len(s.devices))}
	for range s.devices {
		g.pieces = append(g.pieces, make([][]compute.Buffer, len(s.devices)))
	}
	return g
}

// segment is a range of a slice that the passes read in one type.
type segment struct {
	dtype    dtypes.DType
	from, to int
}

// segments divides an owner's slice by type.
func (g *gather) segments(owner int) (all []segment) {
	p := &g.slices[g.bucket][owner]

	next := g.layout.Buckets[g.bucket]
	for _, shape := range g.layout.Weights[g.bucket] {
		from := max(next, p.from) - p.from
		next += shape.Size()
		to := min(next, p.to) - p.from

		switch last := len(all) - 1; {
		case from >= to:
		case last >= 0 && all[last].dtype == shape.DType:
			all[last].to = to
		default:
			all = append(all, segment{dtype: shape.DType, from: from, to: to})
		}
	}
	return all
}

// cut makes an owner's pieces.
func (g *gather) cut(owner int) (err error) {
	segments := g.segments(owner)
	if len(segments) == 0 {
		return nil
	}

	weights := []compute.Buffer{g.slices[g.bucket][owner].vectors[0]}
	g.pieces[owner][owner], g.checksums[owner], err = runChecked(g.devices[owner],
		fmt.Sprint("cut ", segments), weights, cutGraph(segments))
	g.add(g.pieces[owner][owner]...)
	return err
}

// cutGraph takes the weights of a slice, and returns its pieces and their checksums.
func cutGraph(segments []segment) func(in []*Node) []*Node {
	return func(in []*Node) (pieces []*Node) {
		weights := Reshape(in[0], -1)

		for _, dtype := range []dtypes.DType{dtypes.BFloat16, dtypes.Float32} {
			var parts []*Node
			for _, s := range segments {
				if s.dtype == dtype {
					parts = append(parts, ConvertDType(Slice(weights, AxisRange(s.from, s.to)), dtype))
				}
			}
			if len(parts) > 0 {
				pieces = append(pieces, Concatenate(parts, 0))
			}
		}
		return append(pieces, devicechecksum.OfEach(pieces...))
	}
}

// run copies the pieces to all devices, and gives the weights to their passes.
func (g *gather) run() (err error) {
	defer func() { g.free(err) }()

	if err := g.each(func(i int, _ Device) error { return g.send(i) }); err != nil {
		return err
	}

	sent := slices.Concat(g.checksums...)
	var isWrong atomic.Bool
	err = g.each(func(i int, d Device) error {
		all := g.layout.Weights[g.bucket]
		weights, received, err := runChecked(d, fmt.Sprint("assemble ", all), slices.Concat(g.pieces[i]...), assembleGraph(all))
		if err != nil {
			return err
		}

		if !slices.Equal(received, sent) {
			isWrong.Store(true)
		}
		d.Memory.MarkAsWeights(weights)
		return d.SetWeights(g.bucket, weights)
	})

	if err == nil && isWrong.Load() {
		return engine.ErrBadCopy
	}
	return err
}

// send copies an owner's pieces to the other devices.
func (g *gather) send(owner int) error {
	for _, to := range g.receivers(owner) {
		for _, piece := range g.pieces[owner][owner] {
			copied, err := g.devices[to].Memory.CopyFrom(piece)
			g.add(copied)
			if err != nil {
				return err
			}
			g.pieces[to][owner] = append(g.pieces[to][owner], copied)
		}
	}
	return nil
}

// assembleGraph takes the pieces of all owners in their order. It returns weights of the given shapes, and the pieces' checksums.
func assembleGraph(all []shapes.Shape) func(in []*Node) []*Node {
	return func(in []*Node) (weights []*Node) {
		left := map[dtypes.DType][]*Node{} // the pieces of each type, less what was taken
		for _, piece := range in {
			left[piece.DType()] = append(left[piece.DType()], piece)
		}

		for _, shape := range all {
			var taken *Node
			taken, left[shape.DType] = take(left[shape.DType], shape.Size())
			weights = append(weights, Reshape(taken, shape.Dimensions...))
		}
		return append(weights, devicechecksum.OfEach(in...))
	}
}

// take returns the first elements of the concatenation of some vectors, and the rest of them.
func take(vectors []*Node, size int) (taken *Node, rest []*Node) {
	var parts []*Node
	for size > 0 {
		first := vectors[0]
		length := first.Shape().Size()

		if length > size {
			parts = append(parts, Slice(first, AxisRange(0, size)))
			vectors[0] = Slice(first, AxisRange(size, length))
			break
		}

		parts = append(parts, first)
		vectors = vectors[1:]
		size -= length
	}
	return Concatenate(parts, 0), vectors
}
