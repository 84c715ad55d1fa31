package train

import (
	"carillon/allreduce"
	"carillon/job/rng"
	"carillon/shard"
	"carillon/train/watchdog"
)

// This file puts every call to the device under the watchdog.

// watchedModel is a Model whose calls return watchdog.ErrHung instead of hanging.
type watchedModel struct {
	Model
	dog *watchdog.Watchdog
}

// rowLength returns the number of tokens in a row of a batch, with the decoder's.
func rowLength(b *shard.Batch) int { return b.Len + b.TargetLen }

func (m watchedModel) Upload(flat []float32) ([]float32, error) {
	return watchdog.Call(m.dog, 0, func() ([]float32, error) { return m.Model.Upload(flat) })
}

func (m watchedModel) ReadBack(name string) ([]float32, error) {
	return watchdog.Call(m.dog, 0, func() ([]float32, error) { return m.Model.ReadBack(name) })
}

func (m watchedModel) Loss(b *shard.Batch) (float32, error) {
	return watchdog.Call(m.dog, rowLength(b), func() (float32, error) { return m.Model.Loss(b) })
}

func (m watchedModel) Start(b *shard.Batch, dropout rng.Key) (Backward, error) {
	pass, err := watchdog.Call(m.dog, rowLength(b), func() (Backward, error) { return m.Model.Start(b, dropout) })
	return watchedBackward{pass, m.dog, rowLength(b)}, err
}

type watchedBackward struct {
	pass   Backward
	dog    *watchdog.Watchdog
	length int
}

func (b watchedBackward) Next(add func(at int, piece []float32)) (float32, error) {
	return watchdog.Call(b.dog, b.length, func() (float32, error) { return b.pass.Next(add) })
}

func (b watchedBackward) Close() error { return b.dog.Run(0, b.pass.Close) }

// watchedRounder is the Rounder of a watchedModel.
type watchedRounder struct {
	rounder Rounder
	dog     *watchdog.Watchdog
}

func (r watchedRounder) Keep(pass Backward) (DeviceGradient, float32, error) {
	type kept struct {
		gradient DeviceGradient
		loss     float32
	}
	b := pass.(watchedBackward)
	k, err := watchdog.Call(r.dog, b.length, func() (k kept, err error) {
		k.gradient, k.loss, err = r.rounder.Keep(b.pass)
		return k, err
	})
	if err != nil {
		return nil, 0, err
	}
	return watchedGradient{k.gradient, r.dog}, k.loss, nil
}

func (r watchedRounder) SumLanes(q allreduce.Quantizer, sum []int32, exps []byte, lanes []DeviceGradient, noise []rng.Key) error {
	own := make([]DeviceGradient, len(lanes))
	for i, l := range lanes {
		own[i] = l.(watchedGradient).DeviceGradient
	}
	return r.dog.Run(0, func() error { return r.rounder.SumLanes(q, sum, exps, own, noise) })
}

type watchedGradient struct {
	DeviceGradient
	dog *watchdog.Watchdog
}

func (g watchedGradient) Close() error { return g.dog.Run(0, g.DeviceGradient.Close) }
