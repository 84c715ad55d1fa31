package model

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"hash"
	"slices"
	"sync"

	"carillon/internal/floatbytes"
	"carillon/internal/parallel"
	"carillon/job/layout"
	"carillon/job/rng"
	"carillon/nn"
	"carillon/shard"
)

// Fingerprints returns a hash of what each session's device computes, and an error for each session. Nodes with equal
// fingerprints can train together. The sessions must share their parameters (NewSessionBeside). They run concurrently.
//
// A fingerprint is the SHA-256 of the losses and gradients of a test batch of each shape, computed with nonzero
// trainable parameters derived from seed.
//
// As a side effect, the programs for all shapes are compiled. The workers argument limits how many compile in
// parallel. Afterwards the trainable parameters are reset to their initial values.
func Fingerprints(all []*Session, shapes []layout.Shape, seed uint64, workers int) ([][sha256.Size]byte, []error) {
	key := rng.NewKey(seed, rng.ForFingerprint)
	sums := make([][sha256.Size]byte, len(all))
	errs := make([]error, len(all))

	// Use the initial parameters plus noise. Change them in place and reset them afterwards, because a copy of them may
	// not fit into memory.
	firstResetErr := all[0].Reset()
	perturb(all[0].trainables.flat, key)
	for i, s := range all {
		errs[i] = s.Upload(s.trainables.flat)
	}

	var devices sync.WaitGroup
	for i, s := range all {
		if errs[i] != nil {
			continue
		}

		test := testBatch{session: s, key: key}
		devices.Go(func() { sums[i], errs[i] = test.hashGradients(shapes, workers) })
	}
	devices.Wait()

	secondResetErr := all[0].Reset()
	resetErr := errors.Join(firstResetErr, secondResetErr)
	for i, s := range all {
		uploadErr := s.Upload(s.trainables.flat)
		errs[i] = cmp.Or(resetErr, errs[i], uploadErr)
	}
	return sums, errs
}

// testBatch makes the random batches of a fingerprint, and hashes their gradients.
type testBatch struct {
	session *Session
	key     rng.Key
}

// hashGradients hashes the gradients of a batch of each shape. If the job samples answers, as GRPO does, it also
// hashes the outputs of the sampling programs.
func (t testBatch) hashGradients(shapes []layout.Shape, workers int) (sum [sha256.Size]byte, err error) {
	samplings := t.session.task.samplings
	sums := make([][]byte, len(shapes)+len(samplings))
	err = parallel.Each(len(sums), workers, func(i int) (err error) {
		if i < len(shapes) {
			sums[i], err = t.hashGradient(shapes[i], sha256.New())
		} else {
			sums[i], err = t.session.hashSampling(samplings[i-len(shapes)])
		}
		return err
	})

	if err == nil && t.session.terms != nil {
		// An auxiliary loss, such as the KL penalty, is computed on texts that each node samples from the base model. Hash
		// them too, because a node that has sampled even one token differently would compute different gradients.
		// The passes above have already generated the texts, so this call cannot fail.
		texts, _ := t.session.terms.texts()
		for _, text := range texts {
			sums = append(sums, floatbytes.Of(text.Tokens), floatbytes.Of(text.Targets))
		}
	}

	return sha256.Sum256(slices.Concat(sums...)), err
}

// hashGradient hashes the gradient and the loss of a batch. It runs each distinct program once, and skips the
// blocks that repeat a program.
func (t testBatch) hashGradient(shape layout.Shape, h hash.Hash) ([]byte, error) {
	s := t.session
	in := t.input(shape)
	if err := s.checkInput(in); err != nil {
		return nil, err
	}

	b, err := s.open(in, []arranged{s.task.inShape(shape, in)}, t.key, eachProgramOnce)
	if err != nil {
		return nil, err
	}
	if err := b.runForward(); err != nil {
		return nil, errors.Join(err, b.Close())
	}

	err = t.writeBackward(h, b)
	writeFloats(h, []float32{b.loss})
	return h.Sum(nil), errors.Join(err, b.Close())
}

// writeBackward runs the backward half of a pass, and hashes the gradient. If the loss compares rows, it first hashes
// their outputs.
func (t testBatch) writeBackward(h hash.Hash, b *Backward) error {
	if t.session.task.name.HasGroups() {
		outputs, err := b.readOutputs()
		writeFloats(h, outputs)
		if err != nil {
			return err
		}
	}

	for range t.session.trainables.buckets {
		if _, err := b.Next(func(_ int, piece []float32) { writeFloats(h, piece) }); err != nil {
			return err
		}
	}
	return nil
}

// perturb adds small random numbers to the parameters. Some start at zero, such as LoRA's B, which makes the gradient of
// others zero on every device. That part of the computation would then go untested.
func perturb(flat []float32, key rng.Key) {
	parallel.Chunks(len(flat), 1<<16, func(from, to int) {
		for i := from; i < to; i++ {
			flat[i] += float32(0.02 * (float64(key.Uniform(uint64(i))) - 0.4999))
		}
	})
}

// Shapes returns the shapes of the job's lanes.
func (s *Session) Shapes() []layout.Shape { return s.task.plan.Shapes() }

// input returns a batch of random rows of different lengths, which fills most of a shape. All rows begin alike, and the first half of
// each has no loss.
func (t testBatch) input(shape layout.Shape) shard.Batch {
	task := t.session.task
	sizes := t.rowSizes(shape)
	in := shard.Batch{Rows: len(sizes), Real: len(sizes), Len: sizes[0].Tokens, TargetLen: sizes[0].Targets}
	in.Tokens = make([]int32, in.Rows*in.Len)
	in.Mask = make([]int32, in.Rows*in.Len)
	in.Labels = slices.Repeat([]int32{nn.IgnoreIndex}, in.Rows*in.Len)

	for row, size := range sizes {
		for at := range size.Tokens {
			i := row*in.Len + at
			isSecondHalf := at >= size.Tokens/2

			in.Mask[i] = 1
			in.Tokens[i] = t.token(1, i)
			if at < size.Tokens/4 {
				in.Tokens[i] = in.Tokens[at]
			}
			if isSecondHalf {
				in.Labels[i] = in.Tokens[i]
			}
			if isSecondHalf && task.pairs {
				in.Mask[i] = 2
			}
		}

		for at := range in.TargetLen {
			id := t.token(3, row*in.TargetLen+at)
			in.DecoderTokens = append(in.DecoderTokens, id)
			if at < size.Targets/2 || at >= size.Targets {
				id = nn.IgnoreIndex
			}
			in.Targets = append(in.Targets, id)
		}
	}

	if randomTargets := task.head().randomTargets; randomTargets != nil {
		randomTargets(task, &in, t.key)
	}
	return in
}

// token returns token i of a random stream.
func (t testBatch) token(stream uint64, i int) int32 {
	return int32(t.key.Uint32(stream<<32|uint64(i)) % uint32(t.session.model.config.Vocab))
}

// rowSizes returns the lengths of a test batch's rows without virtual tokens, the longest first. In a list of several, each row takes
// half of the remaining room.
func (t testBatch) rowSizes(shape layout.Shape) (sizes []layout.Size) {
	task := t.session.task
	virtual := task.reading.Virtual
	longest := layout.Size{
		Tokens:  min(cmp.Or(shape.Longest.Tokens, shape.Tokens)-virtual, t.session.Context()),
		Targets: cmp.Or(shape.Longest.Targets, shape.Targets),
	}

	if shape.Rows > 1 || task.headRows(shape) == 1 {
		for row := range shape.Rows {
			sizes = append(sizes, layout.Size{Tokens: max(min(2, longest.Tokens), longest.Tokens-row%4), Targets: longest.Targets})
		}
		return sizes
	}

	room := shape.Size
	virtual *= task.textsPerRow()
	for range task.headRows(shape) {
		size := layout.Size{Tokens: min(longest.Tokens, room.Tokens/2-virtual), Targets: min(longest.Targets, room.Targets/2)}
		if size.Tokens < 2 || (shape.Targets > 0 && size.Targets == 0) {
			break
		}

		sizes = append(sizes, size)
		room = layout.Size{Tokens: room.Tokens - size.Tokens - virtual, Targets: room.Targets - size.Targets}
	}

	if sizes == nil {
		return []layout.Size{longest}
	}
	return sizes
}

// writeFloats hashes the bits of x, little-endian.
func writeFloats(h hash.Hash, x []float32) {
	// Go cannot preempt the assembly code of SHA-256. Hash in small pieces, because a garbage collection would otherwise
	// stall all goroutines until the hash is done, including those that send heartbeats.
	for piece := range slices.Chunk(x, 1<<18) {
		h.Write(floatbytes.Of(piece))
	}
}
