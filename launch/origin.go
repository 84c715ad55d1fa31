package launch

import (
	"context"
	"fmt"
	"slices"

	"carillon/internal/version"
	"carillon/model/backend"
	"carillon/run"
)

// recordOrigin records the job's spec and this program's version. A resumed run keeps the earlier versions, too.
func (t *training) recordOrigin() {
	o := &t.run.Origin
	if earlier, err := run.Open(t.run.Dir); err == nil && t.plan.Resume {
		o.Programs = earlier.Origin.Programs
		t.recordXLAFlags(earlier.Origin.XLAFlags) // A finished job starts no node that would report its flags.
	}

	o.Spec = t.spec.Encode()
	if !slices.Contains(o.Programs, version.Program()) {
		o.Programs = append(o.Programs, version.Program())
	}
}

// recordCheckpoint copies the fingerprint of the job's last checkpoint to the record, and also the digest if no export
// follows. A missing checkpoint is not an error.
func (t *training) recordCheckpoint(ctx context.Context) {
	if m, err := newestManifest(ctx, t.store, t.run.Job); err == nil {
		t.run.Origin.Fingerprint = m.Fingerprint
		if t.NoResult && m.Step == t.run.Steps {
			t.run.Digest = m.Digest
		}
	}
}

// recordXLAFlags records the user's XLA flags that one of the job's backends runs with, and warns about them once.
func (t *training) recordXLAFlags(flags string) {
	if flags != "" && t.run.Origin.XLAFlags == "" {
		t.run.Origin.XLAFlags = flags
		t.keepWarning(fmt.Sprintf("%s is %q: these flags may change the bits, so resuming or reproducing this run needs the same",
			backend.FlagsEnv, flags))
	}
}
