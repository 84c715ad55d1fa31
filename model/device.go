package model

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/model/devicequant"
	"carillon/model/devicestate"
	"carillon/nn"
)

// This file contains the parts of a session that apply only to a device with its own memory.

// prefetch tells the device that unit u runs after the next program, so that the device can load the unit's
// weights and saved activations in advance.
func (r *pass) prefetch(u nn.Unit, saved ...compute.Buffer) {
	s := r.session
	if s.model.device == nil || r.scope == eachProgramOnce {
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

// park marks buffers as the first to offload if device memory runs short, because they are not needed for a while.
func (r *pass) park(all ...compute.Buffer) {
	if d := r.session.model.device; d != nil {
		d.Park(all)
	}
}

// hostQuantizationLimit is the number of trainable parameters above which a device quantizes its gradients itself.
// Tests change it.
var hostQuantizationLimit = 1 << 25

// UseSmallBuckets makes all sessions treat a small model like a large one: each unit is a gradient bucket, and
// gradients are quantized on the device. It changes the results, so only tests may call it, and they must not
// run in parallel.
func UseSmallBuckets() (restore func()) {
	single := singleBucketLimit
	size := bucketSize
	restoreLimit := UseDeviceQuantization()

	singleBucketLimit = 0
	bucketSize = 1

	return func() {
		singleBucketLimit = single
		bucketSize = size
		restoreLimit()
	}
}

// UseDeviceQuantization is like UseSmallBuckets, but leaves the gradient in one bucket, as for 33 to 67 million trainable
// parameters.
func UseDeviceQuantization() (restore func()) {
	limit := hostQuantizationLimit
	hostQuantizationLimit = 0
	return func() { hostQuantizationLimit = limit }
}

// QuantizesOnDevice reports whether gradients are quantized on the device (Backward.Keep and devicequant.Quantize)
// or on the host (Backward.Next). This depends only on the model, the method and the kind of backend, so all nodes agree.
func (s *Session) QuantizesOnDevice() bool {
	return backend.IsDevice(s.model.backendKind) && s.trainables.size > hostQuantizationLimit
}

func (s *Session) quantizer() devicequant.Quantizer {
	return devicequant.Quantizer{Device: s.model.device, Programs: s.model.programs}
}

// Keep computes the gradient of the next bucket like Next, but leaves it on the device. With bf16 the gradient
// is rounded to bfloat16, after the gradients of tied parameters and of the loss terms have been added. The
// caller must close the result, or pass it to devicequant.Quantize.
func (b *Backward) Keep() (g *devicequant.Lane, loss float32, err error) {
	s := b.session
	bucket := s.trainables.buckets[b.buckets-1]

	var pieces []compute.Buffer
	var offsets []int // the offset of each piece in the bucket
	loss, err = b.nextOfAll(func(pack pack, piece packGradient) error {
		pieces = append(pieces, piece[0])
		offsets = append(offsets, pack.from-bucket.from)
		return nil
	})
	if err != nil {
		return nil, loss, errors.Join(err, backend.Free(pieces...))
	}

	name := fmt.Sprint("the gradient with pieces at ", offsets, ", in bfloat16: ", s.task.bf16)
	join := func(_ *Graph, in []*Node) *Node { return joinPieces(in, offsets) }
	err = try(func() (err error) {
		g, err = s.quantizer().Keep(name, pieces, bucket.to-bucket.from, s.task.bf16, join)
		return err
	})

	return g, loss, errors.Join(err, backend.Free(pieces...))
}

// joinPieces concatenates the pieces of a vector by offset. Pieces with the same offset are added in order.
func joinPieces(pieces []*Node, offsets []int) *Node {
	sums := map[int]*Node{}
	for i, piece := range pieces {
		piece = Reshape(piece, -1)
		if sum := sums[offsets[i]]; sum != nil {
			piece = Add(sum, piece)
		}
		sums[offsets[i]] = piece
	}

	var all []*Node
	for _, at := range slices.Sorted(maps.Keys(sums)) {
		all = append(all, sums[at])
	}
	return Concatenate(all, 0)
}

// CheckQuantizer returns an error if quantizing on the device gives different integers than q gives on the host.
func (s *Session) CheckQuantizer(q allreduce.Quantizer) error {
	return try(func() error { return s.quantizer().Check(q, s.task.bf16) })
}

// checkDevice returns an error if the task asks for bf16 or flash attention, and the backend or the model does
// not support it.
func (m *Model) checkDevice(t task, o outline) error {
	if obstacle := o.params.FlashObstacle(); t.flash && obstacle != "" {
		return fmt.Errorf("flash_attention is true, but %s; set it to false", obstacle)
	}
	if m.backendKind == "" {
		return nil // The backend has not been chosen yet.
	}

	switch {
	case t.flash && m.backendKind != backend.CUDA && m.backendKind != backend.FakeGPU:
		return fmt.Errorf("flash_attention is true, and the backend is %s; use %s, or set it to false", m.backendKind, backend.CUDA)
	case t.bf16 && !backend.IsDevice(m.backendKind):
		return fmt.Errorf("bf16 is true, and the backend is %s; use %s or %s: bf16 is slower elsewhere",
			m.backendKind, backend.CUDA, backend.TPU)
	}
	return nil
}

// WeightShapes returns, for each gradient bucket, the shapes of the device's buffers of trainable parameters, in their order.
func (s *Session) WeightShapes() (all [][]shapes.Shape) {
	t := s.trainables
	for bucket := range t.buckets {
		from, to := t.packsIn(bucket)

		var ofBucket []shapes.Shape
		for _, p := range t.packs[from:to] {
			ofBucket = append(ofBucket, t.formatOf(p).Shapes(p.shape.Dimensions)[0])
		}
		all = append(all, ofBucket)
	}
	return all
}

// packsIn returns the range of the packs in a gradient bucket.
func (t *trainables) packsIn(bucket int) (from, to int) {
	byOffset := func(p pack, offset int) int { return cmp.Compare(p.from, offset) }
	from, _ = slices.BinarySearchFunc(t.packs, t.buckets[bucket].from, byOffset)
	to, _ = slices.BinarySearchFunc(t.packs, t.buckets[bucket].to, byOffset)
	return from, to
}

// StateDevice returns the session's device, for an optimizer state that is kept there. Once that has set the weights, s.Memory()
// is out of date, until the caller writes to it and calls Upload.
func (s *Session) StateDevice() devicestate.Device {
	setWeights := func(bucket int, weights []compute.Buffer) error {
		s.mu.Lock()
		defer s.mu.Unlock()

		from, to := s.trainables.packsIn(bucket)
		current := s.trainables.weights[from:to]
		err := backend.Free(current...)
		copy(current, weights)
		return err
	}
	return devicestate.Device{Memory: s.model.device, Programs: s.model.programs, SetWeights: setWeights}
}
