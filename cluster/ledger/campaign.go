package ledger

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"carillon/internal/timeouts"
	"carillon/internal/wait"
)

// The election timeout must be long enough for a slow link. This file starts an election without it where it is certain that there
// is no leader. That is always safe, because the voters still decide.

const (
	// campaignInterval is how often a follower checks whether it should start an election. A leader sends it something in each
	// commitTimeout.
	campaignInterval = 10 * commitTimeout

	// campaignTurn separates the campaigns of the voters, so that they do not split the vote. A vote takes six fsyncs, so this
	// suffices for disks that need up to 100 ms for one. A later voter is needed if an earlier one lacks an entry.
	campaignTurn = timeouts.Election / 3

	// bootstrapTerm is raft's term before the first election.
	bootstrapTerm = 1
)

// campaignEarly runs until the ledger is closed. self is this voter's ID.
func (l *Ledger) campaignEarly(self string) {
	for ctx := l.stream.ctx; ctx.Err() == nil; wait.Sleep(ctx, campaignInterval, nil) {
		l.forgetSilentLeader(self)

		turn := slices.IndexFunc(l.earlyCandidates(l.Leader()), func(p Peer) bool { return p.ID == self })
		if turn < 0 {
			continue
		}

		noticed := time.Now()
		wait.Sleep(ctx, time.Duration(turn)*campaignTurn, nil)

		// Raft notes a contact when it hears from a leader, and when it grants its vote.
		if l.raft.State() == raft.Follower && l.raft.LastContact().Before(noticed) {
			l.campaign(self)
		}
	}
}

// forgetSilentLeader does for a candidate what the election timeout does for a follower.
//
// In raft 1.7.3, a voter that loses the term of an early campaign or a handover follows the winner, but remains a candidate until the
// first heartbeat after its election timeout. If the winner falls silent before then, the candidate keeps it as its leader forever, and
// refuses ordinary votes and pre-votes. So it sends itself a heartbeat that names no leader, which raft ignores once the term has risen.
func (l *Ledger) forgetSilentLeader(self string) {
	term := l.raft.CurrentTerm()
	isSilent := l.Leader() != "" && time.Since(l.raft.LastContact()) > timeouts.Election
	if !isSilent || l.raft.State() != raft.Candidate {
		return
	}

	heartbeat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: term}
	listener := raft.ServerAddress(l.stream.Listener.Addr().String())
	_ = l.transport.AppendEntries(raft.ServerID(self), listener, heartbeat, &raft.AppendEntriesResponse{}) // The caller tries again.
}

// earlyCandidates returns the voters that should start an election now, in the order of their turns. It returns none unless this is
// the only voter, the voters are new and all run, or the leader's process has ended.
func (l *Ledger) earlyCandidates(leader string) []Peer {
	if l.raft.State() != raft.Follower || time.Since(l.raft.LastContact()) < campaignInterval {
		return nil
	}

	voters := l.Voters()
	isDown := func(p Peer) bool { return l.stream.probe(p.Addr) != nil }
	isDeadLeader := func(p Peer) bool { return p.ID == leader && errors.Is(l.stream.probe(p.Addr), syscall.ECONNREFUSED) }

	if len(voters) == 1 || (l.raft.CurrentTerm() == bootstrapTerm && !slices.ContainsFunc(voters, isDown)) {
		return voters
	}
	if i := slices.IndexFunc(voters, isDeadLeader); i >= 0 {
		return slices.Delete(voters, i, i+1)
	}
	return nil
}

// campaign starts an election. Raft has no method for that, so the voter sends itself the request with which a leader names its
// successor (Ongaro, 2014, section 3.10). If that fails, the election timeout remains.
func (l *Ledger) campaign(self string) {
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self), Addr: []byte(l.stream.addr)}
	listener := raft.ServerAddress(l.stream.Listener.Addr().String())
	_ = l.transport.TimeoutNow(raft.ServerID(self), listener, &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{})
}
