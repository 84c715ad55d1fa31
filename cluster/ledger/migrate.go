package ledger

import "carillon/job"

// This file has all that this package knows of its earlier versions (FORMAT.md#earlier-versions). Their entries and snapshots are
// converted in memory. Raft replaces them on disk in its own time, so there is no conversion that a kill could interrupt.

const (
	// oldestVersion is the first version that this program reads.
	oldestVersion = 4
	// recordedStrikesVersion is the first version with State.RecordedStrikes.
	recordedStrikesVersion = 8
	// claimBackupVersion is the first version in which a claim raises State.Revision.
	claimBackupVersion = 9
)

// decodeAnyState parses a snapshot of this version or an earlier one. Each version has only added fields, whose zero values mean what
// their absence did.
func decodeAnyState(data []byte) (State, error) {
	var stored struct {
		State

		// Some programs of version 7 had this precursor of RecordedStrikes. It concerns only nodes that ran before the upgrade.
		Struck []job.NodeID `json:"struck"`
	}
	if err := decodeKnown(data, &stored); err != nil {
		return State{}, err
	}

	stored.Version = Version
	return stored.State, nil
}

// undoLaterRules takes back what Apply has changed by rules that the entry's version did not have. A coordinator that replays an old
// log thereby gets the same state as one that restores an old snapshot. before is the state without the entry.
func (s *State) undoLaterRules(e Entry, before *State) {
	isFromLog := e.Version != 0
	if isFromLog && e.Version < recordedStrikesVersion {
		s.RecordedStrikes = before.RecordedStrikes
	}
	if isFromLog && e.Version < claimBackupVersion && e.Claim != nil {
		s.Revision = before.Revision
	}
}
