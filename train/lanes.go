package train

import (
	"context"
	"fmt"
	"slices"

	"carillon/allreduce"
	"carillon/internal/parallel"
	"carillon/job"
	"carillon/shard"
)

// laneGradient is what one lane contributes to a step.
type laneGradient struct {
	lane             int
	started          bool                // its forward pass has run
	backward         Backward            // nil after the last part
	grad             *allreduce.Gradient // one part's gradient, summed over the lane's target tokens
	onDevice         DeviceGradient      // with a Rounder, in place of grad, until the lanes are added up
	loss             float32             // summed likewise
	tokens, examples int64
	padded           int // tokens of its batch, with padding
}

// laneCache holds the lane gradients of one step. If the sum fails and the next roster
// gives this node some of the same lanes, they are not computed again.
type laneCache struct {
	step      uint64
	gradients map[int]*laneGradient // by lane
	free      []*allreduce.Gradient // memory for further gradients
}

// gradients computes a part of the lanes' gradients, and their counters. Lanes without examples
// are left out. It stops when ctx ends, because then this step's sum has failed.
func (t *Trainer) gradients(
	ctx context.Context, step uint64, lanes []int, part int,
) (out []*laneGradient, counters allreduce.Counters, err error) {
	all := t.lanes.keepOnly(step, lanes)
	if err := t.concurrently(ctx, len(all), func(i int) error { return t.gradient(all[i], step, part) }); err != nil {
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
func (t *Trainer) concurrently(ctx context.Context, n int, compute func(i int) error) error {
	return parallel.Each(n, t.cfg.Model.Concurrency(), func(i int) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		defer t.work.Add(1)
		return modelError(compute(i))
	})
}

// gradient computes a part of a lane's gradient, unless the lane has it already.
func (t *Trainer) gradient(l *laneGradient, step uint64, part int) error {
	err := t.forward(l, step)
	if err == nil && l.backward != nil {
		err = t.nextPart(l, part)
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
func (t *Trainer) nextPart(l *laneGradient, part int) (err error) {
	if r := t.cfg.Rounder; r != nil {
		l.onDevice, l.loss, err = r.Keep(l.backward)
		return err
	}
	l.grad.Reset(t.updater.partSize(part), t.updater.largestPart())
	l.loss, err = l.backward.Next(l.grad.Add)
	return err
}

// prepare computes the gradients of some more lanes for the next step, while other members catch up. It
// reports whether there were any. Of a gradient in parts, it runs only the forward pass.
func (t *Trainer) prepare(ctx context.Context, lanes []int) (more bool, err error) {
	if t.finished() {
		return false, nil
	}
	step := t.state.Step
	waiting := slices.DeleteFunc(t.lanes.keepOnly(step, lanes), func(l *laneGradient) bool { return l.started })
	if len(waiting) == 0 {
		return false, nil
	}
	if err := t.upload(); err != nil {
		return false, err
	}
	return true, t.concurrently(ctx, min(len(waiting), t.cfg.Model.Concurrency()), func(i int) error {
		if t.updater.parts() == 1 {
			return t.gradient(waiting[i], step, 0)
		}
		return t.forward(waiting[i], step)
	})
}

// forward runs a lane's batch, if it has examples and has not run yet.
func (t *Trainer) forward(l *laneGradient, step uint64) error {
	if l.started {
		return nil
	}
	var batch shard.Batch
	t.cfg.Data.Batch(&batch, t.cfg.Sampler, step, l.lane)
	l.examples, l.tokens = int64(batch.Real), batch.Predicted()
	l.padded = batch.Rows * rowLength(&batch)
	if l.examples > 0 {
		backward, err := t.cfg.Model.Start(&batch, job.NewRandomKey(t.cfg.Spec.Seed, job.ForDropout, step, uint64(l.lane)))
		if err != nil {
			return err
		}
		l.backward = backward
	}
	l.started = true
	return nil
}

// close ends the backward pass, if it has not ended.
func (l *laneGradient) close() error {
	if l.backward == nil {
		return nil
	}
	defer func() { l.backward = nil }()
	return l.backward.Close()
}

// freeDevice frees the gradient that the lane has on the device, if any.
func (l *laneGradient) freeDevice() {
	if l.onDevice != nil {
		_ = l.onDevice.Close() // its numbers are not needed
		l.onDevice = nil
	}
}

// maxExponents sets dst to the largest exponents of the lanes.
func maxExponents(dst []byte, lanes []*laneGradient) {
	clear(dst)
	for _, l := range lanes {
		if l.onDevice != nil {
			l.onDevice.MaxExponents(dst)
		} else {
			l.grad.MaxExponents(dst)
		}
	}
}

// sumLanes rounds a part of the lanes' gradients, and adds them up.
func (t *Trainer) sumLanes(sum []int32, exps []byte, lanes []*laneGradient, part int) error {
	var onHost []allreduce.Lane
	var onDevice []DeviceGradient
	var noise []job.RandomKey
	for i, l := range lanes {
		noise = append(noise, job.NewRandomKey(t.cfg.Spec.Seed, job.ForRounding, t.state.Step, uint64(l.lane), uint64(part)))
		onHost = append(onHost, l.grad.Lane(noise[i]))
		onDevice = append(onDevice, l.onDevice)
		l.onDevice = nil
	}
	if r := t.cfg.Rounder; r != nil {
		return modelError(r.SumLanes(t.updater.quantizer, sum, exps, onDevice, noise))
	}
	t.updater.quantizer.SumLanes(sum, exps, onHost...)
	return nil
}

func (l *laneGradient) addTo(counters *allreduce.Counters) {
	counters[allreduce.Tokens] += l.tokens
	counters[allreduce.Examples] += l.examples
	counters.AddLoss(l.loss)
}

// keepOnly returns the gradients of this step and these lanes, new or from the cache, and removes all others.
func (c *laneCache) keepOnly(step uint64, lanes []int) (all []*laneGradient) {
	if c.gradients == nil {
		c.gradients = map[int]*laneGradient{}
	}
	for lane := range c.gradients {
		if c.step != step || !slices.Contains(lanes, lane) {
			c.evict(lane)
		}
	}
	c.step = step
	for _, lane := range lanes {
		if c.gradients[lane] == nil {
			c.gradients[lane] = &laneGradient{lane: lane, grad: c.buffer()}
		}
		all = append(all, c.gradients[lane])
	}
	return all
}

// hasStarted reports whether a lane of a step has been computed already, wholly or in part.
func (c *laneCache) hasStarted(step uint64) bool { return c.step == step && len(c.gradients) > 0 }

func (c *laneCache) evict(lane int) {
	l := c.gradients[lane]
	_ = l.close() // its numbers are not needed
	l.freeDevice()
	c.free = append(c.free, l.grad)
	delete(c.gradients, lane)
}

// reusesLanes reports whether a lane's gradient outlasts a failed sum. It does not if only a part of it is here, or if
// the device may have added it up.
func (t *Trainer) reusesLanes() bool { return t.updater.parts() == 1 && t.cfg.Rounder == nil }

// endStep removes what cannot be used again if the step's sum has failed: gradients that are not reusable, and passes
// that have not ended.
func (c *laneCache) endStep(reusable bool) {
	for lane, l := range c.gradients {
		if !reusable || l.backward != nil {
			c.evict(lane)
		}
	}
}

func (c *laneCache) buffer() *allreduce.Gradient {
	if n := len(c.free); n > 0 {
		b := c.free[n-1]
		c.free = c.free[:n-1]
		return b
	}
	return &allreduce.Gradient{}
}
