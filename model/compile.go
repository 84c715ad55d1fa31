package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/internal/rawgraph"
	"carillon/nn"
)

// programCache compiles the programs of a session on first use. It groups them into sets, one for each kind of pass and
// batch shape, and keeps the maxProgramSets sets that were used most recently.
type programCache struct {
	session *Session
	mu      sync.Mutex // guards the fields below
	uses    uint64     // the number of lookups so far, which orders the sets by last use
	sets    map[programKey]*programSet
	numbers map[[2]uint32]compute.Buffer // the device buffers for the programs' "number" input, by their contents
}

func newProgramCache(s *Session) *programCache {
	return &programCache{session: s, sets: map[programKey]*programSet{}, numbers: map[[2]uint32]compute.Buffer{}}
}

// programSet holds the programs of all units for one kind of pass and batch shape. Different sets can compile concurrently.
type programSet struct {
	mu       sync.Mutex
	programs map[unitKey]*program
	blocks   map[blockProgram]int // for each distinct program, the index of the first block that uses it
	lastUse  uint64               // the value of programCache.uses at the last lookup; guarded by programCache.mu
}

// blockProgram identifies the compiled program of a transformer block within its stack, which is the model's encoder
// or decoder. Blocks with the same blockProgram can share their gradient program.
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

// maxProgramSets limits the size of a programCache. A job or a conversation needs fewer sets. Only a server
// that receives batches of many shapes reaches the limit.
const maxProgramSets = 64

// limitPrograms evicts the least recently used program sets until maxProgramSets remain. It does nothing while the
// session is in use, because the programs may be running.
func (s *Session) limitPrograms() {
	c := s.programs
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(c.sets) <= maxProgramSets {
		return
	}

	// A running pass holds s.mu for reading, so the write lock is available only if no program is running.
	if !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()

	newestFirst := func(a, b programKey) int { return cmp.Compare(c.sets[b].lastUse, c.sets[a].lastUse) }
	keys := slices.SortedFunc(maps.Keys(c.sets), newestFirst)
	for _, key := range keys[maxProgramSets:] {
		c.sets[key].free()
		delete(c.sets, key)
	}
}

// findProgram looks up or compiles the program for a key. The caller must hold set.mu.
func (c *programCache) findProgram(set *programSet, key unitKey, v values[compute.Buffer]) (*program, error) {
	if p, ok := set.programs[key]; ok {
		return p, nil
	}

	// A block that has the same forward program as an earlier block also shares that block's gradient program.
	forward := set.programs[unitKey{programKey: key.programKey, Unit: key.Unit}]
	repeatsEarlierBlock := forward != nil && forward.firstBlock != key.Layer
	if repeatsEarlierBlock {
		earlierKey := key
		earlierKey.Layer = forward.firstBlock
		shared, err := c.findProgram(set, earlierKey, v)
		if err != nil {
			return nil, err
		}

		set.programs[key] = &program{
			executable:  shared.executable,
			packs:       forward.packs,
			packOutputs: shared.packOutputs,
			donated:     shared.donated,
			frozen:      forward.frozen,
			firstBlock:  forward.firstBlock,
		}
		return set.programs[key], nil
	}

	p, err := c.compile(key, v)
	if err != nil {
		return nil, err
	}

	p.firstBlock = c.firstBlockWith(set, key, p)
	set.programs[key] = p
	return p, nil
}

// firstBlockWith returns the index of the first block in key's stack whose forward program is identical to p. If no
// such block is known, it registers and returns key.Layer.
func (c *programCache) firstBlockWith(set *programSet, key unitKey, p *program) int {
	if c.session.model.engine == nil || key.gradient || key.Layer == nn.Between {
		return key.Layer
	}

	b := blockProgram{
		stack:       key.Stack,
		hasGradient: !runsBefore(key.Unit, c.session.units.lowest),
		id:          c.session.model.engine.ProgramID(p.executable),
	}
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
		inputShapes := values[shapes.Shape]{
			in:    backend.ShapesOf(v.in),
			cache: backend.ShapesOf(v.cache),
			kept:  backend.ShapesOf(v.kept),
			dy:    backend.ShapesOf(v.dy),
		}
		if err := g.Compile(c.session.build(g, key, inputShapes, p)...); err != nil {
			return err
		}
		p.executable = rawgraph.Of(g).Executable()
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
		// A gradient program may share the executable of an earlier block. Free each executable only once.
		ownsExecutable := !key.gradient || p.firstBlock == key.Layer
		if ownsExecutable {
			p.executable.Finalize()
		}
	}
}

// number returns the cached device buffer for a program's "number" input, which holds two integers. They are inputs
// instead of constants, so that all blocks can share one program:
//   - layer is the index of the block. For a loss that is computed in chunks of tokens, it is the index of the chunk.
//   - site is the sequence number of the unit's first dropout operation in the pass. It selects the random numbers.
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

// close frees all programs and cached buffers.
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
