package ledger

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"carillon/internal/testtool"
)

func TestMain(m *testing.M) {
	testtool.Overlap(12)

	// Raft abandons the futures that are queued at its shutdown, and nothing can end a wait for one.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("carillon/cluster/ledger.(*Ledger).await.func1"))
}

// peers returns n voters on free ports.
func peers(t *testing.T, n int) (out []Peer) {
	t.Helper()
	for i, addr := range testtool.FreePorts(t, n) {
		out = append(out, Peer{ID: fmt.Sprintf("c%d", i+1), Addr: addr})
	}
	return out
}

// voters opens a ledger for each peer.
func voters(t *testing.T, ps []Peer, dir string) (out []*Ledger) {
	t.Helper()
	for _, p := range ps {
		l, err := Open(Config{ID: p.ID, Peers: ps, Dir: filepath.Join(dir, p.ID), Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		out = append(out, l)
	}
	return out
}

// leader waits for one of ls to lead.
func leader(t *testing.T, ls []*Ledger) (at int) {
	t.Helper()
	testtool.Until(t, "a leader", func() bool {
		for i, l := range ls {
			if l.Term() > 0 {
				at = i
				return true
			}
		}
		return false
	})
	return at
}

func propose(t *testing.T, l *Ledger, e Entry) {
	t.Helper()
	if err := l.Propose(testtool.Context(t), complete(e)); err != nil {
		t.Fatal(err)
	}
}

// The ledger survives the loss of its leader and a restart of all voters, and a voter
// that was away catches up.
func TestLedgerSurvivesItsLeaderAndARestart(t *testing.T) {
	t.Parallel()
	ps := peers(t, 3)
	dir := t.TempDir()
	ls := voters(t, ps, dir)
	first := leader(t, ls)
	for _, e := range initialEntries() {
		propose(t, ls[first], e)
	}

	if err := ls[first].Close(); err != nil {
		t.Fatal(err)
	}
	others := []*Ledger{ls[(first+1)%3], ls[(first+2)%3]}
	second := leader(t, others)
	propose(t, others[second], Entry{Roster: aRoster(2, "a")})
	for _, l := range others {
		l.Close()
	}

	ls = voters(t, ps, dir)
	testtool.Until(t, "all know roster 2", func() bool {
		for _, l := range ls {
			if j := l.State().Jobs["j"]; j == nil || j.Roster.Number != number(2) {
				return false
			}
		}
		return true
	})
}

func TestProposalToAFollowerAndAVoidOne(t *testing.T) {
	t.Parallel()
	ls := voters(t, peers(t, 3), t.TempDir())
	at := leader(t, ls)
	testtool.Until(t, "all know who leads", func() bool {
		for _, l := range ls {
			if l.Leader() != fmt.Sprintf("c%d", at+1) {
				return false
			}
		}
		return true
	})

	ctx := t.Context()
	if err := ls[(at+1)%3].Propose(ctx, complete(initialEntries()[0])); !errors.Is(err, ErrNotLeader) {
		t.Errorf("a follower answered %v", err)
	}
	if err := ls[at].Propose(ctx, complete(Entry{Stop: &Stop{}})); !errors.Is(err, ErrVoid) {
		t.Errorf("a void entry got %v", err)
	}

	done, cancel := context.WithCancel(ctx)
	cancel()
	if err := ls[at].Propose(done, complete(initialEntries()[0])); !errors.Is(err, context.Canceled) {
		t.Errorf("a proposal whose context had ended was answered with %v", err)
	}
}

// A leader without a majority fails proposals instead of holding them up.
func TestLeaderWithoutAMajorityStepsDown(t *testing.T) {
	t.Parallel()
	ls := voters(t, peers(t, 3), t.TempDir())
	at := leader(t, ls)
	propose(t, ls[at], initialEntries()[0])

	ls[(at+1)%3].Close()
	ls[(at+2)%3].Close()
	if err := ls[at].Propose(t.Context(), complete(initialEntries()[1])); !errors.Is(err, ErrNotLeader) {
		t.Errorf("err = %v, want %v", err, ErrNotLeader)
	}
	if term := ls[at].Term(); term != 0 {
		t.Errorf("it still leads, in term %d", term)
	}
}

// A single voter is a ledger too, and restarts from its snapshot.
func TestOneVoterAndASnapshot(t *testing.T) {
	t.Parallel()
	ps := peers(t, 1)
	dir := t.TempDir()
	ls := voters(t, ps, dir)
	leader(t, ls)
	for _, e := range initialEntries() {
		propose(t, ls[0], e)
	}

	if err := ls[0].raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-ls[0].Changes():
	default:
		t.Error("Changes did not report the changes")
	}

	ls[0].Close()
	ls = voters(t, ps, dir)
	leader(t, ls)
	if j := ls[0].State().Jobs["j"]; j == nil || j.LastCheckpoint == nil || j.LastCheckpoint.Step != 10 {
		t.Errorf("after a restart from a snapshot the job is %+v", j)
	}
}

func TestFolderIsForOneVoterAtATime(t *testing.T) {
	t.Parallel()
	ps := peers(t, 1)
	dir := t.TempDir()
	ls := voters(t, ps, dir)
	leader(t, ls)

	l, err := Open(Config{ID: "c1", Peers: ps, Dir: filepath.Join(dir, "c1"), Log: slog.New(slog.DiscardHandler)})
	if err == nil {
		l.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "another coordinator is using this directory") {
		t.Errorf("err = %v", err)
	}
}

func TestOpenRefuses(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	for _, tt := range []struct {
		name, want string
		id         string
		peers      []Peer
	}{
		{"two voters", "expected 1, or 3", "a", []Peer{{"a", "127.0.0.1:1"}, {"b", "127.0.0.1:2"}}},
		{"an address off loopback", "not on loopback", "a", []Peer{{"a", "10.0.0.1:1"}}},
		{"an address without a port", "missing port", "a", []Peer{{"a", "127.0.0.1"}}},
		{"a stranger", "not among its peers", "x", []Peer{{"a", "127.0.0.1:1"}}},
		{"a taken port", "address already in use", "a", []Peer{{"a", taken.Addr().String()}}},
	} {
		l, err := Open(Config{ID: tt.id, Peers: tt.peers, Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
		if err == nil {
			l.Close()
		}
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: err = %v, want %q", tt.name, err, tt.want)
		}
	}
}

// Raft never answers the requests that are still in its queues when it shuts down.
func TestCloseEndsTheWaitForRaft(t *testing.T) {
	t.Parallel()
	ls := voters(t, peers(t, 1), t.TempDir())
	l := ls[leader(t, ls)]
	term := l.Term()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}

	// After its shutdown, raft chooses at random whether to reject a request or to queue it.
	ctx := testtool.Context(t)
	for range 32 {
		if l.VerifyLeader(ctx, term) {
			t.Fatal("a closed voter says that it leads")
		}
	}
	if ctx.Err() != nil {
		t.Error("VerifyLeader has waited until its context ended")
	}
}

// A leader hands over, sends one more heartbeat, and stops. If its successor remained a candidate that names the old
// leader, it would never vote for another.
func TestACandidateKnowsNoLeader(t *testing.T) {
	t.Parallel()
	ps := peers(t, 3)
	l := openAll(t, []Config{{ID: ps[0].ID, Peers: ps, Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}})[0]

	// The voter's own transport sends the old leader's messages.
	id := raft.ServerID(ps[0].ID)
	addr := raft.ServerAddress(ps[0].Addr)
	oldLeader := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(ps[1].ID), Addr: []byte(ps[1].Addr)}

	const bootstrapTerm = 1
	heartbeat := &raft.AppendEntriesRequest{RPCHeader: oldLeader, Term: bootstrapTerm}

	// A new voter is a candidate in a pre-vote, and would ignore the handover.
	testtool.Until(t, "a follower", func() bool {
		err := l.transport.AppendEntries(id, addr, heartbeat, &raft.AppendEntriesResponse{})
		return err == nil && l.raft.State() == raft.Follower
	})

	// The heartbeats overlap the start of the election. They end when the voter rejects the old term.
	ctx := testtool.Context(t)
	var heartbeats sync.WaitGroup
	heartbeats.Go(func() {
		for reply := new(raft.AppendEntriesResponse); reply.Term <= bootstrapTerm && ctx.Err() == nil; {
			if l.transport.AppendEntries(id, addr, heartbeat, reply) != nil {
				return
			}
		}
	})

	handover := &raft.TimeoutNowRequest{RPCHeader: oldLeader}
	if err := l.transport.TimeoutNow(id, addr, handover, &raft.TimeoutNowResponse{}); err != nil {
		t.Fatal(err)
	}
	heartbeats.Wait()

	if got := l.Leader(); got != "" {
		t.Errorf("a voter in state %v says that %s leads", l.raft.State(), got)
	}
}

// A voter is handed the leadership, but another wins the same term, sends a heartbeat, and falls silent. If the loser named
// that leader forever, it would refuse ordinary votes, and would not notice that it was removed.
func TestACandidateForgetsASilentLeader(t *testing.T) {
	t.Parallel()
	ps := peers(t, 3)
	l := openAll(t, []Config{{ID: ps[0].ID, Peers: ps, Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}})[0]

	// The voter's own transport sends the winner's heartbeats.
	winner := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(ps[1].ID), Addr: []byte(ps[1].Addr)}
	acceptsHeartbeat := func(term uint64) bool {
		var reply raft.AppendEntriesResponse
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: winner, Term: term}
		return l.transport.AppendEntries(raft.ServerID(ps[0].ID), raft.ServerAddress(ps[0].Addr), heartbeat, &reply) == nil && reply.Success
	}

	// A heartbeat first makes the voter a follower. On a slow machine, the election may time out, so this is repeated.
	testtool.Until(t, "a candidate that has a leader", func() bool {
		acceptsHeartbeat(l.raft.CurrentTerm())
		term := l.raft.CurrentTerm()
		handover := &raft.TimeoutNowRequest{RPCHeader: winner}
		_ = l.transport.TimeoutNow(raft.ServerID(ps[0].ID), raft.ServerAddress(ps[0].Addr), handover, &raft.TimeoutNowResponse{})
		return acceptsHeartbeat(term+1) && l.raft.State() == raft.Candidate
	})

	testtool.Until(t, "that the candidate forgets its leader", func() bool { return l.Leader() == "" })
}

func TestAVoteReachesAVoterThatHasRestarted(t *testing.T) {
	t.Parallel()
	ps := peers(t, 3)
	dir := t.TempDir()
	ls := voters(t, ps, dir)
	first := leader(t, ls)
	candidate := ls[(first+1)%3]
	voter := ps[(first+2)%3]

	ask := func() {
		request := &raft.RequestPreVoteRequest{ProtocolVersion: raft.ProtocolVersionMax}
		reply := &raft.RequestPreVoteResponse{}
		if err := candidate.transport.RequestPreVote(raft.ServerID(voter.ID), raft.ServerAddress(voter.Addr), request, reply); err != nil {
			t.Fatal(err)
		}
	}

	ask()
	ls[(first+2)%3].Close()
	restarted, err := Open(Config{ID: voter.ID, Peers: ps, Dir: filepath.Join(dir, voter.ID), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer restarted.Close()
	ask()
}
