package ledger

import (
	"encoding/json"
	"fmt"

	"carillon/train/roster"
)

// Upgrade hands an open job to the leader's version of Carillon, which may compute other bits than the version that has submitted it
// (cluster/PROTOCOL.md#an-upgrade-is-recorded).
type Upgrade struct {
	Spec       json.RawMessage `json:"spec"`       // the job's spec, with one more job.Upgrade
	Step       uint64          `json:"step"`       // the step of that job.Upgrade
	Submission string          `json:"submission"` // a new random id, so that no node of the earlier version takes part
}

// upgrade applies u. The job keeps its identity, its checkpoints and its place in the queue.
func (j *Job) upgrade(u Upgrade) error {
	if u.Step != j.SavedStep() {
		return fmt.Errorf("upgrade after step %d: the newest checkpoint is of step %d: %w", u.Step, j.SavedStep(), ErrVoid)
	}

	j.Info.Spec = u.Spec
	j.Submission = u.Submission
	j.forgetFingerprint()

	j.Former = formerMembers(j, roster.Roster{})
	j.Roster = j.Roster.Emptied()
	if !j.IsCancelled() {
		j.Stop = nil // The nodes that were leaving are gone.
	}
	return nil
}

// forgetFingerprint lets the job's next node set the fingerprint, because another version has another one on the same hardware.
func (j *Job) forgetFingerprint() {
	j.Info.DeviceSettings = j.DeviceSettings()
	j.Fingerprint = Fingerprint{}
}
