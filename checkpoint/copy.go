package checkpoint

import (
	"context"
	"errors"
	"slices"

	"carillon/job"
	"carillon/objstore"
)

// Copy copies the checkpoint m from src to dst, and makes it the newest checkpoint of the job with the given ID. That
// job must not be training. The two stores may be the same.
//
// Copy verifies every chunk, and does not modify the original. The copy has no fingerprint, so any backend may
// continue from it. The caller may have changed what m says about the job, such as its identity. If m names a best
// checkpoint, the copy names that of the same step in the job.
func Copy(ctx context.Context, src objstore.Store, m Manifest, dst objstore.Store, id job.ID) error {
	head, err := Claim(ctx, dst, id, Head{Ledger: "copy", Identity: m.Identity, Term: 1})
	if err != nil {
		return err
	}

	err = eachChunk(ctx, m, func(ctx context.Context, i int, r Range) error {
		chunk := make([]byte, r.To-r.From)
		if err := readChunk(ctx, src, m, i, chunk); err != nil {
			return err
		}
		_, err := PutChunk(ctx, dst, id, head.Generation, m.Step, chunk)
		return err
	})
	if err != nil {
		return err
	}

	if m.BestSoFar != nil {
		best := *m.BestSoFar
		best.Name = Name(head.Generation, m.Step)
		if best.Best.Step != m.Step {
			if best.Name, err = nameInCopy(ctx, dst, id, head, best.Best.Step); err != nil {
				return err
			}
		}
		m.BestSoFar = &best
	}

	m.Job = id
	m.Generation = head.Generation
	m.Incarnation = head.Incarnation
	m.Fingerprint = ""
	_, err = Commit(ctx, dst, head, m)
	return err
}

// nameInCopy returns the name of a step's checkpoint in the job that is copied to. An earlier copy may be of an earlier generation.
func nameInCopy(ctx context.Context, store objstore.Store, id job.ID, head Head, step uint64) (string, error) {
	present, err := List(ctx, store, id)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return "", err
	}

	for _, m := range slices.Backward(present) {
		if m.Step == step {
			return m.Name(), nil
		}
	}
	return Name(head.Generation, step), nil
}
