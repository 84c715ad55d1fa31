package checkpoint

import (
	"context"

	"carillon/job"
	"carillon/objstore"
)

// Copy makes a checkpoint the newest one of the job id in another store, or in the same. It verifies every chunk, and
// only reads the source. The copy has no fingerprint, so any backend may continue from it. No node may be training id.
func Copy(ctx context.Context, from objstore.Store, m Manifest, to objstore.Store, id job.ID) error {
	head, err := Claim(ctx, to, id, Head{Ledger: "copy", Term: 1})
	if err != nil {
		return err
	}
	err = eachChunk(ctx, m, func(ctx context.Context, i int, r Range) error {
		chunk := make([]byte, r.To-r.From)
		err := readChunk(ctx, from, m, i, chunk)
		if err == nil {
			_, err = PutChunk(ctx, to, id, m.Generation, m.Step, chunk)
		}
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
