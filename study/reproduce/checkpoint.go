package reproduce

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"carillon"
	"carillon/checkpoint"
	"carillon/job"
	"carillon/objstore"
	"carillon/objstore/open"
	"carillon/run"
)

// ErrNoStore means that the run's checkpoints are needed, but cannot be read.
var ErrNoStore = errors.New("the run's store cannot be read")

// openStore opens the run's store. It does not create a missing one.
func (x *reproduction) openStore(ctx context.Context) (objstore.Store, error) {
	if x.Store == "" && !run.IsTrustedStore(x.spec.Store) {
		return nil, fmt.Errorf("its recipe names %s, and an address with options is used only if you give it yourself", x.spec.Store)
	}

	address := cmp.Or(x.Store, x.spec.Store, x.run.Path(run.StoreDir))
	if _, err := os.Stat(address); err != nil && open.IsLocal(address) {
		return nil, err
	}
	return open.Interactive(ctx, address)
}

// checkpoints opens the original run's store, and lists the checkpoints that training can start from. Unreadable
// checkpoints cause a warning, or an error if none can be read.
func (x *reproduction) checkpoints(ctx context.Context) (objstore.Store, []checkpoint.Manifest, error) {
	store, err := x.openStore(ctx)
	if err != nil {
		return nil, nil, job.BadInput(fmt.Errorf("%w: %w", ErrNoStore, err))
	}

	all, err := checkpoint.List(ctx, store, x.run.Job)
	if err != nil {
		if len(all) == 0 {
			return nil, nil, job.BadInput(fmt.Errorf("%w: %w", ErrNoStore, err))
		}
		x.result.warn("some checkpoints cannot be read: %v", err)
	}

	isUnusable := func(m checkpoint.Manifest) bool { return m.Identity != x.run.Identity || m.Step == 0 }
	return store, slices.DeleteFunc(all, isUnusable), nil
}

// addDigestsOfCheckpoints is for a run whose metrics file lacks some steps. A checkpoint's manifest also records
// the digest of its step, so those digests are added to the expected ones in x.want.
func (x *reproduction) addDigestsOfCheckpoints(ctx context.Context) {
	_, all, err := x.checkpoints(ctx)
	if err != nil {
		x.result.warn("%s lacks steps, and %v", run.MetricsFile, err)
	}
	for _, m := range all {
		x.want[m.Step] = cmp.Or(x.want[m.Step], m.Digest)
	}
}

// copyCheckpoint copies the original run's checkpoint of step Options.From to the store of the reproduction, and
// makes the plan resume from it. It does nothing if the reproduction starts from the beginning.
func (x *reproduction) copyCheckpoint(ctx context.Context) error {
	if x.From == 0 {
		return nil
	}

	from, all, err := x.checkpoints(ctx)
	if err != nil {
		return err
	}
	start, err := x.findStart(all)
	if err != nil {
		return err
	}

	if want := x.want[x.From]; want != "" && start.Digest != want {
		x.result.differsAt(x.From)
		x.result.add(Record, "the checkpoint of step %d has the digest %.12s, and the run has recorded %.12s", x.From, start.Digest, want)
		return nil
	}

	x.env.Progress("copying the checkpoint", 0, 0)
	x.plan.Resume = true
	if err := x.copyToNewStore(ctx, from, start); err != nil {
		return fmt.Errorf("copy the checkpoint of step %d: %w", x.From, err)
	}
	return nil
}

// copyToNewStore stores a checkpoint and the tokenized data for the new job.
func (x *reproduction) copyToNewStore(ctx context.Context, from objstore.Store, start checkpoint.Manifest) error {
	to, err := x.newStore(ctx)
	if err != nil {
		return err
	}

	return checkpoint.Copy(ctx, from, start, to, x.plan.Recipe.Name)
}

// findStart returns the checkpoint of step x.From, or the newest if a rollback has left several of that step. If there is
// none, the error lists the usable steps.
func (x *reproduction) findStart(all []checkpoint.Manifest) (checkpoint.Manifest, error) {
	steps := []uint64{0}
	for _, m := range slices.Backward(all) {
		if m.Step == x.From {
			return m, nil
		}
		if m.Step < x.want.last() {
			steps = append(steps, m.Step)
		}
	}

	slices.Sort(steps)
	return checkpoint.Manifest{}, job.BadInput(fmt.Errorf("the run has no checkpoint of step %d; you can start from steps %v "+
		"(the recipe's save_steps and save_total_limit keep more)", x.From, slices.Compact(steps)))
}

// newStore opens the store that the runner will train with.
func (x *reproduction) newStore(ctx context.Context) (objstore.Store, error) {
	address := filepath.Join(x.Out, run.StoreDir)
	if c, ok := x.Runner.(carillon.Cluster); ok && c.Client != nil {
		cluster, err := c.Client.Await(ctx)
		if err != nil {
			return nil, err
		}
		address = cluster.Store
	}
	return open.Interactive(ctx, address)
}
