package train

import (
	"slices"

	"carillon/allreduce"
	"carillon/shard"
)

// laneGradient is what one lane contributes to a step.
type laneGradient struct {
	lane     int
	started  bool                // its forward pass has run
	backward Backward            // nil after the last part
	grad     *allreduce.Gradient // one part's gradient, summed over the lane's target tokens
	onDevice DeviceGradient      // with a Rounder, in place of grad, until the lanes are added up
	loss     float32             // summed likewise
	paused   Paused              // backward, for a task with groups
	examples int
	counters allreduce.Counters // without loss
	padded   int                // tokens of its batch, with padding
}

// laneCache holds the lane gradients of one step. If the sum fails and the next roster
// gives this node some of the same lanes, they are not computed again.
type laneCache struct {
	step      uint64
	gradients map[int]*laneGradient // by lane
	free      []*allreduce.Gradient // memory for further gradients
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

// countersOf returns the counters of a batch without groups, apart from its loss.
func countersOf(b *shard.Batch) allreduce.Counters {
	return allreduce.Counters{allreduce.Tokens: b.Predicted(), allreduce.Examples: int64(b.Real)}
}

func (l *laneGradient) addTo(counters *allreduce.Counters) {
	counters.Add(l.counters)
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
