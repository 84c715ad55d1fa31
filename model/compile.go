package model

import (
	"fmt"
	"sync"

	"github.com/gomlx/compute"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/model/backend"
	"carillon/nn"
)

// programSet holds the programs of runs with one programKey. Different sets are compiled at the same time.
type programSet struct {
	mu       sync.Mutex
	programs map[unitKey]*program
	blocks   map[blockProgram]int // the first block with each program
}

// blockProgram identifies a block's program within its stack.
type blockProgram struct {
	stack       int
	hasGradient bool
	id          uintptr
}

// program returns the program for a key, and compiles it on first use.
func (s *Session) program(key unitKey, v values[compute.Buffer]) (*program, error) {
	set := s.programSet(key.programKey)
	set.mu.Lock()
	defer set.mu.Unlock()
	return s.findProgram(set, key, v)
}

func (s *Session) programSet(key programKey) *programSet {
	s.caches.Lock()
	defer s.caches.Unlock()
	if s.programs[key] == nil {
		s.programs[key] = &programSet{programs: map[unitKey]*program{}, blocks: map[blockProgram]int{}}
	}
	return s.programs[key]
}

// findProgram is program while set.mu is held. Blocks with equal programs share their gradient
// program, too.
func (s *Session) findProgram(set *programSet, key unitKey, v values[compute.Buffer]) (p *program, err error) {
	if p, ok := set.programs[key]; ok {
		return p, nil
	}
	own := set.programs[unitKey{programKey: key.programKey, Unit: key.Unit}]
	if own != nil && own.like != key.Layer {
		first := key
		first.Layer = own.like
		if p, err = s.findProgram(set, first, v); err != nil {
			return nil, err
		}
		p = &program{executable: p.executable, packs: own.packs, packOutputs: p.packOutputs, frozen: own.frozen, like: own.like}
	} else if p, err = s.compile(key, v); err == nil {
		p.like = s.firstLike(set, key, p)
	} else {
		return nil, err
	}
	set.programs[key] = p
	return p, nil
}

// firstLike returns the first block of the stack whose program is equal to p, the program for key.
func (s *Session) firstLike(set *programSet, key unitKey, p *program) int {
	if s.model.engine == nil || key.gradient || key.Layer == nn.Between {
		return key.Layer
	}
	b := blockProgram{key.Stack, !before(key.Unit, s.lowest), s.model.engine.ProgramID(p.executable)}
	if b.id == 0 {
		return key.Layer
	}
	if _, ok := set.blocks[b]; !ok {
		set.blocks[b] = key.Layer
	}
	return set.blocks[b]
}

func (s *Session) compile(key unitKey, v values[compute.Buffer]) (*program, error) {
	g, p := NewGraph(s.model.compute, "unit"), &program{}
	err := try(func() error {
		shapes := values[shapeOf]{backend.ShapesOf(v.in), backend.ShapesOf(v.cache), backend.ShapesOf(v.kept), backend.ShapesOf(v.dy)}
		if err := g.Compile(s.build(g, key, shapes, p)...); err != nil {
			return err
		}
		p.executable = g.Executable()
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("compile for %v: %w", key.programKey, err)
	}
	return p, nil
}

// free frees the compiled programs.
func (set *programSet) free() {
	for key, p := range set.programs {
		if !key.gradient || p.like == key.Layer { // else another block's program has the same executable
			p.executable.Finalize()
		}
	}
}
