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
	"carillon/job/rng"
	"carillon/nn"
	"carillon/shard"
)

// Fingerprints returns a hash of what each session's device computes, and an error for each session. Nodes with equal
// fingerprints can train together. The sessions must share their parameters (NewSessionBeside). They run concurrently.
//
// A fingerprint is the SHA-256 of the losses and gradients of a test batch of each length, computed with nonzero
// trainable parameters derived from seed. target is the length of the decoder's rows, if there is a decoder.
//
// As a side effect, the programs for all lengths are compiled. The workers argument limits how many compile in
// parallel. Afterwards the trainable parameters are reset to their initial values.
func Fingerprints(all []*Session, rows int, lengths []int, target int, seed uint64, workers int) ([][sha256.Size]byte, []error) {
	key := rng.NewKey(seed, rng.ForFingerprint, uint64(rows))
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

		test := testBatch{session: s, key: key, rows: rows, target: target}
		devices.Go(func() { sums[i], errs[i] = test.hashGradients(lengths, workers) })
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
	rows    int
	target  int // the length of the decoder's rows
}

// hashGradients hashes the gradients of a batch of each length. If the job samples answers, as GRPO does, it also
// hashes the outputs of the sampling programs.
func (t testBatch) hashGradients(lengths []int, workers int) (sum [sha256.Size]byte, err error) {
	samplings := t.session.task.samplings
	sums := make([][]byte, len(lengths)+len(samplings))
	err = parallel.Each(len(sums), workers, func(i int) (err error) {
		if i < len(lengths) {
			sums[i], err = t.hashGradient(t.input(lengths[i]))
		} else {
			sums[i], err = t.session.hashSampling(samplings[i-len(lengths)])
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
func (t testBatch) hashGradient(in shard.Batch) ([]byte, error) {
	b, err := t.session.start(in, t.key, eachProgramOnce)
	if err != nil {
		return nil, err
	}

	h := sha256.New()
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

// input returns a batch of random rows with different amounts of padding. The first half of each row has no
// loss. With sample packing, the two halves are separate examples. A row that exceeds the context has as many as it needs.
func (t testBatch) input(length int) shard.Batch {
	key := t.key
	rows := t.rows
	n := rows * length
	in := shard.Batch{Rows: rows, Len: length, Tokens: make([]int32, n), Labels: make([]int32, n), Mask: make([]int32, n)}

	for i := range n {
		row := i / length
		at := i % length
		in.Labels[i] = nn.IgnoreIndex

		isPadding := at > 1 && at >= length-row%4
		if isPadding {
			continue
		}

		in.Mask[i] = 1
		in.Tokens[i] = int32(key.Uint32(1<<32|uint64(i)) % uint32(t.session.model.config.Vocab))
		if at >= length/2 {
			in.Labels[i] = in.Tokens[i]
		}
		if t.session.task.packed && at >= length/2 {
			in.Mask[i] = 2
		}
		if context := t.session.Context(); length > context {
			in.Mask[i] = int32(1 + at/context)
		}
	}

	if t.session.task.isEncoderDecoder {
		t.addDecoder(&in)
		return in
	}
	if randomTargets := t.session.task.head().randomTargets; randomTargets != nil {
		randomTargets(t.session.task, &in, key)
	}

	return in
}

// addDecoder adds random decoder tokens. The first half of each row has no loss.
func (t testBatch) addDecoder(in *shard.Batch) {
	key := t.key
	target := t.target
	in.TargetLen = target

	for i := range in.Rows * target {
		id := int32(key.Uint32(3<<32|uint64(i)) % uint32(t.session.model.config.Vocab))
		in.DecoderTokens = append(in.DecoderTokens, id)
		in.Targets = append(in.Targets, id)
		if i%target < target/2 {
			in.Targets[i] = nn.IgnoreIndex
		}
	}
}

// writeFloats hashes the bits of x, little-endian.
func writeFloats(h hash.Hash, x []float32) {
	// Go cannot preempt the assembly code of SHA-256. Hash in small pieces, because a garbage collection would otherwise
	// stall all goroutines until the hash is done, including those that send heartbeats.
	for piece := range slices.Chunk(x, 1<<18) {
		h.Write(floatbytes.Of(piece))
	}
}
