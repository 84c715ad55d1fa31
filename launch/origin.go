package launch

import (
	"context"
	"slices"

	"carillon/internal/version"
	"carillon/run"
)

// recordOrigin records the job's settings and this program. A resumed run keeps the programs that came before.
func (t *training) recordOrigin() {
	o := &t.run.Origin
	if earlier, err := run.Open(t.run.Dir); err == nil && t.plan.Resume {
		o.Programs = earlier.Origin.Programs
	}
	o.Spec = t.spec.Encode()
	if !slices.Contains(o.Programs, version.Program()) {
		o.Programs = append(o.Programs, version.Program())
	}
}

// recordCheckpoint records the fingerprint in the job's last checkpoint, and its digest if no export follows. Without a
// checkpoint the record only lacks them.
func (t *training) recordCheckpoint(ctx context.Context) {
	if m, err := newestManifest(ctx, t.store, t.run.Job); err == nil {
		t.run.Origin.Fingerprint = m.Fingerprint
		if t.NoResult && m.Step == t.run.Steps {
			t.run.Digest = m.Digest
		}
	}
}
