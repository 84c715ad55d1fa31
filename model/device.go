package model

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gomlx/compute"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/allreduce"
	"carillon/internal/model/rounding"
	"carillon/model/backend"
	"carillon/nn"
	"carillon/shard"
)

// This file has what a session does only on a device with memory of its own.

// prefetch says that a unit runs after the next program, with these saved activations.
func (r *pass) prefetch(u nn.Unit, saved ...compute.Buffer) {
	s := r.session
	if s.model.device == nil || r.once {
		return
	}
	var next []compute.Buffer
	for _, d := range s.frozenOf[u] {
		next = append(next, s.model.frozen(d, s.task.bf16)...)
	}
	for _, i := range s.trainables.packsOf(u) {
		next = append(next, r.trained.weights[i])
	}
	s.model.device.Prefetch(append(next, saved...))
}

// park says that buffers are not needed until later in the backward pass.
func (r *pass) park(all ...compute.Buffer) {
	if d := r.session.model.device; d != nil {
		d.Park(all)
	}
}

// roundingLimit is the size of a gradient above which a device rounds it itself. Tests change it.
var roundingLimit = 1 << 25

// UseSmallBuckets makes all sessions treat a small model like a large one: each unit is a gradient bucket, and a device quantizes.
// It changes the bits, so it is only for tests, which cannot be parallel.
func UseSmallBuckets() (restore func()) {
	single := singleBucketLimit
	size := bucketSize
	limit := roundingLimit
	singleBucketLimit = 0
	bucketSize = 1
	roundingLimit = 0
	return func() { singleBucketLimit, bucketSize, roundingLimit = single, size, limit }
}

// QuantizesOnDevice reports whether training must use Keep and rounding.Quantize, instead of Next and the host's quantizer. That
// follows from the model, the method and the kind of backend, so it is the same for all nodes.
func (s *Session) QuantizesOnDevice() bool {
	return backend.IsDevice(s.model.backendKind) && s.trainables.size > roundingLimit
}

func (s *Session) rounder() rounding.Rounder {
	return rounding.Rounder{Device: s.model.device, Programs: s.model.programs}
}

// Keep is Next, but the bucket's gradient stays on the device. With bf16 it is rounded to bfloat16, after the gradients of
// tied parameters and of the loss terms were added. The caller closes it, or gives it to rounding.Quantize.
func (b *Backward) Keep() (g *rounding.Lane, loss float32, err error) {
	s := b.session
	p := b.session.trainables.buckets[b.buckets-1]
	var pieces []compute.Buffer
	var places []int // where in the bucket each piece begins
	loss, err = b.nextOfAll(func(pack pack, piece packGradient) error {
		pieces = append(pieces, piece[0])
		places = append(places, pack.from-p.from)
		return nil
	})
	if err == nil {
		err = try(func() (err error) {
			name := fmt.Sprint("the gradient with pieces at ", places, ", in bfloat16: ", s.task.bf16)
			g, err = s.rounder().Keep(name, pieces, p.to-p.from, s.task.bf16, func(_ *Graph, in []*Node) *Node {
				return joinPieces(in, places)
			})
			return err
		})
	}
	return g, loss, errors.Join(err, backend.Free(pieces...))
}

// joinPieces returns the vector of pieces that begin at these places. Those at one place are added in their order.
func joinPieces(pieces []*Node, places []int) *Node {
	sums := map[int]*Node{}
	for i, piece := range pieces {
		piece = Reshape(piece, -1)
		if sums[places[i]] != nil {
			piece = Add(sums[places[i]], piece)
		}
		sums[places[i]] = piece
	}
	var all []*Node
	for _, at := range slices.Sorted(maps.Keys(sums)) {
		all = append(all, sums[at])
	}
	return Concatenate(all, 0)
}

// CheckRounding returns an error if the device does not give the integers of q.
func (s *Session) CheckRounding(q allreduce.Quantizer) error {
	return try(func() error { return s.rounder().Check(q, s.task.bf16) })
}

// checkDevice returns an error if a task asks for what the backend or the model does not have.
func (m *Model) checkDevice(t task, o outline) error {
	switch obstacle := o.params.FlashObstacle(); {
	case t.flash && obstacle != "":
		return fmt.Errorf("flash_attention is true, but %s; set it to false", obstacle)
	case m.backendKind == "": // not chosen yet
	case t.bf16 && !backend.IsDevice(m.backendKind):
		return fmt.Errorf("bf16 is true, and the backend is %s; use %s or %s: bf16 is slower elsewhere",
			m.backendKind, backend.CUDA, backend.TPU)
	case t.flash && m.backendKind == backend.TPU:
		return fmt.Errorf("flash_attention is true, and the backend is %s; use %s, or set it to false", m.backendKind, backend.CUDA)
	}
	return nil
}

// checkPadding rejects padding before a row's last token, which flash attention would attend to.
func (t task) checkPadding(in shard.Batch) error {
	for i := 1; t.flash && i < len(in.Mask); i++ {
		if i%in.Len > 0 && in.Mask[i-1] == 0 && in.Mask[i] != 0 {
			return fmt.Errorf("row %d has padding before token %d; flash_attention needs it on the right", i/in.Len, i%in.Len)
		}
	}
	return nil
}
