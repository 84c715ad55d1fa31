package node

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"carillon/allreduce"
	"carillon/internal/parallel"
	"carillon/model"
	"carillon/shard"
	"carillon/train"
)

// fingerprint runs the test batch of each length on each device, and tests its rounding. It returns the fingerprint of the devices
// that remain, and records what Test must find on them. ofJob is as for keepMatching.
func (s *sessions) fingerprint(ofJob string) ([32]byte, error) {
	q, err := allreduce.NewQuantizer(allreduce.Codec(s.spec.Compression), s.spec.Lanes)
	if err != nil {
		return [32]byte{}, err
	}
	working, all := s.working(), s.workingSessions()
	sampler := shard.Sampler(s.spec.SamplerConfig())
	rows, lengths := s.spec.PassShapes()
	sums, errs := model.Fingerprints(all, rows, lengths, sampler.TargetLen, sampler.Seed, s.Concurrency()/len(all))
	for i, d := range working {
		if errs[i] == nil && d.RoundsOnDevice() {
			errs[i] = d.CheckRounding(q)
		}
		if errs[i] == nil {
			d.expected, errs[i] = s.selfTest(d)
		}
	}
	return s.keepMatching(sums, errs, ofJob)
}

// selfTest returns a device's result for the shortest test batch.
func (s *sessions) selfTest(d *device) ([]byte, error) {
	defer d.use()()
	sampler := shard.Sampler(s.spec.SamplerConfig())
	rows, lengths := s.spec.PassShapes()
	return d.SelfTest(rows, slices.Min(lengths), sampler.TargetLen, sampler.Seed)
}

// Test implements train.Config.Test.
func (s *sessions) Test() error {
	working := s.working()
	errs := make([]error, len(working))
	_ = parallel.Each(len(working), len(working), func(i int) error { // all devices run, also after an error
		d := working[i]
		got, err := s.selfTest(d)
		d.wrong.Store(err == nil && !bytes.Equal(got, d.expected))
		errs[i] = s.failed(d, err)
		return nil
	})
	if slices.ContainsFunc(working, func(d *device) bool { return d.wrong.Load() }) {
		return fmt.Errorf("%w: the result is not the one from when the node started", train.ErrWrongResults)
	}
	return errors.Join(errs...)
}

// Faulty implements Device.
func (s *devices) Faulty() (numbers []int) {
	working := s.working()
	for _, d := range working {
		if d.backend.Offload().InUse() || d.wrong.Load() {
			numbers = append(numbers, d.backend.Number())
		}
	}
	if len(numbers) == len(working) {
		return nil
	}
	return numbers
}
