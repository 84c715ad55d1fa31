package model

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gomlx/compute"

	"carillon/job"
	"carillon/nn"
)

// Backward is the backward pass of a batch. It returns the gradient of the flat vector one part
// (Session.Parts) at a time, the last part first. The trainable parameters cannot change until
// Close.
type Backward struct {
	*pass
	parts   int                      // parts remaining
	visits  int                      // units remaining
	loss    float32                  // known after the first Next
	dy      []compute.Buffer         // the output gradient of the next unit to process
	pending map[int][]compute.Buffer // partial gradients of packs shared with an earlier unit, by pack
}

// Start runs a batch. dropout is the random key of its dropout; the zero key turns dropout off.
func (s *Session) Start(in Input, dropout job.RandomKey) (*Backward, error) {
	return s.start(in, dropout, false)
}

// start is Start. With once, it runs only one of the blocks that have equal programs.
func (s *Session) start(in Input, dropout job.RandomKey, once bool) (*Backward, error) {
	if err := s.checkInput(in); err != nil {
		return nil, err
	}
	s.mu.RLock()
	r, err := s.startBatch(s.key(gradients, in), in, dropoutInput(dropout))
	if err != nil {
		s.mu.RUnlock()
		return nil, err
	}
	r.once = once
	b := &Backward{pass: r, parts: len(s.parts), pending: map[int][]compute.Buffer{}}
	if b.dy, err = r.forward(); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	b.visits = len(r.visited)
	return b, nil
}

// Next fills grad with the gradient of the next part, and returns the loss of the batch, summed over
// its labelled tokens (for a classifier, over its rows).
func (b *Backward) Next(grad []float32) (loss float32, err error) {
	b.parts--
	p := b.session.parts[b.parts]
	if len(grad) != p.to-p.from {
		return 0, fmt.Errorf("the gradient of parameters %d to %d does not fit a buffer of length %d", p.from, p.to, len(grad))
	}
	if b.parts == len(b.session.parts)-1 {
		err = b.last(b.dy, grad, p.from)
	}
	for err == nil && b.visits > 0 && !before(b.visited[b.visits-1].unit, p.unit) {
		b.visits--
		err = b.unit(b.visited[b.visits], grad, p.from)
	}
	return b.loss, err
}

// Close frees the memory of the pass.
func (b *Backward) Close() error {
	defer b.session.mu.RUnlock()
	return b.close()
}

// last runs the last unit forward and backward on x. If the unit runs several times, the program adds up the
// gradients.
func (b *Backward) last(x []compute.Buffer, grad []float32, begin int) error {
	u := b.session.lastUnit(b.key.kind)
	key := unitKey{programKey: b.key, Unit: u, gradient: true, wanted: b.session.wanted(u, len(x))}
	sums, err := b.zeros(b.session.sumShapes(key, shapesOf(x)))
	if err != nil {
		return err
	}
	var p *program
	err = b.eachPart(x, func() error {
		all, before := []compute.Buffer(nil), sums
		if p, all, err = b.execute(key, b.site, values[compute.Buffer]{in: x, dy: before}); err != nil {
			return err
		}
		loss, err := scalar(all[0])
		b.loss, sums = b.loss+loss, all[1:]
		return errors.Join(err, b.drop(append(before, all[0])...))
	})
	if err != nil {
		return err
	}
	b.dy = sums[:key.wanted]
	return b.fetch(u, p, sums[key.wanted:], grad, begin)
}

// unit computes a unit's input gradient from its output gradient. An input that the blocks of
// a stack share has one gradient, which accumulates over the blocks.
func (b *Backward) unit(v visit, grad []float32, begin int) error {
	key := unitKey{programKey: b.key, Unit: v.unit, gradient: true, wanted: b.session.wanted(v.unit, len(v.in))}
	missing, err := b.zeros(shapesOf(v.in[min(len(b.dy), key.wanted):key.wanted])) // the last block of a stack is the first to add its part
	if err != nil {
		return err
	}
	dy := slices.Concat(b.dy, missing)
	p, all, err := b.execute(key, v.site, values[compute.Buffer]{in: v.in, kept: v.kept, dy: dy})
	if err != nil {
		return err
	}
	b.dy = all[:key.wanted]
	return errors.Join(b.drop(append(dy, v.kept...)...), b.fetch(v.unit, p, all[key.wanted:], grad, begin))
}

// wanted returns how many of a unit's n inputs need a gradient. A block always returns
// the gradient of x, so that all blocks of a stack have the same program.
func (s *Session) wanted(u nn.Unit, n int) int {
	switch start := (nn.Unit{Stack: u.Stack, Layer: nn.Between}); {
	case u.Layer == nn.Between && !before(s.lowest, u):
		return 0
	case u.Layer != nn.Between && before(start, s.lowest):
		return 1
	}
	return n
}

// fetch copies the gradients of the packs that a unit reads into grad, which begins at index begin of
// the flat vector. A shared pack's gradient is copied after its last use in the backward pass.
func (b *Backward) fetch(u nn.Unit, p *program, gradients []compute.Buffer, grad []float32, begin int) (err error) {
	shared := b.session.model.compute.HasSharedBuffers()
	for k, i := range p.packs {
		pack := b.session.packs[i]
		b.pending[i] = append(b.pending[i], gradients[k])
		if !pack.last(u) {
			continue
		}
		for n, part := range b.pending[i] {
			err = errors.Join(err, fetch(pack.of(grad, begin), part, shared, n > 0), b.drop(part))
		}
		delete(b.pending, i)
	}
	return err
}

// before reports whether unit a runs before unit b.
func before(a, b nn.Unit) bool { return compareUnits(a, b) < 0 }
