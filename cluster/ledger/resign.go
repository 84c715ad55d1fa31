package ledger

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// transferTimeout is how long Resign waits for raft to hand over.
	transferTimeout = time.Second
	// silentElections is how many election timeouts are enough for the other voters to elect a leader.
	silentElections = 8
)

// Elected reports whether this voter won the last election that it knows of. Unlike a
// leader with a Term, it may be unable to write to its log.
func (l *Ledger) Elected() bool { return l.raft.State() == raft.Leader }

// Resign hands the leadership to the voter with the id to, or to any voter if to is "". It does nothing on a
// follower. Raft cannot hand over while its disk hangs, but still sends heartbeats, so the other voters would
// follow it forever. Resign then cuts raft's connections until they have elected another leader.
func (l *Ledger) Resign(to string) {
	if !l.Elected() {
		return
	}
	if err := l.transfer(to); err == nil {
		return
	}

	l.term.Store(0)
	l.stream.silence(silentElections * l.raft.ReloadableConfig().ElectionTimeout)
}

// transfer hands over to a voter, or to any if to is "".
func (l *Ledger) transfer(to string) error {
	ctx, cancel := context.WithTimeout(context.Background(), transferTimeout)
	defer cancel()

	// The barrier comes first, because raft may never answer a request to hand over while the disk hangs.
	if err := awaitUntil(ctx, "barrier", l.raft.Barrier(transferTimeout)); err != nil {
		return err
	}

	var f raft.Future
	for _, p := range l.Voters() {
		if p.ID == to {
			f = l.raft.LeadershipTransferToServer(raft.ServerID(p.ID), raft.ServerAddress(p.Addr))
		}
	}
	if f == nil {
		f = l.raft.LeadershipTransfer()
	}
	return awaitUntil(ctx, "transfer of the leadership", f)
}
