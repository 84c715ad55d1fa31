package train

import (
	"context"
	"time"

	"carillon/allreduce"
	"carillon/engine"
	"carillon/train/roster"
)

// step runs one training step on roster r with the optimizer o, and returns rank 0's directive.
//
// A step has the stages 0 to 5, of which only the last, the optimizer's update, changes the state. If a node dies
// before that, the next roster repeats the step, or fetches the gradient sum from a member that has it. A fatalError
// means that repeating the step would fail again.
func (t *Trainer) step(ctx context.Context, mesh Mesh, r roster.Roster, o optimizer) (directive, error) {
	defer t.cfg.Timeline.Begin(hostProcess, StepSpan)()

	done := t.replica.step()
	self := r.Members[mesh.Rank()]
	t.health.noteWork(done + 1)

	nodes := t.newCollectives(mesh, r)
	lanes := t.engine.Begin(done, self.Lanes)
	defer lanes.End()

	if err := t.gradient(ctx, lanes, nodes, o); err != nil {
		return directive{}, err
	}
	nodes.reduced = time.Now()
	t.notePace(self, lanes.Timing())

	// 5. Run the optimizer. All nodes have the same integers, so they get the same bits.
	nextLanes := self.Lanes
	if nodes.step == t.saving.current().final || t.saving.isEvaluationStep(nodes.step) {
		nextLanes = nil
	}
	if err := o.update(ctx, nodes, nextLanes); err != nil {
		return directive{}, err
	}

	t.replica.setSeconds(time.Since(nodes.began).Seconds())
	return nodes.directive, nil
}

// gradient computes the gradient of the global batch, and leaves it with the optimizer.
//
// Stages 1 to 4 are repeated for each gradient bucket, so that only a few buckets of a large model are in memory.
// They form a pipeline: while the devices compute one bucket, the sums of the previous one are added up, and the one before
// that is all-reduced
// (cluster/PROTOCOL.md#the-all-reduce-hides-behind-the-backward-pass).
func (t *Trainer) gradient(ctx context.Context, lanes *engine.Step, nodes *collectives, o optimizer) error {
	// 0. If the loss compares the rows of all lanes, run their forward passes, and gather their outputs.
	if t.cfg.Model.BatchLoss != nil {
		err := lanes.Gather(ctx, func(outputs [][]float32) error { return nodes.allGather(ctx, outputs) })
		if err != nil {
			return engineError(err)
		}
	}

	// If the nodes remember something about each example, they share it for the examples of the next step.
	if t.cfg.Model.Memo != nil {
		if err := nodes.shareMemo(ctx); err != nil {
			return err
		}
	}

	ctx, background := newBackground(ctx)
	defer background.stop()

	last := t.cfg.Model.Buckets.Count() - 1
	for bucket := last; bucket >= 0; bucket-- {
		// 1. Compute the gradient of each of this node's lanes, [size of the bucket]float32.
		began := time.Now()
		counters, err := lanes.Backward(ctx, bucket)
		nodes.computing += time.Since(began)

		// Wait for the download and the all-reduce of the earlier buckets. An error of Backward cancels them.
		if err := background.wait(engineError(err)); err != nil {
			return err
		}

		// 2. Agree with the other nodes on the scale for quantizing each block of 256 values: the largest exponent
		// that the block has in any lane. The same messages add up the counters (tokens, losses) and carry rank 0's
		// directive.
		_, exps := t.updater.buffers(bucket)
		lanes.MaxExponents(exps)
		if err := nodes.agree(ctx, bucket, exps, counters, t.proposeDirective()); err != nil {
			return err
		}
		if allreduce.IsNotFinite(exps) {
			return t.blameExamples(ctx, lanes, nodes)
		}

		// 4, for the previous bucket: all-reduce its integers in the background. They have been added up by now,
		// and stage 2 no longer needs the network.
		if bucket < last {
			background.start(func() error { return o.allReduce(ctx, nodes, bucket+1) })
		}

		// 3. Quantize each lane to integers, on the scale that the exponents set, and add them up.
		finish, err := o.sum(lanes, nodes, bucket)
		if err != nil {
			return background.wait(engineError(err))
		}
		background.start(func() error { return engineError(finish()) })
	}

	// 4. All-reduce the integers of bucket 0. The loop has already started that for all other buckets.
	if err := background.wait(nil); err != nil {
		return err
	}
	return o.allReduce(ctx, nodes, 0)
}
