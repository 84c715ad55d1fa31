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

// Fingerprint identifies the bits that the compute backend produces: it hashes (SHA-256)
// the losses and gradients of a batch of each length, with nonzero trainable parameters that follow
// from seed. target is the length of the decoder's rows, if there is a decoder. Nodes
// with equal fingerprints can train together. The programs for all lengths are compiled on the way, up to workers
// at the same time. Afterwards the trainable parameters have their Initial values again.
func (s *Session) Fingerprint(rows int, lengths []int, target int, seed uint64, workers int) (sum [sha256.Size]byte, err error) {
	sums, errs := Fingerprints([]*Session{s}, rows, lengths, target, seed, workers)
	return sums[0], errs[0]
}

// Fingerprints is Fingerprint for sessions that share their Memory, each on its device and all at the same time.
func Fingerprints(all []*Session, rows int, lengths []int, target int, seed uint64, workers int) ([][sha256.Size]byte, []error) {
	key := rng.NewKey(seed, rng.ForFingerprint, uint64(rows))
	sums := make([][sha256.Size]byte, len(all))
	errs := make([]error, len(all))
	err := all[0].Reset()
	perturb(all[0].trainables.flat, key) // no copy: they may fill half of the memory
	for i, s := range all {
		errs[i] = s.Upload(s.trainables.flat)
	}
	var devices sync.WaitGroup
	for i, s := range all {
		if errs[i] == nil {
			devices.Go(func() {
				sums[i], errs[i] = testBatch{
					session: s,
					key:     key,
					rows:    rows,
					target:  target,
				}.hashGradients(lengths, workers)
			})
		}
	}
	devices.Wait()
	err = errors.Join(err, all[0].Reset())
	for i, s := range all {
		uploadErr := s.Upload(s.trainables.flat)
		errs[i] = cmp.Or(err, errs[i], uploadErr)
	}
	return sums, errs
}

// testBatch makes the random batches of a fingerprint, and hashes their gradients.
type testBatch struct {
	session      *Session
	key          rng.Key
	rows, target int // target is the length of the decoder's rows
}

// hashGradients hashes the gradients of a batch of each length.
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
		texts, _ := t.session.terms.texts() // the gradients had them
		for _, text := range texts {        // a single token that is sampled differently makes another job
			sums = append(sums, floatbytes.Of(text.Tokens), floatbytes.Of(text.Targets))
		}
	}
	return sha256.Sum256(slices.Concat(sums...)), err
}

// hashGradient hashes the gradient of a batch and its loss. It runs each program once: blocks with an
// equal one are left out.
func (t testBatch) hashGradient(in shard.Batch) ([]byte, error) {
	b, err := t.session.start(in, t.key, true)
	if err != nil {
		return nil, err
	}
	h := sha256.New()
	if t.session.task.name.HasGroups() {
		var outputs []float32
		outputs, err = b.readOutputs()
		writeFloats(h, outputs)
	}
	for i := 0; err == nil && i < len(t.session.trainables.buckets); i++ {
		_, err = b.Next(func(_ int, piece []float32) { writeFloats(h, piece) })
	}
	writeFloats(h, []float32{b.loss})
	return h.Sum(nil), errors.Join(err, b.Close())
}

// perturb adds small numbers, so that no product in the gradient has a factor 0.
func perturb(flat []float32, key rng.Key) {
	parallel.Chunks(len(flat), 1<<16, func(from, to int) {
		for i := from; i < to; i++ {
			flat[i] += float32(0.02 * (float64(key.Uniform(uint64(i))) - 0.4999))
		}
	})
}

// input returns rows of different lengths. The first half of each has no loss,
// and in a packed row is a segment of its own.
func (t testBatch) input(length int) shard.Batch {
	key := t.key
	rows := t.rows
	n := rows * length
	in := shard.Batch{Rows: rows, Len: length, Tokens: make([]int32, n), Labels: make([]int32, n), Mask: make([]int32, n)}
	for i := range n {
		row := i / length
		at := i % length
		in.Labels[i] = nn.IgnoreIndex
		if at > 1 && at >= length-row%4 {
			continue // padding
		}
		in.Mask[i] = 1
		in.Tokens[i] = int32(key.Uint32(1<<32|uint64(i)) % uint32(t.session.model.config.Vocab))
		if at >= length/2 {
			in.Labels[i] = in.Tokens[i]
		}
		if t.session.task.packed && at >= length/2 {
			in.Mask[i] = 2
		}
	}
	if t.session.task.hasDecoder {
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
		in.DecoderTokens, in.Targets = append(in.DecoderTokens, id), append(in.Targets, id)
		if i%target < target/2 {
			in.Targets[i] = nn.IgnoreIndex
		}
	}
}

// writeFloats hashes the bits of x, little-endian.
func writeFloats(h hash.Hash, x []float32) {
	for piece := range slices.Chunk(x, 1<<18) { // see checkpoint.NextDigest
		h.Write(floatbytes.Of(piece))
	}
}
