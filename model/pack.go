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

// packLimit is the size, in elements, up to which trainable tensors share a buffer. Each transfer costs about
// ten microseconds, which would dominate a step with an adapter's many small matrices. For a large matrix,
// slicing it out of a shared buffer costs more than a separate transfer.
const packLimit = 1 << 16

// pack is a device buffer of trainable parameters. It holds either one large tensor in its own shape, or many small
// ones that are flattened and concatenated. On the host, all trainable parameters form one flat vector, and each pack
// is a contiguous range of it.
type pack struct {
	shape   shapes.Shape
	from    int            // offset in the flat vector
	tensors []packedTensor // the tensors, by offset
	users   []nn.Unit      // the units that read the pack
}

// packedTensor is a trainable tensor in a pack.
type packedTensor struct {
	decl   int // index in trainables.decls
	offset int // offset in the pack
	size   int
}

// packsOf sorts decls in place by the units that read them, and distributes the parameters over packs. The users
// function must return the units that read the named parameter.
func packsOf(decls []nn.Decl, users func(name string) []nn.Unit) (packs []pack) {
	hasOwnPack := func(d nn.Decl) bool { return d.Size() > packLimit || len(users(d.Name)) != 1 }

	// Within a unit, the tensors that share a pack come first.
	rank := func(d nn.Decl) int {
		if hasOwnPack(d) {
			return 1
		}
		return 0
	}
	slices.SortFunc(decls, func(a, b nn.Decl) int {
		return cmp.Or(
			compareUnits(firstOf(users(a.Name)), firstOf(users(b.Name))),
			cmp.Compare(rank(a), rank(b)),
			strings.Compare(a.Key, b.Key),
		)
	})

	from := 0
	for i, d := range decls {
		if hasOwnPack(d) {
			packs = append(packs, pack{
				shape:   shapes.Make(dtypes.Float32, d.Shape...),
				from:    from,
				tensors: []packedTensor{{decl: i, size: d.Size()}},
				users:   users(d.Name),
			})
		} else {
			startsPack := i == 0 || hasOwnPack(decls[i-1]) || packs[len(packs)-1].users[0] != users(d.Name)[0]
			if startsPack {
				packs = append(packs, pack{from: from, users: users(d.Name)})
			}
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

// slice returns the pack's part of vector. offset is the index of vector[0] in the whole flat vector.
func (p pack) slice(vector []float32, offset int) []float32 { return vector[p.from-offset:][:p.size()] }

// isFirstReadBy reports whether u is the first unit of the forward pass that reads the pack. The pack's gradient is
// complete after the backward pass of that unit.
func (p pack) isFirstReadBy(u nn.Unit) bool { return firstOf(p.users) == u }

// firstOf returns the unit that runs first.
func firstOf(units []nn.Unit) nn.Unit { return slices.MinFunc(units, compareUnits) }

// compareUnits orders units as they run.
func compareUnits(a, b nn.Unit) int {
	return cmp.Or(cmp.Compare(a.Stack, b.Stack), cmp.Compare(a.Layer, b.Layer))
}

// bucket is a gradient bucket: the range [from, to) of the flat vector. unit is the first unit that reads any of it,
// so the bucket's gradient is complete after that unit's backward pass.
type bucket struct {
	from, to int
	unit     nn.Unit
}

// Up to singleBucketLimit trainable parameters form a single bucket. A larger gradient is computed in buckets of
// at least bucketSize, so that memory holds only one bucket per lane. Tests change both values.
var (
	singleBucketLimit = 1 << 26
	bucketSize        = 1 << 22
)

// bucketsOf splits the flat vector at unit boundaries, into buckets of at least size elements. The last bucket may be
// smaller. The buckets depend only on the model and the method, so they are the same on all nodes.
func bucketsOf(packs []pack, size int) (buckets []bucket) {
	for i, p := range packs {
		unit := firstOf(p.users)
		isFull := i > 0 && p.from-buckets[len(buckets)-1].from >= size
		startsUnit := i > 0 && !packs[i-1].isFirstReadBy(unit)
		if i == 0 || (isFull && startsUnit) {
			buckets = append(buckets, bucket{from: p.from, unit: unit})
		}

		buckets[len(buckets)-1].to = p.from + p.size()
	}
	return buckets
}

// parallelCopy copies src to dst on all cores, because one core does not saturate the memory bandwidth.
func parallelCopy(dst, src []float32) {
	const chunk = 1 << 18
	parallel.Chunks(min(len(dst), len(src)), chunk, func(from, to int) { copy(dst[from:to], src[from:to]) })
}

// split slices a pack's graph node into one node for each of its tensors.
func (p pack) split(node *Node, decls []nn.Decl) []*Node {
	hasTensorShape := len(p.tensors) == 1 && node.Rank() != 1 && node.Rank() == len(decls[p.tensors[0].decl].Shape)
	if hasTensorShape {
		return []*Node{node}
	}

	nodes := make([]*Node, len(p.tensors))
	for i, x := range p.tensors {
		nodes[i] = Reshape(Slice(node, AxisRange(x.offset, x.offset+x.size)), decls[x.decl].Shape...)
	}
	return nodes
}

// join concatenates the gradients of the pack's tensors into one node with the pack's shape.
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
