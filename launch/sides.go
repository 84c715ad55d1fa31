package launch

import (
	"context"
	"errors"
	"io"
	"os"

	"carillon/cluster/history"
	"carillon/internal/durable"
	"carillon/objstore"
	"carillon/run"
)

// recordSides records for later forks which examples the job trains on, and which it holds out.
func (t *training) recordSides(ctx context.Context) error {
	if t.spec.IsFitted() {
		return nil
	}
	if t.plan.Resume && t.hasSides() {
		return nil // The file also has the examples of the job's ancestors, which this plan does not know.
	}

	sides, err := t.plan.Sides(ctx, t.env)
	if err != nil {
		return err
	}
	return t.run.SaveSides(sides)
}

func (t *training) hasSides() bool {
	_, err := t.run.Sides()
	return err == nil
}

// syncSides copies that record to a store outside the run's directory, or from there if the job is resumed in a new directory.
func (t *training) syncSides(ctx context.Context) error {
	if _, isLocal := t.runner().(Local); isLocal && t.spec.Store == "" {
		return nil
	}

	key := history.SplitKey(t.run.Job, t.run.Identity)
	path := t.run.Path(run.SplitFile)

	if t.hasSides() {
		encoded, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return objstore.PutOnce(ctx, t.store, key, encoded)
	}

	r, _, err := t.store.Get(ctx, key, 0, -1)
	if errors.Is(err, objstore.ErrNotExist) {
		return nil // An earlier version has begun the job.
	}
	if err != nil {
		return err
	}
	defer r.Close()

	encoded, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return durable.WriteFile(path, encoded, 0o644)
}
