package model

import (
	"fmt"
	"maps"
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/nn"
)

// pass runs the model's units one after the other, each as its own program. All blocks of equal shape therefore
// need only one compilation, and gradients exist for only one unit at a time.
//
// Each dropout operation in a pass has a sequence number, its "site", which selects its random numbers.
type pass struct {
	session *Session
	key     programKey
	trained *trainables             // the session's trainable parameters, or those of its reference model
	fixed   []compute.Buffer        // the inputs that all programs share
	input   arranged                // the batch; zero in a generation step
	tokens  []int32                 // the tokens of the batch, or of a generation step
	live    map[compute.Buffer]bool // the buffers that the pass owns, and frees when it is closed
	site    uint32                  // the next unused dropout site
	visited []visit                 // the units that have run forward, recorded for the backward pass
	cache   [][]compute.Buffer      // the KV cache of each block that has one
	chunk   int                     // which chunk of the tokens the last unit is computing the loss for
	scope   passScope               // whether to run all blocks, or to test each distinct program once
	yield   func() error            // called before each unit to let other work use the session; may be nil
}

// visit holds the forward-pass values that a unit's gradient needs.
type visit struct {
	unit     nn.Unit
	site     uint32           // the unit's first dropout site
	in, kept []compute.Buffer // the unit's inputs, and its saved activations
}

// saved returns the buffers that only this unit's backward pass needs: its input hidden states and its saved
// activations. The other inputs are shared by all blocks of the stack.
func (v visit) saved() []compute.Buffer { return slices.Concat(v.in[:min(1, len(v.in))], v.kept) }

func (s *Session) newPass(key programKey) *pass {
	return &pass{session: s, trained: s.trainables, key: key, live: map[compute.Buffer]bool{}}
}

// upload moves a tensor to the device, and appends it to the inputs that all programs share.
func (r *pass) upload(flat any, shape shapes.Shape) error {
	b, err := r.session.model.compute.BufferFromFlatData(0, flat, shape)
	if err != nil {
		return oneLine{error: err}
	}

	r.fixed = append(r.fixed, b)
	r.live[b] = true
	return nil
}

// close frees all buffers that the pass still owns.
func (r *pass) close() error {
	return backend.Free(slices.Collect(maps.Keys(r.live))...)
}

// take transfers the ownership of buffers to the caller, so that close does not free them.
func (r *pass) take(buffers []compute.Buffer) []compute.Buffer {
	for _, b := range buffers {
		delete(r.live, b)
	}
	return buffers
}

// outputs runs all units, and returns the last unit's outputs.
func (r *pass) outputs() ([]compute.Buffer, error) {
	x, err := r.forward()
	if err != nil {
		return nil, err
	}
	return r.last(x)
}

// last runs the last unit, and returns its outputs.
func (r *pass) last(x []compute.Buffer) ([]compute.Buffer, error) {
	key := unitKey{programKey: r.key, Unit: r.session.units.last(r.key.kind)}
	_, all, err := r.execute(key, r.site, values[compute.Buffer]{in: x})
	return all, err
}

// numbers runs all units, and downloads the first output of the last unit.
func (r *pass) numbers() ([]float32, error) {
	all, err := r.outputs()
	if err != nil {
		return nil, err
	}
	return backend.Download[float32](all[0])
}

// cursor is a position in a forward pass: the unit that runs next, and its inputs.
type cursor struct {
	unit nn.Unit
	x    []compute.Buffer
}

// begin returns a cursor at the first unit.
func (r *pass) begin() cursor {
	first, _ := r.session.units.stacksOf(r.key.kind)
	return cursor{unit: nn.Unit{Stack: first, Layer: nn.Between}}
}

// forward runs all units except the last, and returns the last unit's input.
func (r *pass) forward() ([]compute.Buffer, error) {
	at := r.begin()
	err := r.advance(&at, r.session.units.last(r.key.kind))
	return at.x, err
}

// advance runs the units from the cursor up to, but not including, stopAt.
func (r *pass) advance(at *cursor, stopAt nn.Unit) (err error) {
	done := backend.Computing()
	defer func() { done() }()

	for runsBefore(at.unit, stopAt) {
		if r.yield != nil {
			// The callback may block. While it runs, unlock the session, and let the matmul kernels count this thread as idle.
			done()
			r.session.unlocked(func() { err = r.yield() })
			done = backend.Computing()
			if err != nil {
				return err
			}
		}

		y, err := r.enter(at.unit, at.x)
		if err != nil {
			return err
		}

		next := r.session.units.after(at.unit)
		switch {
		case next.Layer == nn.Between:
			// The stack ends, and only the hidden states leave it.
			at.x = y[:1]
		case at.unit.Layer == nn.Between:
			// A stack begins. y holds the hidden states, followed by the inputs that all its blocks share.
			at.x = y
		default:
			// The next block gets new hidden states, and the same shared inputs.
			at.x = append(y, at.x[1:]...)
		}
		at.unit = next
	}
	return nil
}

// enter runs one unit forward, and saves its KV cache or the activations for its gradient.
func (r *pass) enter(u nn.Unit, in []compute.Buffer) ([]compute.Buffer, error) {
	v := values[compute.Buffer]{in: in}
	if r.scope == eachProgramOnce && u.Layer != nn.Between {
		p, err := r.session.programs.program(unitKey{programKey: r.key, Unit: u}, v)
		if err != nil {
			return nil, err
		}
		if p.firstBlock != u.Layer {
			// This pass tests each program only once, and an earlier block has run this one. Pass the input through.
			return slices.Clip(in[:1]), nil
		}
	}

	readsCache := r.key.kind == stepLogits && u.Layer != nn.Between
	if readsCache {
		v.cache = r.cache[u.Layer]
	}

	r.prefetch(r.session.units.after(u))
	p, all, err := r.execute(unitKey{programKey: r.key, Unit: u}, r.site, v)
	if err != nil {
		return nil, err
	}

	y := slices.Clip(all[:p.outputs])
	cached := all[p.outputs : p.outputs+p.cached]
	kept := all[p.outputs+p.cached:]

	switch {
	case readsCache:
		// A generation step outputs only the tensors that change. Keep the rest: the keys and values of cross-attention.
		r.cache[u.Layer] = append(slices.Clone(cached), v.cache[len(cached):]...)
	case len(cached) > 0:
		r.cache = append(r.cache, cached)
	}

	if r.key.kind == gradients {
		record := visit{unit: u, site: r.site, in: in, kept: kept}
		r.visited = append(r.visited, record)
		r.site += p.dropouts
		r.park(record.saved()...)
		return y, nil
	}

	// No backward pass follows, so the input hidden states can be freed. The first unit has none.
	if len(in) == 0 {
		return y, nil
	}
	return y, r.drop(in[0])
}

// drop frees buffers that are no longer needed.
func (r *pass) drop(all ...compute.Buffer) error {
	return backend.Free(r.take(all)...)
}

// execute runs a unit's forward program or gradient program. The caller must still free all buffers in v, even those
// whose memory the program has reused for an output (buffer donation).
func (r *pass) execute(key unitKey, site uint32, v values[compute.Buffer]) (*program, []compute.Buffer, error) {
	p, err := r.session.programs.program(key, v)
	if err != nil {
		return nil, nil, err
	}

	// Blocks share a program, and so do the chunks of the loss, so an input tells the program which block or chunk it
	// is running. Each chunk has its own range of dropout sites, so that the chunks get different random numbers.
	number, err := r.session.programs.number(max(0, key.Layer)+r.chunk, site+uint32(r.chunk)<<20)
	if err != nil {
		return nil, nil, err
	}

	inputs := slices.Concat(r.fixed, []compute.Buffer{number}, v.all())
	for _, i := range p.packs {
		inputs = append(inputs, r.trained.weights[i])
	}
	inputs = append(inputs, p.frozen...)

	if p.hostTable != nil {
		rows, err := r.hostRows(*p.hostTable)
		if err != nil {
			return nil, nil, err
		}
		defer rows.Finalize()
		inputs[slices.Index(inputs, nil)] = rows
	}

	// p.donated holds indices into v.all(), which comes after the shared inputs and the number.
	donate := make([]bool, len(inputs))
	for _, i := range p.donated {
		donate[len(r.fixed)+1+i] = true
	}

	outputs, err := p.executable.Execute(inputs, donate, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("run on %v: %w", key.programKey, oneLine{error: err})
	}

	for _, b := range outputs {
		r.live[b] = true
	}
	return p, outputs, nil
}

// zeros returns float32 buffers of zeros with the given shapes. They are filled on the device, without an upload.
func (r *pass) zeros(all []shapes.Shape) (zeros []compute.Buffer, err error) {
	if len(all) == 0 {
		return nil, nil
	}

	zeros, err = r.session.model.programs.Run(fmt.Sprint("zeros ", all), nil, func(g *Graph, _ []*Node) (nodes []*Node) {
		for _, shape := range all {
			nodes = append(nodes, Zeros(g, shapes.Make(dtypes.Float32, shape.Dimensions...)))
		}
		return nodes
	})
	if err != nil {
		return nil, oneLine{error: err}
	}

	for _, b := range zeros {
		r.live[b] = true
	}
	return zeros, nil
}
