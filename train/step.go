package train

import (
	"context"
	"time"

	"carillon/engine"
	"carillon/train/roster"
)

// step runs one training step on roster r, and returns rank 0's directive.
//
// A step has the stages 0 to 5, of which only the last, the optimizer's update, changes the state. If a node dies
// before that, the next roster repeats the step, or fetches the gradient sum from a member that has it. A fatalError
// means that repeating the step would fail again.
func (t *Trainer) step(ctx context.Context, mesh Mesh, r roster.Roster) (directive, error) {
	defer t.cfg.Timeline.Begin(hostProcess, StepSpan)()

	done := t.replica.step()
	self := r.Members[mesh.Rank()]
	t.health.noteWork(done + 1)

	nodes := t.newCollectives(mesh, r)
	lanes := t.engine.Begin(done, self.Lanes)
	defer lanes.End()

	if err := t.gradient(ctx, lanes, nodes); err != nil {
		return directive{}, err
	}
	t.notePace(self, lanes.Timing())

	if err := t.update(ctx, nodes, self.Lanes); err != nil {
		return directive{}, err
	}
	return nodes.directive, nil
}

// gradient computes the gradient of the global batch, and leaves it in nodes.total.
//
// Stages 1 to 4 are repeated for each gradient bucket, so that only a few buckets of a large model are in memory.
// They form a pipeline: while the devices compute one bucket, the previous one is downloaded, and the one before
// that is all-reduced
// (cluster/PROTOCOL.md#the-all-reduce-hides-behind-the-backward-pass).
func (t *Trainer) gradient(ctx context.Context, lanes *engine.Step, nodes *collectives) error {
	// 0. If the loss compares the rows of all lanes, run their forward passes, and gather their outputs.
	if t.cfg.Model.BatchLoss != nil {
		err := lanes.Gather(ctx, func(outputs [][]float32) error { return nodes.allGather(ctx, outputs) })
		if err != nil {
			return engineError(err)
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
		sum, exps := t.updater.buffers(bucket)
		lanes.MaxExponents(exps)
		if err := nodes.agree(ctx, bucket, exps, counters, t.proposeDirective()); err != nil {
			return err
		}

		// 4, for the previous bucket: all-reduce its integers in the background. They have reached the host by now,
		// and stage 2 no longer needs the network.
		if bucket < last {
			background.start(func() error { return nodes.allReduce(ctx, bucket+1) })
		}

		// 3. Quantize each lane to integers, on the scale that the exponents set, and add them up.
		download, err := lanes.Quantize(bucket, sum, exps)
		if err != nil {
			return background.wait(engineError(err))
		}
		background.start(func() error { return engineError(download()) })
	}

	// 4. All-reduce the integers of bucket 0. The loop has already started that for all other buckets.
	if err := background.wait(nil); err != nil {
		return err
	}
	return nodes.allReduce(ctx, 0)
}

// update is stage 5: it runs the optimizer. All nodes have the same integers, so they get the same bits.
//
// The devices may begin the next step's forward pass on nextLanes while later layers are still being updated. The
// update also checks the state's hash, to detect bad memory. Until that check has passed, nothing that depends on
// the new weights leaves this node: no gradient, no checkpoint, and no state for a joiner
// (cluster/PROTOCOL.md#the-forward-pass-follows-the-update).
func (t *Trainer) update(ctx context.Context, nodes *collectives, nextLanes []int) error {
	if nodes.step == t.saving.current().final || t.saving.isEvaluationStep(nodes.step) {
		nextLanes = nil
	}

	var devices *engine.Update
	err := t.saving.changeState(func() error {
		defer t.cfg.Timeline.Begin(hostProcess, updateSpan)()

		devices = t.engine.BeginUpdate(ctx, t.replica.state.W, nodes.step, nextLanes)
		rec, err := t.replica.optimizerStep(nodes.total, devices)
		if err != nil {
			return err
		}

		nodes.describe(&rec.StepInfo)
		t.applyDirective(nodes.directive, rec)
		return nil
	})

	// Wait for the devices only now that changeState has released the state's lock. An emergency checkpoint needs
	// that lock, and must not be held up by a slow or hung device.
	deviceErr := fatal(devices.End())
	if err != nil {
		return err
	}
	if deviceErr != nil {
		return deviceErr
	}

	t.replica.setSeconds(time.Since(nodes.began).Seconds())
	return t.uploaded(t.replica.state.W)
}
