package model

import (
	"errors"
	"slices"

	"github.com/gomlx/compute"

	"carillon/backend"
	"carillon/backend/offload"
	"carillon/job/rng"
	"carillon/nn"
	"carillon/shard"
)

// Backward is the backward pass of a batch. Each call of Next computes one gradient bucket (Session.Buckets), starting
// with the last bucket. The trainable parameters cannot change until Close.
//
// On the device, parameters and their gradients are stored in packs. A pack is a buffer that holds one large trainable
// tensor or several small ones.
type Backward struct {
	*pass
	at        cursor                 // how far the forward pass has run
	buckets   int                    // the number of gradient buckets that are still to be computed
	visits    int                    // the number of units whose backward pass has not run yet
	loss      float32                // the batch's loss, known after the first call of Next
	dy        []compute.Buffer       // the gradient of the next unit's outputs; before Next, the last unit's inputs
	pending   map[int][]packGradient // gradients of tied parameters that wait for an earlier unit, by pack index
	rowWidth  int                    // the number of outputs of a row, after StartRows
	downloads downloads              // the queued downloads of the loss and the gradients

	// terms are further passes that run along with this one, and add to its gradient. They compute auxiliary losses,
	// such as a KL penalty, or the rest of a batch that exceeds the job's largest shape.
	terms []*Backward
	// first is the pass that has this one among its terms, or this one itself. Only its loss and its downloads are used.
	first *Backward
}

// passScope says how much of the model a pass runs.
type passScope uint8

const (
	// wholeModel runs every transformer block, and computes the loss of all tokens.
	wholeModel passScope = iota
	// eachProgramOnce runs each compiled program only once. It skips a block that shares its program with an earlier
	// block, and if the loss is computed in chunks of tokens, all chunks but the first. The result is useless for
	// training, but it is a quick test of what a device computes.
	eachProgramOnce
)

// Start runs the forward pass of a batch, and of any auxiliary losses, such as a KL penalty. dropout is the random key
// for dropout. The zero key turns dropout off.
func (s *Session) Start(in shard.Batch, dropout rng.Key) (*Backward, error) {
	b, err := s.Open(in, dropout)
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
	if err := s.checkInput(in); err != nil {
		return nil, err
	}
	return s.open(in, s.inLists(in), dropout, wholeModel)
}

// open is Open for a batch that is already arranged.
func (s *Session) open(in shard.Batch, passes []arranged, dropout rng.Key, scope passScope) (*Backward, error) {
	in.Task = s.task.name
	b, err := s.openPasses(programKey{kind: gradients}, s.trainables, passes, dropout, in.Predicted())
	if err != nil {
		return nil, err
	}

	if err := b.openTerms(in, dropout); err != nil {
		return nil, errors.Join(err, b.Close())
	}

	for _, r := range b.all() {
		r.scope = scope
	}
	return b, nil
}

// openPasses prepares the passes of a batch with the given number of targets, without the auxiliary loss terms. The result holds s.mu
// for reading until it is closed.
func (s *Session) openPasses(key programKey, trained *trainables, passes []arranged, dropout rng.Key, targets int64) (*Backward, error) {
	s.mu.RLock()

	var b *Backward
	for i, in := range passes {
		r, err := s.startBatch(key, in, dropout)
		switch {
		case err != nil && b == nil:
			s.mu.RUnlock()
			return nil, err
		case err != nil:
			return nil, errors.Join(err, b.Close())
		case b == nil:
			b = newBackward(r)
		default:
			b.attach(r)
		}

		// Each pass numbers its dropout operations from a different start, so that it gets different random numbers.
		r.site = uint32(i) << 16
		r.trained = trained
	}

	if err := b.uploadBalances(targets); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return b, nil
}

func newBackward(r *pass) *Backward {
	b := &Backward{
		pass:      r,
		at:        r.begin(),
		buckets:   len(r.session.trainables.buckets),
		pending:   map[int][]packGradient{},
		downloads: downloads{model: r.session.model},
	}
	b.first = b
	return b
}

// attach adds a pass to b.terms.
func (b *Backward) attach(r *pass) {
	term := newBackward(r)
	term.first = b
	b.terms = append(b.terms, term)
}

// all returns b and its terms.
func (b *Backward) all() []*Backward { return append([]*Backward{b}, b.terms...) }

// Forward continues the forward pass to the end of the given gradient bucket. The optimizer may still be updating later
// buckets, but it must have finished this one. On a device it must also have finished the next one, whose weights are
// prefetched. Forward never runs the model's last unit, because Next runs it together with its backward pass.
func (b *Backward) Forward(bucket int) error {
	end := b.session.units.last(b.key.kind)
	if buckets := b.session.trainables.buckets; bucket+1 < len(buckets) {
		end = buckets[bucket+1].unit
	}

	for _, r := range b.all() {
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

// Next computes the gradient of the next bucket. It calls add for each piece of the gradient, with the piece's offset in
// the bucket. Pieces may overlap, and must be summed. They are in the backend's memory, so add must not retain them.
//
// Next returns the loss of the batch, summed over its labeled tokens (for a classifier, over its rows). Auxiliary
// losses add to the gradient, but not to this loss.
func (b *Backward) Next(add func(at int, piece []float32)) (loss float32, err error) {
	from := b.session.trainables.buckets[b.buckets-1].from
	addInBucket := func(at int, piece []float32) { add(at-from, piece) }
	return b.nextOfAll(toHost(&b.downloads, addInBucket))
}

// nextOfAll computes the next bucket's gradients for b and then for each of b.terms, and passes them to sink.
func (b *Backward) nextOfAll(sink gradientSink) (loss float32, err error) {
	for _, r := range b.all() {
		if err := r.next(sink); err != nil {
			return b.loss, errors.Join(err, b.downloads.cancel())
		}
	}

	err = b.downloads.flush() // This completes the download of b.loss.
	return b.loss, err
}

// next runs the backward pass through the next bucket, and passes the gradients to sink. It ignores b.terms.
func (b *Backward) next(sink gradientSink) error {
	defer backend.Computing()()

	b.buckets--
	isFirstCall := b.buckets == len(b.session.trainables.buckets)-1
	if isFirstCall {
		b.prefetchNext()
		if err := b.backwardLast(b.dy, sink); err != nil {
			return err
		}
	}

	for b.hasNext() {
		b.visits--
		b.prefetchNext()
		if err := b.backwardUnit(b.visited[b.visits], sink); err != nil {
			return err
		}
	}
	return nil
}

// hasNext reports whether the current bucket still has a unit whose backward pass must run.
func (b *Backward) hasNext() bool {
	return b.visits > 0 && !runsBefore(b.visited[b.visits-1].unit, b.session.trainables.buckets[b.buckets].unit)
}

// prefetchNext starts copying the next unit's weights and saved activations to the device. If that unit is in the next
// bucket, it copies only the weights. The other lanes compute the current bucket before this lane continues, so its
// activations would occupy device memory long before they are needed.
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

	// If the pass was interrupted, a prefetch may still be reading the parameters in host memory. Wait for it, because
	// the parameters may change as soon as the lock is released.
	if d := b.session.model.device; d != nil && b.buckets > 0 {
		d.AwaitCopies()
	}
	return errors.Join(b.closeTerms(), b.close())
}

// backwardLast runs the last unit, which computes the loss, forward and backward on its input x.
func (b *Backward) backwardLast(x []compute.Buffer, sink gradientSink) error {
	u := b.session.units.last(b.key.kind)
	key := unitKey{programKey: b.key, Unit: u, gradient: true, wanted: b.session.units.wanted(u, len(x))}

	// The program adds each chunk's gradients to the running sums in place. If it runs out of device memory, the sums
	// may be corrupt, and it returns ErrDonationLost. The device has then lowered its memory budget, so that it offloads
	// more to the host. Start again from the first chunk.
	result, err := b.sumChunks(key, x)
	for errors.Is(err, offload.ErrDonationLost) {
		result, err = b.sumChunks(key, x)
	}
	if err != nil {
		return err
	}

	// Download the loss only if Next reports it. Next does not report an auxiliary loss. A loss that compares the rows
	// of a group, such as DPO's, is computed on the host (rows.go), so the program's output is not the real loss.
	reportsLoss := b.key.term == 0 && !b.session.task.name.HasGroups()
	if reportsLoss {
		for i := range result.losses {
			loss := b.take(result.losses[i : i+1])[0]
			if err := b.first.downloads.addScalar(&b.first.loss, loss); err != nil {
				return err
			}
		}
	}

	b.dy = result.gradients[:key.wanted]
	dropErr := b.drop(x...)
	return errors.Join(dropErr, b.emitGradients(u, result.program, result.gradients[key.wanted:], sink))
}

// chunkSums is the result of running the last unit on a batch, one chunk of its tokens at a time.
type chunkSums struct {
	program   *program
	losses    []compute.Buffer // the loss of each chunk
	gradients []compute.Buffer // summed over the chunks: first for the unit's inputs, then for its packs
}

// sumChunks runs the gradient program of the last unit on its input x, one chunk of the tokens at a time, and sums the
// gradients. A language model needs several chunks if the logits of all tokens would take too much memory.
func (b *Backward) sumChunks(key unitKey, x []compute.Buffer) (chunkSums, error) {
	zeros, err := b.zeros(b.session.sumShapes(key, backend.ShapesOf(x)))
	if err != nil {
		return chunkSums{}, err
	}

	sums := chunkSums{gradients: zeros}
	err = b.eachChunk(func() error {
		previous := sums.gradients
		p, outputs, err := b.execute(key, b.site, values[compute.Buffer]{in: x, dy: previous})
		if err != nil {
			return errors.Join(err, b.drop(previous...))
		}

		sums.program = p
		sums.losses = append(sums.losses, outputs[0])
		sums.gradients = outputs[1:]
		return b.drop(previous...)
	})
	return sums, err
}

// backwardUnit runs the backward pass of one unit. It replaces b.dy with the gradients of the unit's inputs. Blocks
// may share an input, as all blocks of a decoder share the encoder's output. Its gradient accumulates from block to block.
func (b *Backward) backwardUnit(v visit, sink gradientSink) error {
	key := unitKey{programKey: b.key, Unit: v.unit, gradient: true, wanted: b.session.units.wanted(v.unit, len(v.in))}

	// The last block of an encoder or decoder runs first, when b.dy has only the gradient of the hidden states. Append
	// zeros for the shared inputs, to which this block and the earlier ones add their gradients.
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
	return errors.Join(dropErr, b.emitGradients(v.unit, p, all[key.wanted:], sink))
}

// emitGradients passes the gradients of a unit's parameter packs to sink.
//
// A tied parameter is read by several units, such as the embeddings and the head. It belongs to the gradient bucket of
// the earliest of these units, so its gradients wait in b.pending until the backward pass reaches that unit.
func (b *Backward) emitGradients(u nn.Unit, p *program, outputs []compute.Buffer, sink gradientSink) (err error) {
	for k, packIndex := range p.packs {
		gradient := packGradient(outputs[:p.packOutputs[k]])
		outputs = outputs[p.packOutputs[k]:]

		pack := b.session.trainables.packs[packIndex]
		b.pending[packIndex] = append(b.pending[packIndex], gradient)
		if !pack.isFirstReadBy(u) {
			b.park(gradient...)
			continue
		}

		for _, pending := range b.pending[packIndex] {
			err = errors.Join(err, sink(pack, b.take(pending)))
		}
		delete(b.pending, packIndex)
	}
	return err
}
