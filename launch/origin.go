package launch

import (
	"context"
	"fmt"
	"slices"

	"carillon/internal/version"
	"carillon/model/backend"
	"carillon/run"
)

// recordOrigin records the job's settings and this program. A resumed run keeps the programs that came before.
func (t *training) recordOrigin() {
	o := &t.run.Origin
	if earlier, err := run.Open(t.run.Dir); err == nil && t.plan.Resume {
		o.Programs = earlier.Origin.Programs
		t.recordXLAFlags(earlier.Origin.XLAFlags) // a finished job starts no node that would report them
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

// recordXLAFlags records the user's flags that a backend of the job has, and warns of them.
func (t *training) recordXLAFlags(flags string) {
	if flags != "" && t.run.Origin.XLAFlags == "" {
		t.run.Origin.XLAFlags = flags
		t.keepWarning(fmt.Sprintf("%s is %q: these flags may change the bits, so resuming or reproducing this run needs the same",
			backend.FlagsEnv, flags))
	}
}
