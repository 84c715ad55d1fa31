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

	"carillon/internal/parallel"
	"carillon/job"
	"carillon/methods"
	"carillon/model/backend"
	"carillon/model/precision"
)

// Initial returns the trainable parameters before the first step. The base model's
// parameters have its values. New ones (of the method, or of a new head) have initial
// values that depend only on seed and name. A new session has uploaded them.
func (s *Session) Initial() []float32 {
	flat := make([]float32, s.size)
	if err := s.readInitial(flat); err != nil {
		// sessionFor has read the same values.
		panic(fmt.Sprintf("cannot read the initial trainable parameters again: %v", err))
	}
	return flat
}

// Reset uploads the Initial values.
func (s *Session) Reset() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(s.readInitial(s.flat), s.renew())
}

// readInitial fills flat with the Initial values.
func (s *Session) readInitial(flat []float32) error {
	if s.model.options.NoValues {
		return nil
	}
	parallel.Chunks(len(flat), 1<<18, func(from, to int) { clear(flat[from:to]) })
	return s.model.read(s.decls, func(r reader) error {
		for i, d := range s.decls {
			dst := flat[s.params[i].Offset:][:d.Size()]
			key := job.NewRandomKey(s.seed, job.ForInit, job.HashName(d.Key))
			switch kept := s.fromBase(d, dst); {
			case d.InitFromBase != nil:
				if err := d.InitFromBase(baseValues{s.model}, key, dst); err != nil {
					return fmt.Errorf("initial values of %s: %w", d.Key, err)
				}
			case kept == nil:
				d.Init(key, dst)
			default:
				if err := r.value(d, kept); err != nil {
					return err
				}
				methods.UnfoldScale(d.Name, dst, s.task.scale) // the base model's head predicts in the targets' unit
			}
		}
		return nil
	})
}

// Upload sets the trainable parameters to flat (Size numbers), which may be Memory. It keeps no other.
// After an error they are undefined.
func (s *Session) Upload(flat []float32) error {
	if len(flat) != s.size {
		return fmt.Errorf("upload %d trainables, expected %d", len(flat), s.size)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if &flat[0] != &s.flat[0] {
		parallelCopy(s.flat, flat)
	}
	return s.renew()
}

// renew replaces the buffers of the trainable parameters after Memory has changed, unless they are views of it.
func (s *Session) renew() error {
	if s.pin != nil {
		return nil
	}
	err := backend.Free(s.weights...)
	clear(s.weights)
	for i := 0; err == nil && i < len(s.packs); i++ {
		s.weights[i], err = s.packBuffer(s.packs[i])
	}
	if err != nil {
		return fmt.Errorf("upload trainables: %w", oneLine{err})
	}
	return nil
}

// packBuffer returns a buffer with a pack's values. A device fetches them when a program needs them.
func (s *Session) packBuffer(p pack) (compute.Buffer, error) {
	m, f := s.model, s.formatOf(p)
	values := func() any { return f.Encode(p.of(s.flat, 0))[0] }
	if m.options.NoValues {
		values = func() any { return nil }
	}
	shape := f.Shapes(p.shape.Dimensions)[0]
	if m.device != nil {
		return m.device.Weights(shape, values), nil
	}
	return m.compute.BufferFromFlatData(0, values(), shape)
}

// formatOf returns how a pack is stored on the device: with bf16, a large matrix is bfloat16.
func (s *Session) formatOf(p pack) precision.Format {
	if s.task.bf16 && p.shape.Rank() == 2 && s.decls[p.tensors[0].decl].Matrix {
		return precision.BFloat16
	}
	return precision.Float32
}

// pins holds the pinners of all open sessions. XLA has the address of their memory, so it must
// stay even if nobody else uses the session.
var pins sync.Map // *runtime.Pinner -> true

// allocate makes the Memory of the trainable parameters, and lets the engine compute with it, if it can.
func (s *Session) allocate() error {
	if e := s.model.engine; e == nil || !e.CanView() || slices.ContainsFunc(s.packs, func(p pack) bool { return 4*p.from%backend.ViewAlignment != 0 }) || s.task.bf16 {
		s.flat = make([]float32, s.size)
		return nil
	}
	const spare = backend.ViewAlignment / 4
	memory := make([]float32, s.size+spare)
	s.pin = &runtime.Pinner{}
	s.pin.Pin(unsafe.SliceData(memory))
	pins.Store(s.pin, true)
	for uintptr(unsafe.Pointer(unsafe.SliceData(memory)))%backend.ViewAlignment != 0 {
		memory = memory[1:]
	}
	s.flat = memory[:s.size:s.size]
	for i, p := range s.packs {
		var err error
		if s.weights[i], err = s.model.engine.View(p.of(s.flat, 0), p.shape); err != nil {
			return fmt.Errorf("share the memory of trainables: %w", oneLine{err})
		}
	}
	return nil
}

// Memory returns the host's memory of the trainable parameters. Whoever changes it calls Upload afterwards, and runs
// no program meanwhile.
func (s *Session) Memory() []float32 { return s.flat }

// ReadBack returns a trainable tensor from the device. If the device has it in bfloat16, each number that is rightly
// rounded is replaced by the host's.
func (s *Session) ReadBack(name string) ([]float32, error) {
	i := slices.IndexFunc(s.params, func(p Param) bool { return p.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("read back %q: no trainable tensor has this name", name)
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	at := s.params[i].Offset
	k := slices.IndexFunc(s.packs, func(p pack) bool { return at < p.from+p.size() })
	all, err := s.readPack(k)
	if err != nil {
		return nil, fmt.Errorf("read back %s: %w", name, oneLine{err})
	}
	return all[at-s.packs[k].from:][:s.decls[i].Size()], nil
}

func (s *Session) readPack(k int) ([]float32, error) {
	if d := s.model.device; d != nil {
		if err := d.Load(s.weights[k]); err != nil {
			return nil, err
		}
	}
	if s.formatOf(s.packs[k]) == precision.Float32 {
		return floats(s.weights[k])
	}
	all := slices.Clone(s.packs[k].of(s.flat, 0))
	half := make([]bfloat16.BFloat16, len(all))
	err := s.weights[k].ToFlatData(half)
	for i, x := range half {
		if x != bfloat16.FromFloat32(all[i]) {
			all[i] = x.Float32()
		}
	}
	return all, err
}
