package model

import (
	"errors"
	"slices"

	"github.com/gomlx/compute"

	"carillon/internal/model/offload"
	"carillon/job/rng"
	"carillon/model/backend"
	"carillon/nn"
	"carillon/shard"
)

// Backward is the backward pass of a batch. It returns the gradient of the flat vector one bucket
// (Session.Buckets) at a time, the last bucket first. The trainable parameters cannot change until
// Close.
type Backward struct {
	*pass
	at        cursor                 // how far the forward pass has run
	buckets   int                    // buckets remaining
	visits    int                    // units remaining
	loss      float32                // the batch's loss, known after the first call of Next
	dy        []compute.Buffer       // the output gradient of the next unit to process
	pending   map[int][]packGradient // partial gradients of packs shared with an earlier unit, by pack
	downloads downloads              // the queued downloads of the loss and the gradients
	terms     []*Backward            // the passes of the loss terms, or of the other batches of StartRows
}

// Start runs the forward pass of a batch and of the recipe's loss terms. dropout is the random key for dropout.
// The zero key turns dropout off.
func (s *Session) Start(in shard.Batch, dropout rng.Key) (*Backward, error) {
	return s.start(in, dropout, false)
}

// start implements Start. If once is set, it runs only the first of the blocks that share a program.
func (s *Session) start(in shard.Batch, dropout rng.Key, once bool) (*Backward, error) {
	b, err := s.open(in, dropout, once)
	if err != nil {
		return nil, err
	}

	if err := b.runForward(); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return b, nil
}

// Open prepares the pass of a batch without running it, so it reads no trainable parameter. The caller must
// run Forward through the last bucket before it calls Next.
func (s *Session) Open(in shard.Batch, dropout rng.Key) (*Backward, error) {
	return s.open(in, dropout, false)
}

func (s *Session) open(in shard.Batch, dropout rng.Key, once bool) (*Backward, error) {
	b, err := s.openTask(in, dropout, once)
	if err != nil {
		return nil, err
	}

	if err := b.openTerms(in, dropout); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return b, nil
}

// openTask prepares the pass for the task's loss alone. The pass holds s.mu for reading until it is closed.
func (s *Session) openTask(in shard.Batch, dropout rng.Key, once bool) (*Backward, error) {
	if err := s.checkInput(in); err != nil {
		return nil, err
	}

	s.mu.RLock()
	r, err := s.startBatch(s.task.key(programKey{kind: gradients}, in), in, dropoutInput(dropout))
	if err != nil {
		s.mu.RUnlock()
		return nil, err
	}

	return newBackward(r, once), nil
}

func newBackward(r *pass, once bool) *Backward {
	r.once = once
	return &Backward{
		pass:      r,
		at:        r.begin(),
		buckets:   len(r.session.trainables.buckets),
		pending:   map[int][]packGradient{},
		downloads: downloads{model: r.session.model},
	}
}

// Forward continues the forward pass through the units of a gradient bucket. These units read the parameters
// up to that bucket, and a device prefetches from the next bucket. The model's last unit runs only in Next.
func (b *Backward) Forward(bucket int) error {
	end := b.session.units.last(b.key.kind)
	if buckets := b.session.trainables.buckets; bucket+1 < len(buckets) {
		end = buckets[bucket+1].unit
	}

	for _, r := range append([]*Backward{b}, b.terms...) {
		if err := r.advance(&r.at, end); err != nil {
			return err
		}
		r.dy = r.at.x
		r.visits = len(r.visited)
	}
	return nil
}

// runForward runs the whole forward pass.
func (b *Backward) runForward() error { return b.Forward(b.buckets - 1) }

// Next computes the gradient of the next bucket. It passes the gradient to add in pieces that must be summed,
// each with its offset in the bucket. The pieces are in the backend's memory, so add must not retain them.
//
// Next returns the loss of the batch, summed over its labeled tokens (for a classifier, over its rows). The
// loss terms add to the gradient only.
func (b *Backward) Next(add func(at int, piece []float32)) (loss float32, err error) {
	from := b.session.trainables.buckets[b.buckets-1].from
	addInBucket := func(at int, piece []float32) { add(at-from, piece) }
	return b.nextOfAll(toHost(&b.downloads, addInBucket))
}

// nextOfAll gives the gradients of the next bucket to take: the task's, then those of the loss terms.
func (b *Backward) nextOfAll(take gradientSink) (loss float32, err error) {
	err = b.next(take)
	for i := 0; err == nil && i < len(b.terms); i++ {
		err = b.terms[i].next(take)
	}
	err = b.downloads.finish(err)
	return b.loss, err
}

// next runs the backward pass of b alone through the next bucket, and passes the gradients to take.
func (b *Backward) next(take gradientSink) error {
	defer backend.Computing()()

	b.buckets--
	isFirstCall := b.buckets == len(b.session.trainables.buckets)-1
	if isFirstCall {
		b.prefetchNext()
		if err := b.last(b.dy, take); err != nil {
			return err
		}
	}

	for b.hasNext() {
		b.visits--
		b.prefetchNext()
		if err := b.unit(b.visited[b.visits], take); err != nil {
			return err
		}
	}
	return nil

}

// hasNext reports whether another unit belongs to the current bucket.
func (b *Backward) hasNext() bool {
	return b.visits > 0 && !before(b.visited[b.visits-1].unit, b.session.trainables.buckets[b.buckets].unit)
}

// prefetchNext prefetches the weights and the saved activations of the next unit. At the end of a bucket it
// prefetches only the weights, because other lanes run before this one continues.
func (b *Backward) prefetchNext() {
	if b.hasNext() {
		b.prefetch(b.visited[b.visits-1].unit, b.visited[b.visits-1].saved()...)
	} else if b.visits > 0 && b.buckets > 0 {
		b.prefetch(b.visited[b.visits-1].unit)
	}
}

// Close frees the memory of the pass.
func (b *Backward) Close() error {
	defer b.session.mu.RUnlock()

	// An interrupted pass may have left a prefetch, which reads the host's parameters.
	if d := b.session.model.device; d != nil && b.buckets > 0 {
		d.AwaitCopies()
	}
	return errors.Join(b.closeTerms(), b.close())
}

// last runs the last unit forward and backward on x. If the unit runs several times, the program adds up the
// gradients.
func (b *Backward) last(x []compute.Buffer, take gradientSink) error {
	u := b.session.units.last(b.key.kind)
	key := unitKey{programKey: b.key, Unit: u, gradient: true, wanted: b.session.units.wanted(u, len(x))}

	p, losses, sums, err := b.sumChunks(key, x)
	for errors.Is(err, offload.ErrDonationLost) {
		p, losses, sums, err = b.sumChunks(key, x)
	}
	if err != nil {
		return err
	}

	// The loss of an auxiliary term is not reported, and the loss of groups is computed on the host.
	reportsLoss := b.key.term == 0 && !b.session.task.name.HasGroups()
	if reportsLoss {
		for i := range losses {
			loss := b.take(losses[i : i+1])[0]
			if err := b.downloads.addScalar(&b.loss, loss); err != nil {
				return err
			}
		}
	}

	b.dy = sums[:key.wanted]
	return errors.Join(b.drop(x...), b.fetch(u, p, sums[key.wanted:], take))
}

// sumChunks runs the last unit for each chunk of the loss. It returns the loss of each chunk, and the gradients
// summed over all chunks.
func (b *Backward) sumChunks(key unitKey, x []compute.Buffer) (p *program, losses, sums []compute.Buffer, err error) {
	if sums, err = b.zeros(b.session.sumShapes(key, backend.ShapesOf(x))); err != nil {
		return nil, nil, nil, err
	}

	err = b.eachChunk(x, func() (err error) {
		var all []compute.Buffer
		previous := sums
		p, all, err = b.execute(key, b.site, values[compute.Buffer]{in: x, dy: previous})
		if err == nil {
			losses = append(losses, all[0])
			sums = all[1:]
		}
		return errors.Join(err, b.drop(previous...))
	})

	return p, losses, sums, err
}

// unit computes a unit's input gradient from its output gradient. An input that the blocks of
// a stack share has one gradient, which accumulates over the blocks.
func (b *Backward) unit(v visit, take gradientSink) error {
	key := unitKey{programKey: b.key, Unit: v.unit, gradient: true, wanted: b.session.units.wanted(v.unit, len(v.in))}

	// The gradients of the shared inputs start at zero in the last block of a stack, which runs first.
	withoutGradient := v.in[min(len(b.dy), key.wanted):key.wanted]
	missing, err := b.zeros(backend.ShapesOf(withoutGradient))
	if err != nil {
		return err
	}

	dy := slices.Concat(b.dy, missing)
	p, all, err := b.execute(key, v.site, values[compute.Buffer]{in: v.in, kept: v.kept, dy: dy})
	if err != nil {
		return err
	}

	b.dy = all[:key.wanted]
	dropErr := b.drop(append(dy, v.saved()...)...)
	return errors.Join(dropErr, b.fetch(v.unit, p, all[key.wanted:], take))
}

// fetch passes the gradients of a unit's packs to take. A pack that several units share belongs to the bucket
// of the first of them, so its gradients are held back until the backward pass reaches that unit.
func (b *Backward) fetch(u nn.Unit, p *program, outputs []compute.Buffer, take gradientSink) (err error) {
	for k, i := range p.packs {
		g := packGradient(outputs[:p.packOutputs[k]])
		outputs = outputs[p.packOutputs[k]:]

		pack := b.session.trainables.packs[i]
		b.pending[i] = append(b.pending[i], g)
		if !pack.last(u) {
			b.park(g...)
			continue
		}

		for _, g := range b.pending[i] {
			err = errors.Join(err, take(pack, b.take(g)))
		}
		delete(b.pending, i)
	}
	return err
}
