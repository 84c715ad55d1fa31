package model

import (
	"errors"
	"runtime"

	"github.com/gomlx/compute"
	"github.com/zeebo/xxh3"

	"carillon/backend"
	"carillon/job/layout"
	"carillon/job/rng"
)

// SelfTest returns a hash of the loss and the gradient of a test batch. It runs the job's programs with fixed
// values in place of the trainable parameters, which it neither reads nor changes. A healthy device therefore
// returns the same hash at every step. The session must not be used concurrently with SelfTest.
func (s *Session) SelfTest(shape layout.Shape, seed uint64) (hash []byte, err error) {
	key := rng.NewKey(seed, rng.ForFingerprint)
	weights, free, err := s.trainables.testWeights(key)
	defer func() { err = errors.Join(err, free()) }()
	if err != nil {
		return nil, err
	}

	previous := s.swapWeights(weights)
	defer s.swapWeights(previous)

	return testBatch{session: s, key: key}.hashGradient(shape, xxh3.New())
}

// swapWeights makes the programs read other buffers as their trainable parameters.
func (s *Session) swapWeights(weights []compute.Buffer) (previous []compute.Buffer) {
	s.mu.Lock()
	defer s.mu.Unlock()

	previous = s.trainables.weights
	s.trainables.weights = weights
	return previous
}

// testWeightsPeriod is the distance at which the test's weights repeat, since copying is faster than drawing. It is a prime, so that
// the rows of a matrix differ.
const testWeightsPeriod = 65537

// testWeights returns a buffer of random numbers for each pack (each device buffer of trainable parameters). All are
// made from the start of one host vector, so the test needs only the host memory of the largest pack. The caller
// must call free, even after an error.
func (t *trainables) testWeights(key rng.Key) (weights []compute.Buffer, free func() error, err error) {
	size := 0
	for _, p := range t.packs {
		size = max(size, p.size())
	}

	test := &trainables{model: t.model, task: t.task, decls: t.decls, flat: alignedVector(size), half: &bf16Weights{}}
	perturb(test.flat[:min(size, testWeightsPeriod)], key)
	for at := testWeightsPeriod; at < size; at += testWeightsPeriod {
		copy(test.flat[at:], test.flat[:testWeightsPeriod])
	}

	var pin runtime.Pinner
	pin.Pin(&test.flat[0])
	free = func() error {
		defer pin.Unpin()
		return backend.Free(weights...)
	}

	usesViews := t.pin != nil
	for _, p := range t.packs {
		p.from = 0
		var b compute.Buffer
		if usesViews {
			b, err = t.model.engine.View(p.slice(test.flat, 0), p.shape)
		} else {
			b, err = test.packBuffer(p)
		}
		if err != nil {
			return weights, free, err
		}
		weights = append(weights, b)
	}
	return weights, free, nil
}
