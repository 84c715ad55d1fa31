package lineage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"carillon/checkpoint"
	"carillon/data"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/objstore"
	"carillon/objstore/open"
	"carillon/run"
)

// Parent is the run that a job is forked from. Nothing of it is changed.
type Parent struct {
	*run.Run
	Spec job.Spec // its settings, with the derived ones
	Step uint64   // the step after which the fork begins
}

// OpenParent opens the run that a value of fork_from names. It needs the run's store only if that value has no step, and the run
// has not ended.
func OpenParent(ctx context.Context, forkFrom string) (_ *Parent, err error) {
	dir, step := job.SplitForkPoint(forkFrom)
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}

	p := &Parent{Step: step}
	if p.Run, err = run.Open(dir); err != nil {
		return nil, err
	}
	if p.IsFitted() {
		return nil, fmt.Errorf("%s has no checkpoints, because method %s runs no steps", dir, p.Method)
	}
	if p.Spec, err = recipe.DecodeSpec(p.Origin.Spec); err != nil {
		return nil, fmt.Errorf("%s: origin.spec: %w", p.Path(run.RecordFile), err)
	}

	p.CompleteLineage()

	hasEnded := p.State != job.Running && p.State != job.Failed
	if p.Step == 0 && hasEnded {
		p.Step = p.Steps
	}
	if p.Step == 0 {
		_, kept, err := p.Checkpoints(ctx, "")
		if err != nil {
			return nil, err
		}
		p.Step = kept[len(kept)-1].Step
	}
	return p, nil
}

// Digest returns the digest of the parent's state after p.Step. It needs the store only if the run's metrics lack that step.
func (p *Parent) Digest(ctx context.Context) (string, error) {
	curve, err := p.Curve()
	if err != nil {
		return "", err
	}
	for _, m := range curve {
		if m.Step == p.Step {
			return m.Digest, nil
		}
	}

	_, kept, err := p.Checkpoints(ctx, "")
	if err != nil {
		return "", err
	}
	m, err := p.Find(kept, p.Step)
	return m.Digest, err
}

// FindSides returns the examples that the parent has trained on and held out. If it has not recorded them, they come from its data
// files. If those have changed, the result is empty.
func (p *Parent) FindSides(ctx context.Context, env run.Env) (job.Sides, error) {
	sides, err := p.Sides()
	if !errors.Is(err, fs.ErrNotExist) {
		return sides, err
	}

	settings, err := p.Settings()
	if err != nil {
		return job.Sides{}, err
	}

	corpus, err := corpusOf(ctx, env, p.Run, settings.Spec())
	if err != nil {
		return job.Sides{}, ctx.Err()
	}
	return corpus.Sides(ctx, job.Sides{})
}

// CheckSplit returns an error if a fork is meant to keep the split of one of the parent's files, but FindSides has found none.
func (p *Parent) CheckSplit(fork job.Spec, sides job.Sides) error {
	if len(sides.Trained) > 0 || !data.SplitsAlike(data.ReadSettingsOf(p.Spec), data.ReadSettingsOf(fork)) {
		return nil
	}

	settings, err := p.Settings()
	if err != nil {
		return err
	}

	if !slices.ContainsFunc(fork.Datasets, func(d job.Dataset) bool { return !d.Replay && hasDataset(settings.Spec(), d) }) {
		return nil
	}
	return fmt.Errorf("%s has no %s, and its data now gives other examples, so the fork would validate on some that it has trained on: "+
		"restore its files and put new records into another, or validate on test_datasets instead of a split", p.Dir, run.SplitFile)
}

// ErrUntrustedStore says that a parent's store has an address with options, and that the user has not named it (run.IsTrustedStore).
var ErrUntrustedStore = errors.New("an address with options is used only if the fork has the same store")

// Checkpoints opens the parent's store, and returns at least one checkpoint, in the order of their steps. ownStore is the address of
// a store that the user has named, or "".
func (p *Parent) Checkpoints(ctx context.Context, ownStore string) (objstore.Store, []checkpoint.Manifest, error) {
	settings, err := p.Settings()
	if err != nil {
		return nil, nil, err
	}

	address := run.StoreOf(settings.Spec().Saving)
	if !run.IsTrustedStore(address) && address != ownStore {
		return nil, nil, fmt.Errorf("the checkpoints of %s are in %s, and %w", p.Dir, address, ErrUntrustedStore)
	}
	if _, err := os.Stat(address); err != nil && open.IsLocal(address) {
		return nil, nil, fmt.Errorf("the checkpoints of %s are gone: %w", p.Dir, err)
	}

	store, err := open.Interactive(ctx, address)
	if err != nil {
		return nil, nil, err
	}

	// A damaged manifest matters only if it is the one that the fork needs.
	kept, listErr := checkpoint.List(ctx, store, p.Job)
	kept = slices.DeleteFunc(kept, func(m checkpoint.Manifest) bool { return m.Identity != p.Identity || m.Step == 0 })
	if len(kept) == 0 {
		return nil, nil, errors.Join(fmt.Errorf("%s has no checkpoint", p.Dir), listErr)
	}

	// After a rollback, only the newest generation of a step counts.
	slices.Reverse(kept)
	slices.SortStableFunc(kept, func(a, b checkpoint.Manifest) int { return cmp.Compare(a.Step, b.Step) })
	return store, slices.CompactFunc(kept, func(a, b checkpoint.Manifest) bool { return a.Step == b.Step }), nil
}

// Find returns the checkpoint of a step among those from Checkpoints. The error lists their steps.
func (p *Parent) Find(kept []checkpoint.Manifest, step uint64) (checkpoint.Manifest, error) {
	var steps []uint64
	for _, m := range kept {
		if m.Step == step {
			return m, nil
		}
		steps = append(steps, m.Step)
	}

	return checkpoint.Manifest{}, fmt.Errorf("%s has no checkpoint of step %d; it has kept those of the steps %v "+
		"(save_steps and save_total_limit keep more)", p.Dir, step, steps)
}
