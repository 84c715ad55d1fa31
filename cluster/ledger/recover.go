package ledger

import (
	"crypto/rand"
	"io"
	"os"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
)

// This file starts a new ledger from the state of one that has lost its majority.

// ReadState returns the state in a voter's directory. Like raft.RecoverCluster, it also applies the entries that may not have been
// committed. It reads a copy, so the voter may be running.
func ReadState(dir string) (State, error) {
	scratch, err := os.MkdirTemp("", "carillon-ledger-")
	if err != nil {
		return State{}, err
	}
	defer os.RemoveAll(scratch)
	if err := os.CopyFS(scratch, os.DirFS(dir)); err != nil {
		return State{}, err
	}

	state, index, err := readSnapshot(scratch)
	if err != nil {
		return State{}, err
	}

	meta := &metadb.BoltMetaDB{}
	defer meta.Close()
	log, err := wal.Open(Config{Dir: scratch}.logDir(), wal.WithMetaStore(meta), wal.WithSegmentSize(segmentSize),
		wal.WithLogger(nullLogger()))
	if err != nil {
		return State{}, err
	}
	defer log.Close()

	err = readLog(log, index, func(e Entry) { _ = state.Apply(e) }) // Rejected entries are normal, and have no effect.
	return state, err
}

// readSnapshot returns a voter's newest snapshot and the index of its last entry, or an empty state.
func readSnapshot(dir string) (State, uint64, error) {
	snapshots, err := raft.NewFileSnapshotStore(dir, 1, io.Discard)
	if err != nil {
		return State{}, 0, err
	}
	all, err := snapshots.List()
	if err != nil {
		return State{}, 0, err
	}
	if len(all) == 0 {
		return State{Version: Version}, 0, nil
	}

	meta, r, err := snapshots.Open(all[0].ID)
	if err != nil {
		return State{}, 0, err
	}
	f := newFSM(func() {})
	if err := f.Restore(r); err != nil {
		return State{}, 0, err
	}
	return *f.state.Load(), meta.Index, nil
}

// Recovered turns s, the last known state of a lost ledger, into the initial state of a new one. s may be out of
// date: the lost ledger may have recorded newer rosters and checkpoints. Each open job therefore starts a new
// submission with an empty roster, and resumes from its HEAD in the store. Jobs that were being cancelled are ended.
func (s State) Recovered() State {
	s.Jobs = copyOf(s.Jobs)
	s.Revision++

	// Each job's HEAD records the ID and Raft term of the ledger that owns it. The new ledger's terms restart at 1,
	// so under the old ID its writes to HEAD would be rejected as those of a deposed leader.
	lost := s.ID
	s.ID = rand.Text()

	for _, old := range s.OpenJobs() {
		j := *old
		if j.Incarnation > 0 {
			j.RecoveredFrom = lost
		}

		if j.IsCancelled() {
			j.End = &End{Step: j.SavedStep(), Stopped: j.Stop.Reason}
		} else {
			j.Submission = rand.Text()
			j.Stop = nil
			j.Roster = j.Roster.Emptied()
			j.Incarnation = 0
			j.Removed = nil
		}

		s.account(&j, s.Clock)
		s.Jobs[j.ID] = &j
	}
	return s
}

// seed writes state as the first raft snapshot of a new voter, so that raft starts from it.
func (l *Ledger) seed(state State, voters raft.Configuration, snapshots raft.SnapshotStore) error {
	const index, term = 1, 1
	sink, err := snapshots.Create(raft.SnapshotVersionMax, index, term, voters, index, l.transport)
	if err != nil {
		return err
	}
	return snapshot{state: state}.Persist(sink)
}
