package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/gomlx/compute"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/model/backend"
	"carillon/nn"
)

// programCache compiles the programs of a session when they are first needed, and keeps up to maxProgramSets.
type programCache struct {
	session *Session
	mu      sync.Mutex // guards the fields below
	uses    uint64     // of all sets
	sets    map[programKey]*programSet
	numbers map[[2]uint32]compute.Buffer // see number
}

func newProgramCache(s *Session) *programCache {
	return &programCache{session: s, sets: map[programKey]*programSet{}, numbers: map[[2]uint32]compute.Buffer{}}
}

// programSet holds the programs of runs with one programKey. Different sets are compiled at the same time.
type programSet struct {
	mu       sync.Mutex
	programs map[unitKey]*program
	blocks   map[blockProgram]int // the first block with each program
	lastUse  uint64               // programCache.uses at that time; guarded by programCache.mu
}

// blockProgram identifies a block's program within its stack.
type blockProgram struct {
	stack       int
	hasGradient bool
	id          uintptr
}

// program returns the program for a key, and compiles it on first use.
func (c *programCache) program(key unitKey, v values[compute.Buffer]) (*program, error) {
	set := c.programSet(key.programKey)
	set.mu.Lock()
	defer set.mu.Unlock()
	return c.findProgram(set, key, v)
}

func (c *programCache) programSet(key programKey) *programSet {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sets[key] == nil {
		c.sets[key] = &programSet{programs: map[unitKey]*program{}, blocks: map[blockProgram]int{}}
	}
	c.uses++
	c.sets[key].lastUse = c.uses
	return c.sets[key]
}

// maxProgramSets is more than a job or a conversation needs. Only a server that gets batches of all shapes reaches it.
const maxProgramSets = 64

// limitPrograms frees the least recently used programs beyond maxProgramSets, unless a program is running.
func (s *Session) limitPrograms() {
	c := s.programs
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.sets) <= maxProgramSets || !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()
	keys := slices.SortedFunc(maps.Keys(c.sets), func(a, b programKey) int { return cmp.Compare(c.sets[b].lastUse, c.sets[a].lastUse) })
	for _, key := range keys[maxProgramSets:] {
		c.sets[key].free()
		delete(c.sets, key)
	}
}

// findProgram is program while set.mu is held. Blocks with equal programs share their gradient
// program, too.
func (c *programCache) findProgram(set *programSet, key unitKey, v values[compute.Buffer]) (p *program, err error) {
	if p, ok := set.programs[key]; ok {
		return p, nil
	}
	own := set.programs[unitKey{programKey: key.programKey, Unit: key.Unit}]
	if own != nil && own.like != key.Layer {
		first := key
		first.Layer = own.like
		if p, err = c.findProgram(set, first, v); err != nil {
			return nil, err
		}
		p = &program{
			executable: p.executable, packs: own.packs, packOutputs: p.packOutputs, donated: p.donated, frozen: own.frozen, like: own.like,
		}
	} else if p, err = c.compile(key, v); err == nil {
		p.like = c.firstLike(set, key, p)
	} else {
		return nil, err
	}
	set.programs[key] = p
	return p, nil
}

// firstLike returns the first block of the stack whose program is equal to p, the program for key.
func (c *programCache) firstLike(set *programSet, key unitKey, p *program) int {
	if c.session.model.engine == nil || key.gradient || key.Layer == nn.Between {
		return key.Layer
	}
	b := blockProgram{stack: key.Stack, hasGradient: !before(key.Unit, c.session.units.lowest), id: c.session.model.engine.ProgramID(p.executable)}
	if b.id == 0 {
		return key.Layer
	}
	if _, ok := set.blocks[b]; !ok {
		set.blocks[b] = key.Layer
	}
	return set.blocks[b]
}

func (c *programCache) compile(key unitKey, v values[compute.Buffer]) (*program, error) {
	g := NewGraph(c.session.model.compute, "unit")
	p := &program{}
	err := try(func() error {
		shapes := values[shapeOf]{
			in:    backend.ShapesOf(v.in),
			cache: backend.ShapesOf(v.cache),
			kept:  backend.ShapesOf(v.kept),
			dy:    backend.ShapesOf(v.dy),
		}
		if err := g.Compile(c.session.build(g, key, shapes, p)...); err != nil {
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

// number returns a unit's input of that name: a block's number in its stack, or the part of the loss,
// and the first dropout site. It stays on the device.
func (c *programCache) number(layer int, site uint32) (compute.Buffer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := [2]uint32{uint32(layer), site}
	if b, ok := c.numbers[key]; ok {
		return b, nil
	}
	b, err := c.session.model.compute.BufferFromFlatData(0, key[:], numberShape)
	if err != nil {
		return nil, oneLine{error: err}
	}
	c.numbers[key] = b
	return b, nil
}

// close frees all programs and numbers.
func (c *programCache) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, set := range c.sets {
		set.free()
	}
	err := backend.Free(slices.Collect(maps.Values(c.numbers))...)
	clear(c.sets)
	clear(c.numbers)
	return err
}
