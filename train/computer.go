package train

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"carillon/allreduce"
	"carillon/internal/parallel"
	"carillon/job"
	"carillon/job/rng"
	"carillon/shard"
	"carillon/train/watchdog"
)

// computer runs batches on this node's devices, each call under a watchdog. Only the trainer's goroutine uses it.
type computer struct {
	model     Model
	rounder   Rounder   // may be nil
	objective Objective // may be nil
	maybeKill func(step uint64, during string)
	watchdog  *watchdog.Watchdog
	data      *shard.Set
	sampler   shard.Sampler
	seed      uint64
	lanes     int // of the job
	updater   *updater
	work      *atomic.Uint64 // raised for each batch, and while a call is within its limit, so that the others wait
	activity  *Activity
	cache     laneCache
}

func newComputer(cfg Config, u *updater, work *atomic.Uint64, activity *Activity) *computer {
	dog := &watchdog.Watchdog{Compiling: cfg.Compiling, Waiting: func() { work.Add(1) }}
	c := &computer{
		model: watchedModel{cfg.Model, dog}, watchdog: dog, data: cfg.Data, sampler: cfg.Sampler,
		seed: cfg.Spec.Seed, lanes: cfg.Spec.Lanes, objective: cfg.Objective, maybeKill: cfg.maybeKill,
		updater: u, work: work, activity: activity,
	}
	if cfg.Rounder != nil {
		c.rounder = watchedRounder{cfg.Rounder, dog}
	}
	return c
}

// gradients computes a part of the lanes' gradients, and their counters. Lanes without examples
// are left out. It stops when ctx ends, because then this step's sum has failed.
func (c *computer) gradients(
	ctx context.Context, step uint64, lanes []int, part int,
) (out []*laneGradient, counters allreduce.Counters, err error) {
	all := c.cache.keepOnly(step, lanes)
	if err := c.concurrently(ctx, len(all), func(i int) error { return c.gradient(ctx, all[i], step, part) }); err != nil {
		return nil, counters, err
	}
	for _, l := range all {
		if l.examples > 0 {
			out = append(out, l)
			l.addTo(&counters)
		}
	}
	return out, counters, nil
}

// concurrently calls compute for 0 to n-1, as many at a time as the model wants. Its errors are the model's. No more
// calls begin after one, or when ctx has ended.
func (c *computer) concurrently(ctx context.Context, n int, compute func(i int) error) error {
	return parallel.Each(n, c.model.Concurrency(), func(i int) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		defer c.work.Add(1)
		return modelError(compute(i))
	})
}

// gradient computes a part of a lane's gradient, unless the lane has it already.
func (c *computer) gradient(ctx context.Context, l *laneGradient, step uint64, part int) error {
	err := c.forward(ctx, l, step)
	if err == nil && l.backward != nil {
		err = c.nextPart(l, part)
		c.maybeKill(step+1, job.DuringBackward)
	}
	if err == nil && part == 0 {
		err = l.close()
	}
	if err != nil {
		_ = l.close() // another device may compute it again
		l.started = false
		return fmt.Errorf("gradient of lane %d: %w", l.lane, err)
	}
	return nil
}

// nextPart continues a lane's backward pass.
func (c *computer) nextPart(l *laneGradient, part int) (err error) {
	if r := c.rounder; r != nil {
		l.onDevice, l.loss, err = r.Keep(l.backward)
		return err
	}
	l.grad.Reset(c.updater.partSize(part), c.updater.largestPart())
	l.loss, err = l.backward.Next(l.grad.Add)
	return err
}

// forward runs a lane's batch, if it has examples and has not run yet.
func (c *computer) forward(ctx context.Context, l *laneGradient, step uint64) error {
	if l.started {
		return nil
	}
	var batch shard.Batch
	c.data.Batch(&batch, c.sampler, step, l.lane)
	l.examples = batch.Real
	l.padded = batch.Rows * rowLength(&batch)
	dropout := rng.NewKey(c.seed, rng.ForDropout, step, uint64(l.lane))
	switch {
	case l.examples == 0:
	case c.objective != nil:
		paused, err := c.forwardGroups(ctx, &batch, dropout, step+1)
		if err != nil {
			return err
		}
		l.paused, l.backward, l.counters = paused, watchedBackward{paused, c.watchdog, rowLength(&batch)}, paused.Counters()
	default:
		backward, err := c.model.Start(&batch, dropout)
		if err != nil {
			return err
		}
		l.backward, l.counters = backward, countersOf(&batch)
	}
	l.started = true
	return nil
}

// sumLanes rounds a part of the lanes' gradients, and adds them up.
func (c *computer) sumLanes(sum []int32, exps []byte, lanes []*laneGradient, step uint64, part int) error {
	var onHost []allreduce.Lane
	var onDevice []DeviceGradient
	var noise []rng.Key
	for i, l := range lanes {
		noise = append(noise, rng.NewKey(c.seed, rng.ForRounding, step, uint64(l.lane), uint64(part)))
		onHost = append(onHost, l.grad.Lane(noise[i]))
		onDevice = append(onDevice, l.onDevice)
		l.onDevice = nil
	}
	if r := c.rounder; r != nil {
		return modelError(r.SumLanes(c.updater.quantizer, sum, exps, onDevice, noise))
	}
	c.updater.quantizer.SumLanes(sum, exps, onHost...)
	return nil
}

// reusesLanes reports whether a lane's gradient outlasts a failed sum. It does not if only a part of it is here, if
// the device may have added it up, or if the other nodes need its outputs again.
func (c *computer) reusesLanes() bool {
	return c.updater.parts() == 1 && c.rounder == nil && !c.gathers()
}

// endStep removes the gradients that a repeated step could not use.
func (c *computer) endStep() { c.cache.endStep(c.reusesLanes()) }

// dropLanes removes all gradients.
func (c *computer) dropLanes() { c.cache.endStep(false) }

// prepare computes some more of a step's lanes, and reports whether there were any. Of a gradient in parts, or one that
// needs all lanes, it runs only the forward pass.
func (c *computer) prepare(ctx context.Context, step uint64, lanes []int) (more bool, err error) {
	waiting := slices.DeleteFunc(c.cache.keepOnly(step, lanes), func(l *laneGradient) bool { return l.started })
	return len(waiting) > 0, c.concurrently(ctx, min(len(waiting), c.model.Concurrency()), func(i int) error {
		if c.updater.parts() == 1 && !c.gathers() {
			return c.gradient(ctx, waiting[i], step, 0)
		}
		return c.forward(ctx, waiting[i], step)
	})
}
