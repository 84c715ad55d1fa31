package checkpoint

import (
	"context"

	"carillon/job"
	"carillon/objstore"
)

// Copy makes the checkpoint m the newest checkpoint of the job id in the store to, which may be the same as from.
// It verifies every chunk, and does not modify the source. The copy has no fingerprint, so any backend may
// continue from it. No node may be training the job id.
func Copy(ctx context.Context, from objstore.Store, m Manifest, to objstore.Store, id job.ID) error {
	head, err := Claim(ctx, to, id, Head{Ledger: "copy", Term: 1})
	if err != nil {
		return err
	}

	err = eachChunk(ctx, m, func(ctx context.Context, i int, r Range) error {
		chunk := make([]byte, r.To-r.From)
		if err := readChunk(ctx, from, m, i, chunk); err != nil {
			return err
		}
		_, err := PutChunk(ctx, to, id, m.Generation, m.Step, chunk)
		return err
	})
	if err != nil {
		return err
	}

	m.Job = id
	m.Incarnation = head.Incarnation
	m.Fingerprint = ""
	_, err = Commit(ctx, to, head, m)
	return err
}
