package leader

import (
	"fmt"

	"carillon/cluster/wire"
	"carillon/internal/errcode"
)

// This file decides which nodes may take part in a job. Its functions only read a snapshot of the job, the view.

// mayTrain reports whether a node may be in a roster.
func (v *view) mayTrain(hb wire.NodeHeartbeat) bool { return !v.isOver(hb) && v.refusal(hb) == nil }

// speaksForJob reports whether the leader trusts the steps, evaluations and checkpoint chunks that a node reports. It
// trusts only current and former members. Even those lose its trust if their state predates a rollback, or if they
// may no longer take part in the job (cluster/PROTOCOL.md#v11-only-members-speak-for-the-job).
func (v *view) speaksForJob(hb wire.NodeHeartbeat) bool {
	return v.job.HasTrained(hb.ID) && !v.isOutdated(hb) && v.refusal(hb) == nil
}

// isOver reports whether a node has to exit, although nothing is wrong with it. Either its state predates a rollback,
// or it has obeyed an instruction to stop, but the job is no longer stopping. Its machine may start a new node.
func (v *view) isOver(hb wire.NodeHeartbeat) bool {
	return v.isOutdated(hb) || (hb.Stopped && v.job.Stop == nil)
}

// isOutdated reports whether the job has gone back to an older checkpoint since a node loaded its state.
func (v *view) isOutdated(hb wire.NodeHeartbeat) bool {
	return hb.Ready && hb.Generation != v.job.Generation
}

// refusal returns why a node can never take part in the job, or nil.
func (v *view) refusal(hb wire.NodeHeartbeat) error {
	if err := v.leftOutError(hb); err != nil {
		return err
	}

	if !v.fitsRecipe(hb.Kind) {
		return fmt.Errorf("%s on %s is of the kind %q, and device_kind is %q; change the key, or use another machine",
			hb.ID, hb.Host, hb.Kind, v.spec.DeviceKind)
	}

	j := v.job
	hasOtherIdentity := hb.Identity != "" && j.Info.Identity != "" && hb.Identity != j.Info.Identity
	if hasOtherIdentity {
		return fmt.Errorf("%s does not have this job's recipe, base model or data (identity %.16s, expected %.16s); "+
			"start it with the same ones", hb.ID, hb.Identity, j.Info.Identity)
	}

	want := j.Fingerprint
	fingerprintsKnown := j.Incarnation > 0 && want.Hash != "" && hb.Fingerprint != ""
	hasOtherBackend := fingerprintsKnown && hb.Fingerprint != want.Hash
	if !hasOtherBackend || v.spec.Mixed {
		return nil
	}

	if want.Node == "" { // The job's fingerprint comes from a checkpoint.
		return fmt.Errorf("the compute backend of %s on %s gives different bits than the one that began this job "+
			"(fingerprint %.16s, expected %.16s); %w", hb.ID, hb.Host, hb.Fingerprint, want.Hash, ErrOtherBackend)
	}
	return fmt.Errorf("the compute backends of two hosts give different bits: %s on %s (fingerprint %.16s) and %s on %s (%.16s); %w",
		want.Node, want.Host, want.Hash, hb.ID, hb.Host, hb.Fingerprint, ErrOtherBackend)
}

// ErrOtherBackend is in the chain of the error if a node's backend computes different bits from the job's.
var ErrOtherBackend = errcode.New(errcode.OtherBackend,
	"use identical machines, the same backend and the same CARILLON_XLA_FLAGS, "+
		"or continue with mixed: true, whose result is not reproducible")
