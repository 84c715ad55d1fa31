package train

import (
	"context"
	"fmt"

	"carillon/allreduce"
	"carillon/job"
	"carillon/shard"
)

// laneGradient is what one lane contributes to a step.
type laneGradient struct {
	lane             int
	backward         Backward  // nil after the last part
	grad             []float32 // one part's gradient, summed over the lane's tokens with loss
	loss             float32   // summed alike
	tokens, examples int64
}

// laneCache holds the lane gradients of one step. If the sum fails and the next roster
// gives this node some of the same lanes, they are not computed again.
type laneCache struct {
	step      uint64
	gradients map[int]*laneGradient // by lane
	free      [][]float32           // memory for further gradients
	batch     shard.Batch
}

// gradients computes a part of the lanes' gradients, and their counters. Lanes without examples
// are left out. It stops when ctx ends, because then this step's sum has failed.
func (t *Trainer) gradients(ctx context.Context, step uint64, lanes []int, part int) ([]*laneGradient, allreduce.Counters, error) {
	t.lanes.evictExcept(step, lanes)
	var counters allreduce.Counters
	out := make([]*laneGradient, 0, len(lanes))
	for _, lane := range lanes {
		if ctx.Err() != nil {
			return nil, counters, context.Cause(ctx)
		}
		l, err := t.gradient(step, lane, part)
		if err != nil {
			return nil, counters, fatal(fmt.Errorf("gradient of lane %d: %w", lane, err))
		}
		t.work.Add(1)
		if l.examples > 0 {
			out = append(out, l)
			l.addTo(&counters)
		}
	}
	return out, counters, nil
}

// gradient returns a part of a lane's gradient, from the cache if it is there.
func (t *Trainer) gradient(step uint64, lane, part int) (l *laneGradient, err error) {
	if l, err = t.lane(step, lane); err != nil || l.backward == nil {
		return l, err
	}
	l.grad = l.grad[:t.updater.partSize(part)]
	if l.loss, err = l.backward.Next(l.grad); err != nil || part > 0 {
		return l, err
	}
	return l, l.close()
}

// prepare computes the gradient of one more lane for the next step, while other members catch up. It
// reports whether there was one. Of a gradient in parts, it runs only the forward pass.
func (t *Trainer) prepare(lanes []int) (more bool, err error) {
	if t.finished() {
		return false, nil
	}
	step := t.state.Step
	t.lanes.evictExcept(step, lanes)
	for _, lane := range lanes {
		if t.lanes.gradients[lane] != nil {
			continue
		}
		if err := t.upload(); err != nil {
			return false, err
		}
		if t.updater.parts() == 1 {
			_, err = t.gradient(step, lane, 0)
		} else {
			_, err = t.lane(step, lane)
		}
		t.work.Add(1)
		return true, fatal(err)
	}
	return false, nil
}

// lane returns a lane whose forward pass has run, from the cache if it is there.
func (t *Trainer) lane(step uint64, lane int) (l *laneGradient, err error) {
	if l = t.lanes.gradients[lane]; l != nil {
		return l, nil
	}
	if l, err = t.startLane(step, lane); err != nil {
		return nil, err
	}
	t.lanes.gradients[lane] = l
	return l, nil
}

// startLane runs a lane's batch, if it has examples.
func (t *Trainer) startLane(step uint64, lane int) (*laneGradient, error) {
	c := &t.lanes
	t.cfg.Data.Batch(&c.batch, t.cfg.Plan, step, lane)
	l := &laneGradient{lane: lane, examples: int64(c.batch.Real)}
	if l.examples == 0 {
		return l, nil
	}
	l.tokens, l.grad = c.batch.Predicted(), c.buffer(len(t.updater.sum))
	dropout := job.NewRandomKey(t.cfg.Spec.Seed, job.ForDropout, step, uint64(lane))
	var err error
	l.backward, err = t.cfg.Model.Start(&c.batch, dropout)
	return l, err
}

// close ends the backward pass, if it has not ended.
func (l *laneGradient) close() error {
	if l.backward == nil {
		return nil
	}
	defer func() { l.backward = nil }()
	return l.backward.Close()
}

// withNoise adds to each lane's gradient the random key for rounding it.
func withNoise(lanes []*laneGradient, seed, step uint64, part int) (all []allreduce.Lane) {
	for _, l := range lanes {
		all = append(all, allreduce.Lane{Gradient: l.grad, Noise: job.NewRandomKey(seed, job.ForRounding, step, uint64(l.lane), uint64(part))})
	}
	return all
}

func (l *laneGradient) addTo(counters *allreduce.Counters) {
	counters[allreduce.Tokens] += l.tokens
	counters[allreduce.Examples] += l.examples
	counters.AddLoss(l.loss)
}

// evictExcept removes all gradients except the ones for this step and these lanes.
func (c *laneCache) evictExcept(step uint64, lanes []int) {
	if c.gradients == nil {
		c.gradients = map[int]*laneGradient{}
	}
	wanted := make(map[int]bool, len(lanes))
	for _, l := range lanes {
		wanted[l] = true
	}
	for lane := range c.gradients {
		if c.step != step || !wanted[lane] {
			c.evict(lane)
		}
	}
	c.step = step
}

func (c *laneCache) evict(lane int) {
	l := c.gradients[lane]
	_ = l.close() // its numbers are not needed
	if l.grad != nil {
		c.free = append(c.free, l.grad)
	}
	delete(c.gradients, lane)
}

// endStep removes what cannot be used again if the step's sum has failed: gradients of which only a
// part is here, and passes that have not ended.
func (c *laneCache) endStep(parts int) {
	for lane, l := range c.gradients {
		if parts > 1 || l.backward != nil {
			c.evict(lane)
		}
	}
}

func (c *laneCache) buffer(size int) []float32 {
	if n := len(c.free); n > 0 {
		b := c.free[n-1]
		c.free = c.free[:n-1]
		return b
	}
	return make([]float32, size)
}
