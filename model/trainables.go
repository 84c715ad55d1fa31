package model

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"unsafe"

	"carillon/internal/parallel"
	"carillon/job"
	"carillon/methods"
	"carillon/model/backend"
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
	if s.flat != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.readInitial(s.flat)
	}
	flat := make([]float32, s.size)
	return errors.Join(s.readInitial(flat), s.Upload(flat))
}

// readInitial fills flat with the Initial values.
func (s *Session) readInitial(flat []float32) error {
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

// Upload sets the trainable parameters to flat (Size numbers), which it does not keep.
// After an error they are undefined.
func (s *Session) Upload(flat []float32) error {
	if len(flat) != s.size {
		return fmt.Errorf("upload %d trainables, want %d", len(flat), s.size)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.flat != nil {
		if &flat[0] != &s.flat[0] {
			parallelCopy(s.flat, flat)
		}
		return nil
	}
	for i, p := range s.packs {
		b, err := s.model.compute.BufferFromFlatData(0, p.of(flat, 0), p.shape)
		if err != nil {
			return fmt.Errorf("upload trainables: %w", oneLine{err})
		}
		if old := s.weights[i]; old != nil {
			if err := old.Finalize(); err != nil {
				return fmt.Errorf("free old trainables: %w", oneLine{err})
			}
		}
		s.weights[i] = b
	}
	return nil
}

// pins holds the pinners of all open sessions. XLA has the address of their memory, so it must
// stay even if nobody else uses the session.
var pins sync.Map // *runtime.Pinner -> true

// shareMemory makes the device compute with the host's memory of the trainable parameters, if it can.
func (s *Session) shareMemory() error {
	if e := s.model.engine; e == nil || !e.CanView() || slices.ContainsFunc(s.packs, func(p pack) bool { return 4*p.from%backend.ViewAlignment != 0 }) {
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

// Memory returns the memory of the trainable parameters, if the device computes with the host's:
// what is written there counts without Upload. It must not change while a program runs. With other
// devices Memory returns nil.
func (s *Session) Memory() []float32 { return s.flat }

// ReadBack returns a trainable tensor from the device.
func (s *Session) ReadBack(name string) ([]float32, error) {
	i := slices.IndexFunc(s.params, func(p Param) bool { return p.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("read back %q: no trainable tensor has this name", name)
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	for k, p := range s.packs {
		for _, x := range p.tensors {
			if x.decl != i {
				continue
			}
			all := make([]float32, p.shape.Size())
			if err := s.weights[k].ToFlatData(all); err != nil {
				return nil, fmt.Errorf("read back %s: %w", name, oneLine{err})
			}
			return all[x.offset : x.offset+x.size], nil
		}
	}
	panic(fmt.Sprintf("trainable %s is in no pack", name))
}
