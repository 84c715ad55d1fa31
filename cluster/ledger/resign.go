package ledger

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"carillon/internal/timeouts"
	"carillon/internal/wait"
)

const (
	// transferTimeout is how long Resign waits for raft to transfer the leadership.
	transferTimeout = timeouts.Election
	// silentElections is how long Resign disconnects this voter, in election timeouts. It is long enough for the
	// other voters to elect a leader.
	silentElections = 4
)

// Elected reports whether raft considers this voter the leader. This is weaker than Term() != 0, which also
// requires that the voter has written to its log since the election.
func (l *Ledger) Elected() bool { return l.raft.State() == raft.Leader }

// Resign transfers the leadership to the voter with the ID successor, or to any voter if successor is "". It does
// nothing on a follower.
//
// A leader whose disk hangs cannot transfer the leadership, but still sends heartbeats, so the other voters would
// follow it forever. If the transfer fails, Resign therefore cuts raft's connections for long enough that the
// other voters elect a new leader.
func (l *Ledger) Resign(successor string) {
	if !l.Elected() {
		return
	}
	if err := l.transfer(successor); err == nil {
		return
	}

	l.term.Store(0)
	l.stream.silence(silentElections * timeouts.Election)
}

// transfer asks raft to make successor the leader. If no voter has that ID, raft chooses one.
func (l *Ledger) transfer(successor string) error {
	ctx, cancel := context.WithTimeout(context.Background(), transferTimeout)
	defer cancel()

	// First test the disk with a barrier, because raft may never complete a transfer while the disk hangs.
	if err := l.await(ctx, "barrier", l.raft.Barrier(transferTimeout)); err != nil {
		return err
	}

	var f raft.Future
	for _, p := range l.Voters() {
		if p.ID == successor {
			f = l.raft.LeadershipTransferToServer(raft.ServerID(p.ID), raft.ServerAddress(p.Addr))
		}
	}
	if f == nil {
		f = l.raft.LeadershipTransfer()
	}
	return l.await(ctx, "transfer of the leadership", f)
}

// watchCandidate does for a candidate what the election timeout does for a follower, until the ledger is closed. self is this
// voter's ID.
//
// In raft 1.7.3, the target of a leadership transfer that loses its term follows the winner, but remains a candidate until the first
// heartbeat after its election timeout. If the winner falls silent before then, the candidate keeps it as its leader forever, and
// refuses ordinary votes and pre-votes. So it sends itself a heartbeat that names no leader, which raft ignores once the term has risen.
func (l *Ledger) watchCandidate(self string) {
	listener := raft.ServerAddress(l.stream.Listener.Addr().String())

	for wait.Sleep(l.stream.ctx, timeouts.Election/10, nil) {
		term := l.raft.CurrentTerm()
		isLeaderSilent := l.Leader() != "" && time.Since(l.raft.LastContact()) > timeouts.Election
		if !isLeaderSilent || l.raft.State() != raft.Candidate {
			continue
		}

		heartbeat := &raft.AppendEntriesRequest{ProtocolVersion: raft.ProtocolVersionMax, Term: term}
		_ = l.transport.AppendEntries(raft.ServerID(self), listener, heartbeat, &raft.AppendEntriesResponse{}) // The loop tries again.
	}
}
