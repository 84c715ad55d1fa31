package model

import (
	"cmp"
	"slices"
	"strings"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/parallel"
	"carillon/nn"
)

// packLimit is the size, in elements, up to which trainable tensors share one buffer.
// Each transfer costs some ten microseconds, much of a step for an adapter's many small
// matrices. Slicing a large matrix out of a shared buffer costs more than that.
const packLimit = 1 << 16

// pack is a buffer of trainable parameters on the device, and a range of the flat vector: one large
// tensor in its shape, or many small ones one after the other.
type pack struct {
	shape   shapes.Shape
	from    int            // its start in the flat vector
	tensors []packedTensor // in order
	users   []nn.Unit      // the units that read it
}

// packedTensor is a trainable tensor in a pack.
type packedTensor struct {
	decl   int // index in Session.decls
	offset int // its start in the pack
	size   int
}

// packsOf sorts trainable parameters by the units that read them, and distributes them over packs.
// users returns the units that read a parameter.
func packsOf(decls []nn.Decl, users func(name string) []nn.Unit) (packs []pack) {
	alone := func(d nn.Decl) int { // 1 if it has a pack of its own
		if d.Size() > packLimit || len(users(d.Name)) != 1 {
			return 1
		}
		return 0
	}
	slices.SortFunc(decls, func(a, b nn.Decl) int {
		return cmp.Or(compareUnits(firstOf(users(a.Name)), firstOf(users(b.Name))), alone(a)-alone(b), strings.Compare(a.Key, b.Key))
	})
	from := 0
	for i, d := range decls {
		switch {
		case alone(d) > 0:
			packs = append(packs, pack{
				shape:   shapes.Make(dtypes.Float32, d.Shape...),
				from:    from,
				tensors: []packedTensor{{i, 0, d.Size()}},
				users:   users(d.Name),
			})
		case i == 0 || alone(decls[i-1]) > 0 || packs[len(packs)-1].users[0] != users(d.Name)[0]:
			packs = append(packs, pack{from: from, users: users(d.Name)})
			fallthrough
		default:
			packs[len(packs)-1].add(i, d.Size())
		}
		from += d.Size()
	}
	return packs
}

// add appends a small tensor.
func (p *pack) add(decl, size int) {
	x := packedTensor{decl: decl, size: size}
	if len(p.tensors) > 0 {
		x.offset = p.size()
	}
	p.tensors = append(p.tensors, x)
	p.shape = shapes.Make(dtypes.Float32, x.offset+size)
}

func (p pack) size() int { return p.shape.Size() }

// of returns the pack's numbers in a vector that begins at an index of the flat vector.
func (p pack) of(vector []float32, begin int) []float32 { return vector[p.from-begin:][:p.size()] }

// last reports whether u is the last unit of the backward pass that adds to the pack's gradient: the
// first one that reads the pack.
func (p pack) last(u nn.Unit) bool { return firstOf(p.users) == u }

func firstOf(units []nn.Unit) nn.Unit { return slices.MinFunc(units, compareUnits) }

// compareUnits orders units as they run.
func compareUnits(a, b nn.Unit) int {
	return cmp.Or(cmp.Compare(a.Stack, b.Stack), cmp.Compare(a.Layer, b.Layer))
}

// bucket is a range of the flat vector whose gradient is complete after a unit's backward pass.
type bucket struct {
	from, to int
	unit     nn.Unit
}

// The trainable parameters are one bucket up to a size of singleBucketLimit. A larger gradient is computed
// in buckets of at least bucketSize, so that memory holds only one bucket for each lane. Tests change them.
var singleBucketLimit, bucketSize = 1 << 26, 1 << 22

// bucketsOf divides the flat vector into buckets of at least a size. They depend on the model and the
// method only, so all nodes have the same.
func bucketsOf(packs []pack, size int) (buckets []bucket) {
	for i, p := range packs {
		unit := firstOf(p.users)
		if i == 0 || p.from-buckets[len(buckets)-1].from >= size && !packs[i-1].last(unit) {
			buckets = append(buckets, bucket{from: p.from, unit: unit})
		}
		buckets[len(buckets)-1].to = p.from + p.size()
	}
	return buckets
}

// parallelCopy is copy on all cores: one core does not saturate the memory bandwidth.
func parallelCopy(dst, src []float32) {
	const chunk = 1 << 18
	parallel.Chunks(min(len(dst), len(src)), chunk, func(from, to int) { copy(dst[from:to], src[from:to]) })
}

// split returns the nodes of the tensors in a pack's node.
func (p pack) split(node *Node, decls []nn.Decl) []*Node {
	if node.Rank() == len(decls[p.tensors[0].decl].Shape) && len(p.tensors) == 1 && node.Rank() != 1 {
		return []*Node{node}
	}
	nodes := make([]*Node, len(p.tensors))
	for i, x := range p.tensors {
		nodes[i] = Reshape(Slice(node, AxisRange(x.offset, x.offset+x.size)), decls[x.decl].Shape...)
	}
	return nodes
}

// join returns the pack's node for the gradients of its tensors.
func (p pack) join(gradients []*Node) *Node {
	if len(gradients) == 1 {
		return Reshape(gradients[0], p.shape.Dimensions...)
	}
	flat := make([]*Node, len(gradients))
	for i, g := range gradients {
		flat[i] = Reshape(g, g.Shape().Size())
	}
	return Concatenate(flat, 0)
}
