package model

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"unsafe"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes/bfloat16"

	"carillon/backend"
	"carillon/internal/parallel"
	"carillon/job/rng"
	"carillon/methods"
	"carillon/model/precision"
	"carillon/nn"
)

// trainables are the trainable parameters of a session. The host stores them one after the other in a flat vector.
// The device stores them in packs: buffers that each hold one large tensor, or many small ones.
type trainables struct {
	model *Model
	task  task
	seed  uint64

	params    []Param
	decls     []nn.Decl   // the declaration of each of params
	tokenRows []tokenRows // the rows of new tokens in each of params
	size      int
	packs     []pack
	buckets   []bucket

	// Session.mu guards the fields below and their memory.
	weights []compute.Buffer // one device buffer per pack
	flat    []float32        // the flat vector, in host memory
	half    *bf16Weights     // a bfloat16 copy of flat; like flat, it is shared by the sessions of all devices
	pin     *runtime.Pinner  // pins t.flat if the buffers point directly into it; nil if they are copies
}

// layOut arranges the trainable parameters that o declares into packs and gradient buckets. It does not allocate
// their values.
func layOut(m *Model, method nn.Method, task task, o outline) *trainables {
	t := &trainables{model: m, task: task, half: &bf16Weights{}}
	t.decls = slices.DeleteFunc(slices.Clone(o.decls), func(d nn.Decl) bool { return d.Key == "" })
	t.packs = packsOf(t.decls, o.params.Users) // This also sorts t.decls into the order of the flat vector.

	for _, d := range t.decls {
		t.params = append(t.params, Param{Name: d.Key, Shape: d.Shape, Offset: t.size, Decay: d.Decay})
		t.size += d.Size()
	}

	if withRates, ok := method.(nn.Rates); ok {
		for i, rate := range withRates.Rates(t.decls) {
			t.params[i].Rate = rate
		}
	}
	for i, d := range t.decls {
		if task.headRate > 0 && methods.InOutputLayer(d.Name) {
			t.params[i].Rate = task.headRate
		}

		t.tokenRows = append(t.tokenRows, tokenRowsOf(d, task.newTokens, m.arch.Describe(), method))
		if task.tokenRate > 0 {
			t.params[i].NewTokens = t.tokenRows[i].spans(d, t.params[i].Offset)
			t.params[i].TokenRate = task.tokenRate
		}
	}

	size := bucketSize
	if t.size <= singleBucketLimit {
		size = t.size
	}
	t.buckets = bucketsOf(t.packs, size)
	t.weights = make([]compute.Buffer, len(t.packs))
	return t
}

// close frees the memory on the device.
func (t *trainables) close() error {
	err := backend.Free(t.weights...)
	clear(t.weights)

	if t.pin != nil {
		t.pin.Unpin()
		pins.Delete(t.pin)
	}
	return err
}

// Initial returns the trainable parameters before the first step. Parameters of the base model have their
// pretrained values, except in the rows of new tokens. Parameters of the method or of a new head have initial values that depend only
// on the seed and their name. A new session starts with these values.
func (s *Session) Initial() []float32 {
	flat := make([]float32, s.trainables.size)
	if err := s.trainables.readInitial(flat); err != nil {
		// This is not expected to fail, because sessionFor has already read the same values.
		panic(fmt.Sprintf("cannot read the initial trainable parameters again: %v", err))
	}
	return flat
}

// Reset sets the trainable parameters to their initial values (see Initial).
func (s *Session) Reset() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	err := s.trainables.readInitial(s.trainables.flat)
	return errors.Join(err, s.trainables.renew())
}

// readInitial fills flat with the Initial values.
func (t *trainables) readInitial(flat []float32) error {
	if t.model.options.NoValues {
		return nil
	}

	parallel.Chunks(len(flat), 1<<18, func(from, to int) { clear(flat[from:to]) })
	return t.model.read(t.decls, func(r reader) error {
		for i, d := range t.decls {
			dst := flat[t.params[i].Offset:][:d.Size()]
			if err := t.readInitialTensor(r, d, dst); err != nil {
				return err
			}
			if err := t.tokenRows[i].startFromPieces(baseValues{model: t.model}, d, dst); err != nil {
				return fmt.Errorf("initial values of %s: %w", d.Key, err)
			}
		}
		return nil
	})
}

// readInitialTensor writes the Initial values of one parameter to dst, which must hold zeros.
func (t *trainables) readInitialTensor(r reader, d nn.Decl, dst []float32) error {
	key := rng.NewKey(t.seed, rng.ForInit, rng.HashName(d.Key))
	pretrainedPart := t.pretrainedPart(d, dst)
	isNew := pretrainedPart == nil

	switch {
	case d.InitFromBase != nil:
		if err := d.InitFromBase(baseValues{model: t.model}, key, dst); err != nil {
			return fmt.Errorf("initial values of %s: %w", d.Key, err)
		}
	case t.task.fromBaseClassifier(d.Name) != nil:
		copy(dst, t.task.fromBaseClassifier(d.Name))
		methods.UnfoldScale(d.Name, dst, t.task.scale)
	case isNew && methods.IsOutputBias(d.Name):
		copy(dst, t.task.bias)
	case isNew:
		d.Init(key, dst)
	default:
		if err := r.value(d, pretrainedPart); err != nil {
			return err
		}

		// A saved regression head predicts on the targets' original scale, but training uses standardized targets.
		// Rescale such a head accordingly. Other parameters are left as they are.
		methods.UnfoldScale(d.Name, dst, t.task.scale)
	}
	return nil
}

// Upload sets the trainable parameters to flat, which must have Size elements. Passing s.Memory() avoids a copy.
// After an error the parameters are undefined.
func (s *Session) Upload(flat []float32) error {
	if len(flat) != s.trainables.size {
		return fmt.Errorf("upload %d trainables, expected %d", len(flat), s.trainables.size)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if &flat[0] != &s.trainables.flat[0] {
		parallelCopy(s.trainables.flat, flat)
	}
	return s.trainables.renew()
}

// Unload frees the device's copy of the trainable parameters, so that the caller can update s.Memory() while the next
// forward pass is already running. Each parameter is uploaded again when a pass first needs or prefetches it. By then
// the caller must have written its new values, and converted them to bfloat16 if necessary (see Converter).
func (s *Session) Unload() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.trainables.replaceBuffers()
}

// Converter returns a function that converts s.Memory()[from:to] into the host's bfloat16 copy of the parameters. The
// function may be called concurrently for different ranges. Converter returns nil if no parameter uses bfloat16.
func (s *Session) Converter() func(from, to int) {
	t := s.trainables
	if !slices.ContainsFunc(t.packs, func(p pack) bool { return t.formatOf(p) == precision.BFloat16 }) {
		return nil
	}

	half := t.half.memory(t.size)
	return func(from, to int) { precision.ToBFloat16(half[from:to], t.flat[from:to]) }
}

// renew updates the device buffers after t.flat has changed. Buffers that point directly into t.flat need no update.
func (t *trainables) renew() error {
	if t.pin != nil {
		return nil
	}

	t.half.invalidate()
	return t.replaceBuffers()
}

func (t *trainables) replaceBuffers() error {
	err := backend.Free(t.weights...)
	clear(t.weights)
	if err != nil {
		return fmt.Errorf("upload trainables: %w", oneLine{error: err})
	}

	for i, p := range t.packs {
		t.weights[i], err = t.packBuffer(p)
		if err != nil {
			return fmt.Errorf("upload trainables: %w", oneLine{error: err})
		}
	}
	return nil
}

// packBuffer returns a buffer with a pack's values. On a GPU or TPU, the upload is deferred until a program needs them.
func (t *trainables) packBuffer(p pack) (compute.Buffer, error) {
	m := t.model
	f := t.formatOf(p)
	values := func() any {
		switch {
		case m.options.NoValues:
			return nil
		case f == precision.BFloat16:
			return t.half.values(p, t.flat)
		}
		return p.slice(t.flat, 0)
	}

	shape := f.Shapes(p.shape.Dimensions)[0]
	if m.device != nil {
		return m.device.Weights(shape, values), nil
	}
	return m.compute.BufferFromFlatData(0, values(), shape)
}

// formatOf returns how a pack is stored on the device: with bf16, a large matrix is bfloat16.
func (t *trainables) formatOf(p pack) precision.Format {
	if t.task.bf16 && p.shape.Rank() >= 2 && t.decls[p.tensors[0].decl].Matrix {
		return precision.BFloat16
	}
	return precision.Float32
}

// pins holds the pinners of all open sessions. XLA has the address of the pinned memory, so that memory must stay
// alive even if the session becomes unreachable.
var pins sync.Map // *runtime.Pinner -> true

// canView reports whether the backend can compute directly with the host memory of the trainable parameters.
func (t *trainables) canView() bool {
	if t.model.engine == nil || !t.model.engine.CanView() || t.task.bf16 {
		return false
	}

	isMisaligned := func(p pack) bool { return 4*p.from%backend.ViewAlignment != 0 }
	return !slices.ContainsFunc(t.packs, isMisaligned)
}

// allocate allocates the host memory of the trainable parameters. If possible, the buffers become views of it.
func (t *trainables) allocate() error {
	if t.model.options.NoValues {
		return nil
	}
	if !t.canView() {
		t.flat = make([]float32, t.size)
		return nil
	}

	t.flat = alignedVector(t.size)
	t.pin = &runtime.Pinner{}
	t.pin.Pin(unsafe.SliceData(t.flat))
	pins.Store(t.pin, true)

	for i, p := range t.packs {
		var err error
		if t.weights[i], err = t.model.engine.View(p.slice(t.flat, 0), p.shape); err != nil {
			return fmt.Errorf("share the memory of trainables: %w", oneLine{error: err})
		}
	}
	return nil
}

// alignedVector allocates a vector that is aligned to backend.ViewAlignment.
func alignedVector(size int) []float32 {
	memory := make([]float32, size+backend.ViewAlignment/4)
	for uintptr(unsafe.Pointer(unsafe.SliceData(memory)))%backend.ViewAlignment != 0 {
		memory = memory[1:]
	}
	return memory[:size:size]
}

// Memory returns the host memory of the trainable parameters. A caller that changes it must call Upload
// afterwards, and must not run a program in between, unless it follows the protocol of Unload.
func (s *Session) Memory() []float32 { return s.trainables.flat }

// ReadBack downloads a trainable tensor from the device, so that it can be compared with the host's copy.
//
// A tensor that the device stores as bfloat16 would differ from the host's float32 through rounding alone. So wherever
// the device has the correctly rounded value, ReadBack returns the host's value, and only real corruption shows.
func (s *Session) ReadBack(name string) ([]float32, error) {
	i := slices.IndexFunc(s.trainables.params, func(p Param) bool { return p.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("read back %q: no trainable tensor has this name", name)
	}

	s.mu.RLock()
	defer s.mu.RUnlock()

	at := s.trainables.params[i].Offset
	k := slices.IndexFunc(s.trainables.packs, func(p pack) bool { return at < p.from+p.size() })
	all, err := s.trainables.readPack(k)
	if err != nil {
		return nil, fmt.Errorf("read back %s: %w", name, oneLine{error: err})
	}

	offset := at - s.trainables.packs[k].from
	return all[offset:][:s.trainables.decls[i].Size()], nil
}

func (t *trainables) readPack(k int) ([]float32, error) {
	if d := t.model.device; d != nil {
		if err := d.Load(t.weights[k]); err != nil {
			return nil, err
		}
	}

	if t.formatOf(t.packs[k]) == precision.Float32 {
		return backend.Download[float32](t.weights[k])
	}

	all := slices.Clone(t.packs[k].slice(t.flat, 0))
	half := make([]bfloat16.BFloat16, len(all))
	err := t.weights[k].ToFlatData(half)
	for i, x := range half {
		if x != bfloat16.FromFloat32(all[i]) {
			all[i] = x.Float32()
		}
	}
	return all, err
}

// packsOf returns the indices of the packs that a unit reads.
func (t *trainables) packsOf(u nn.Unit) (all []int) {
	for i, pack := range t.packs {
		if slices.Contains(pack.users, u) {
			all = append(all, i)
		}
	}
	return all
}

// pretrainedPart returns the part of dst that is initialized with the base model's values. That is all of dst for a
// pretrained parameter, and nil for a new one. If a head grows from one output to two (widenedHead), it is the last row.
func (t *trainables) pretrainedPart(d nn.Decl, dst []float32) []float32 {
	i := slices.IndexFunc(t.model.params, func(own nn.Decl) bool { return own.Name == d.Name })
	isNewHead := t.task.baseHead == replacedHead && methods.InHead(d.Name)
	if d.Added || i < 0 || isNewHead {
		return nil
	}
	return dst[len(dst)-t.model.params[i].Size():]
}
