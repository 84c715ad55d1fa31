package ledger

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
)

// HasState reports whether a directory belongs to a voter that has started.
func HasState(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, voterFile))
	return err == nil
}

// VoterID returns the ID of the voter that a directory belongs to, or "".
func VoterID(dir string) string {
	id, _ := os.ReadFile(filepath.Join(dir, voterFile)) // Callers use HasState to detect a missing file.
	return string(id)
}

// Voters lists the voters, sorted by ID.
func (l *Ledger) Voters() []Peer {
	return l.servers(func(s raft.Server) bool { return s.Suffrage == raft.Voter })
}

// Nonvoters lists the coordinators that were added but do not vote yet.
func (l *Ledger) Nonvoters() []Peer {
	return l.servers(func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

// Servers lists voters and nonvoters.
func (l *Ledger) Servers() []Peer { return l.servers(func(raft.Server) bool { return true }) }

func (l *Ledger) servers(include func(raft.Server) bool) (peers []Peer) {
	f := l.raft.GetConfiguration()
	if f.Error() != nil {
		return nil
	}

	for _, s := range f.Configuration().Servers {
		if include(s) {
			peers = append(peers, Peer{ID: string(s.ID), Addr: string(s.Address)})
		}
	}
	slices.SortFunc(peers, func(a, b Peer) int { return cmp.Compare(a.ID, b.ID) })
	return peers
}

// AddNonvoter starts to replicate the ledger to a new coordinator. Call AddVoter later to promote it.
func (l *Ledger) AddNonvoter(p Peer) error {
	return l.awaitConfiguration(l.raft.AddNonvoter(raft.ServerID(p.ID), raft.ServerAddress(p.Addr), 0, proposeTimeout))
}

// AddVoter promotes a nonvoter to a voter, or updates the address of an existing voter.
func (l *Ledger) AddVoter(p Peer) error {
	return l.awaitConfiguration(l.raft.AddVoter(raft.ServerID(p.ID), raft.ServerAddress(p.Addr), 0, proposeTimeout))
}

// RemoveServer removes a coordinator permanently.
func (l *Ledger) RemoveServer(id string) error {
	return l.awaitConfiguration(l.raft.RemoveServer(raft.ServerID(id), 0, proposeTimeout))
}

// awaitConfiguration waits until a change of raft's configuration is committed.
func (l *Ledger) awaitConfiguration(f raft.Future) error {
	return l.await(context.Background(), "change of voters", f)
}
