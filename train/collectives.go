package train

import (
	"context"
	"time"

	"carillon/allreduce"
	"carillon/job"
	"carillon/job/rng"
	"carillon/train/roster"
)

// memberTimeout is how long a node waits for members that report no progress. It matters only if a member's host
// hangs: a dead member is detected by its connection or its heartbeats, and a hung device by its own node.
const memberTimeout = 10 * time.Minute

// The names of the trainer's spans in Config.Timeline.
const (
	hostProcess   = "host"
	StepSpan      = "step"
	exponentsSpan = "exponents"
	allReduceSpan = "all-reduce"
	updateSpan    = "update"
)

// collectives are the operations of one step in which all members take part. They run one at a time, in the same order on
// every member.
type collectives struct {
	cfg      *Config
	updater  *updater
	server   *stateServer
	liveness *liveness
	finished func(directive, Record)
	mesh     Mesh
	roster   roster.Roster
	step     uint64 // counted from 1

	total     *gradientSum
	directive directive

	began      time.Time     // the start of the step
	reduced    time.Time     // the end of its last all-reduce
	computing  time.Duration // time from began to reduced that was spent on this node's own lanes
	sentBefore uint64        // mesh.BytesSent at the start of the step
}

// newCollectives returns the collectives of the next step.
func (t *Trainer) newCollectives(mesh Mesh, r roster.Roster) *collectives {
	step := t.replica.step() + 1

	return &collectives{
		cfg:        &t.cfg,
		updater:    t.updater,
		server:     t.server,
		liveness:   t.liveness,
		finished:   t.applyDirective,
		mesh:       mesh,
		roster:     r,
		step:       step,
		total:      t.updater.newSum(step, nil),
		began:      time.Now(),
		sentBefore: mesh.BytesSent(),
	}
}

// allGather exchanges the outputs of the forward pass, for a loss that compares all lanes. outputs is indexed by
// lane. The caller sets this node's entries, and allGather fills in those of the other members.
func (c *collectives) allGather(ctx context.Context, outputs [][]float32) error {
	c.computing = time.Since(c.began) // So far, the step has run only the forward pass.

	var lanes [][]int
	for _, m := range c.roster.Members {
		lanes = append(lanes, m.Lanes)
	}
	return c.gather(ctx, outputs, lanes)
}

// shareMemo exchanges what the members know of the examples that the next step draws again (engine.Memo). It is a step early, because
// that step's lanes may start during this one's update.
func (c *collectives) shareMemo(ctx context.Context) error {
	memo := c.cfg.Model.Memo
	memo.Begin(c.step - 1)

	examples := c.cfg.Data.Repeats(c.cfg.Sampler, c.step)
	if examples == nil || len(c.roster.Members) == 1 {
		return nil
	}

	// Each member's part has its own place.
	var told [][]float32
	var places [][]int
	for rank := range c.roster.Members {
		told = append(told, memo.Tell(examples))
		places = append(places, []int{rank})
	}

	if err := c.gather(ctx, told, places); err != nil {
		return err
	}
	for _, words := range told {
		memo.Learn(examples, words)
	}
	return nil
}

// gather runs the step's gather round. places lists the entries of values that each member sends.
func (c *collectives) gather(ctx context.Context, values [][]float32, places [][]int) error {
	c.mesh.Begin(c.step, gatherRound)
	c.cfg.maybeKill(c.step, job.DuringGather)

	ctx, cancel := c.liveness.untilStalled(ctx, memberTimeout) // The long timeout lets slower members finish their lanes.
	defer cancel()
	return allreduce.AllGather(ctx, c.mesh, values, places)
}

// round returns the number of the round of messages in which agree runs for a bucket. Rounds count up within a step,
// while the backward pass yields the buckets from last to first, so the last bucket has round 1. The bucket's
// all-reduce uses the following round.
func (c *collectives) round(bucket int) uint32 { return uint32(c.updater.buckets.Count() - bucket) }

// agree makes all members quantize a bucket with the same scales, so that their integers can be added. exps has one
// scale exponent for each block of gradient values, and agree replaces each by its maximum over all members.
//
// The same messages carry each member's counters, such as its loss, and rank 0's directive. agree stores the sum of
// the counters and the directive in c.
func (c *collectives) agree(ctx context.Context, bucket int, exps []byte, local allreduce.Counters, proposed directive) error {
	defer c.cfg.Timeline.Begin(hostProcess, exponentsSpan)()

	c.cfg.maybeKill(c.step, "")
	c.mesh.Begin(c.step, c.round(bucket))

	ctx, cancel := c.liveness.untilStalled(ctx, memberTimeout) // The long timeout lets slower members finish their lanes.
	defer cancel()

	counters, announced, err := allreduce.Agree(ctx, c.mesh, exps, local, proposed.encode())
	if err != nil {
		return err
	}

	c.total.counters = counters // The counters are the same for every bucket.
	if c.directive, err = parseDirective(announced); err != nil {
		return &allreduce.PeerError{Rank: 0, ID: c.mesh.ID(0), Err: err}
	}
	return nil
}

// allReduce all-reduces the quantized gradient of a bucket, and appends the result to c.total.
func (c *collectives) allReduce(ctx context.Context, bucket int) error {
	defer c.cfg.Timeline.Begin(hostProcess, allReduceSpan)()

	// Stop sending the training state to joining nodes while the all-reduce needs the network. With several
	// buckets an all-reduce is nearly always in progress, so pausing would leave those nodes no time at all.
	u := c.updater
	if u.buckets.Count() == 1 {
		defer c.server.pause()()
	}

	c.mesh.Begin(c.step, c.round(bucket)+1)
	ctx, cancel := c.liveness.untilStalled(ctx, stallTimeout)
	defer cancel()

	sum, exps := u.buffers(bucket)
	if err := allreduce.Sum(ctx, c.mesh, c.directive.Algorithm, u.quantizer, sum, exps, c.noise(bucket)); err != nil {
		return err
	}

	if c.total.canonical == nil {
		c.total.canonical = u.reserve(c.server.sumMemory(c.step, c.isAlone()))
	}
	return u.addBucket(c.total, bucket, sum, exps)
}

func (c *collectives) isAlone() bool { return c.mesh.Size() == 1 }

// noise returns the RNG key for requantizing the sum of a bucket.
func (c *collectives) noise(bucket int) rng.Key {
	return rng.NewKey(c.cfg.Spec.Seed, rng.ForRequantize, c.step-1, uint64(bucket))
}

// finishStep runs the optimizer's update, and passes on its record together with the directive. The caller holds the state's lock,
// so that no checkpoint of the step precedes its record.
func (c *collectives) finishStep(update func() (Record, error)) error {
	defer c.cfg.Timeline.Begin(hostProcess, updateSpan)()

	rec, err := update()
	if err != nil {
		return err
	}

	c.describe(&rec.StepInfo)
	c.finished(c.directive, rec)
	return nil
}

// describe sets the times, the traffic and the roster of the step.
func (c *collectives) describe(info *StepInfo) {
	info.Seconds = time.Since(c.began).Seconds()
	info.SumSeconds = (c.reduced.Sub(c.began) - c.computing).Seconds()
	info.BytesSent = c.mesh.BytesSent() - c.sentBefore
	info.Roster = c.roster.Number
	info.Nodes = c.mesh.Size()
}
