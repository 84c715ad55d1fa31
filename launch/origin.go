package launch

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"carillon/backend"
	"carillon/internal/version"
	"carillon/run"
)

// recordOrigin records the job's spec and this program's version. A resumed run keeps the earlier versions, too.
func (t *training) recordOrigin() {
	o := &t.run.Origin
	if earlier, err := run.Open(t.run.Dir); err == nil && t.plan.Resume {
		o.Programs = earlier.Origin.Programs
		u, isUpgraded := t.spec.LastUpgrade()
		getsNewFingerprint := isUpgraded && u.Step == t.resumedStep
		if earlier.Origin.Fingerprint != "" && !getsNewFingerprint {
			o.Backend = cmp.Or(earlier.Origin.Backend, o.Backend) // It belongs to the fingerprint, which a job keeps.
		}

		// Keep the earlier XLA flags. If the job has already finished, no node will start and report them.
		t.recordXLAFlags(earlier.Origin.XLAFlags)
	}

	o.Spec = t.spec.Encode()
	if !slices.Contains(o.Programs, version.Program()) {
		o.Programs = append(o.Programs, version.Program())
	}
}

// recordCheckpoint copies the backend's fingerprint and settings from the job's newest checkpoint into the run's record. It does
// nothing if there is no readable checkpoint.
func (t *training) recordCheckpoint(ctx context.Context) {
	m, err := newestManifest(ctx, t.store, t.run.Job)
	if err != nil {
		return
	}
	t.run.Origin.Fingerprint = m.Fingerprint
	t.run.Origin.DeviceSettings = m.DeviceSettings

	// A cluster upgrades its jobs by itself, so only the checkpoint knows at which step.
	if saved, err := savedSpec(m, t.run.Dir); err == nil && saved.IsUpgraded() {
		t.spec.Upgrades = saved.Upgrades
		t.run.Origin.Spec = t.spec.Encode()
		t.recordUpgrades(saved)
	}

	// The digest of the final state is normally recorded by the export, which NoResult skips.
	if t.NoResult && m.Step == t.run.Steps {
		t.run.Digest = m.Digest
	}
}

// recordXLAFlags records custom XLA flags in the run, and warns that they may change the bits. Only the first
// non-empty flags are recorded.
func (t *training) recordXLAFlags(flags string) {
	if flags != "" && t.run.Origin.XLAFlags == "" {
		t.run.Origin.XLAFlags = flags
		t.keepWarning(fmt.Sprintf("%s is %q: these flags may change the bits, so resuming or reproducing this run needs the same",
			backend.FlagsEnv, flags))
	}
}
