package ledger

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"carillon/cluster/pki"
	"carillon/cluster/pki/pkitest"
	"carillon/internal/testtool"
)

// secured returns the configurations of voters with certificates.
func secured(t *testing.T, a *pkitest.Authority, ps []Peer, dir string) (all []Config) {
	for _, p := range ps {
		all = append(all, Config{
			ID: p.ID, Peers: ps, Identity: a.Identity(t, "coordinator/"+p.ID), Dir: filepath.Join(dir, p.ID),
			Log: slog.New(slog.DiscardHandler),
		})
	}
	return all
}

func openAll(t *testing.T, all []Config) (ls []*Ledger) {
	t.Helper()
	for _, c := range all {
		l, err := Open(c)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		ls = append(ls, l)
	}
	return ls
}

func TestVotersOverTLS(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	ps := peers(t, 3)
	ls := openAll(t, secured(t, a, ps, t.TempDir()))
	at := leader(t, ls)
	propose(t, ls[at], Entry{Job: "j", Submit: &Submit{Steps: 7}})
	testtool.Until(t, "the entry everywhere", func() bool {
		return !slices.ContainsFunc(ls, func(l *Ledger) bool { return l.State().Jobs["j"] == nil })
	})

	for _, role := range []string{"node/n1", "user/u"} { // Only coordinators may connect.
		c, err := tls.Dial("tcp", ps[at].Addr, a.Identity(t, role).ClientTLS(pki.Coordinator))
		if err == nil {
			c.SetDeadline(time.Now().Add(5 * time.Second))
			_, err = io.ReadAll(c)
			c.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "certificate") {
			t.Errorf("%s at raft's port: %v, want a refusal", role, err)
		}
	}

	plain, err := net.Dial("tcp", ps[at].Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	plain.Write([]byte{1, 2, 3, 4, 5, 6})
	plain.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := io.ReadAll(plain); err != nil && strings.Contains(err.Error(), "timeout") {
		t.Error("a connection without TLS is kept open")
	}

	if ls[at].Term() == 0 {
		t.Error("the leader was disturbed")
	}
}

// A voter that lost its disk is replaced by a new one.
func TestALostVoterIsReplaced(t *testing.T) {
	t.Parallel()
	ps := peers(t, 4)
	first := ps[:3]
	dir := t.TempDir()
	ls := voters(t, first, dir)
	at := leader(t, ls)
	propose(t, ls[at], Entry{Job: "j", Submit: &Submit{Steps: 7}})

	dead := (at + 1) % 3
	if err := ls[dead].Close(); err != nil {
		t.Fatal(err)
	}

	newcomer := Peer{ID: "fresh", Addr: ps[3].Addr}
	if HasState(filepath.Join(dir, newcomer.ID)) || !HasState(filepath.Join(dir, first[at].ID)) {
		t.Error("HasState is wrong")
	}
	if err := ls[at].AddNonvoter(newcomer); err != nil {
		t.Fatal(err)
	}

	l, err := Open(Config{ID: newcomer.ID, Addr: newcomer.Addr, Dir: filepath.Join(dir, newcomer.ID), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	testtool.Until(t, "the new one knows the job", func() bool { return l.State().Jobs["j"] != nil })
	if slices.Contains(ls[at].Voters(), newcomer) {
		t.Error("the newcomer votes before AddVoter")
	}

	if err := ls[at].RemoveServer(first[dead].ID); err != nil {
		t.Fatal(err)
	}
	if err := ls[at].AddVoter(newcomer); err != nil {
		t.Fatal(err)
	}

	want := slices.SortedFunc(slices.Values([]Peer{first[at], first[3-at-dead], newcomer}), func(a, b Peer) int {
		return strings.Compare(a.ID, b.ID)
	})
	testtool.Until(t, "three voters", func() bool { return slices.Equal(ls[at].Voters(), want) && slices.Equal(l.Voters(), want) })
	propose(t, ls[at], Entry{Job: "k", Submit: &Submit{Steps: 7}})
}

func TestTokensAreCounted(t *testing.T) {
	t.Parallel()
	var s State
	use := func(machine, request string) error {
		return s.Apply(Entry{Version: Version, Redeem: &Redeem{Token: "t", Machine: machine, Request: request, Uses: 2}})
	}

	for i, tt := range []struct {
		machine, request string
		ok               bool
	}{{"a", "r1", true}, {"a", "r1", true}, {"b", "r2", true}, {"c", "r3", false}, {"b", "r2", true}} {
		if err := use(tt.machine, tt.request); (err == nil) != tt.ok {
			t.Errorf("use %d by %s: %v, want ok: %t", i, tt.machine, err, tt.ok)
		}
	}
	if got := s.Tokens["t"].Machines; !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("used by %v", got)
	}

	// A leader whose clock is far ahead must not make the ledger forget the token.
	before := s
	ahead := noon.AddDate(10, 0, 0)
	if err := s.Apply(Entry{Version: Version, Time: ahead, Redeem: &Redeem{Token: "u", Machine: "d", Request: "r4", Uses: 1}}); err != nil {
		t.Fatal(err)
	}
	if err := use("e", "r5"); !errors.Is(err, ErrVoid) || len(before.Tokens) != 1 {
		t.Errorf("a token that was used up is accepted (%v), or an older copy has changed: %v", err, before.Tokens)
	}
}

func TestJobsTakeTurns(t *testing.T) {
	t.Parallel()
	s := State{}
	apply := func(e Entry) {
		t.Helper()
		e.Version = Version
		e.Time = noon
		if err := s.Apply(e); err != nil {
			t.Fatal(err)
		}
	}
	current := func() string {
		if j := s.Oldest(); j != nil {
			return string(j.ID)
		}
		return ""
	}

	steps := []struct {
		do   Entry
		want string
	}{
		{Entry{Job: "a", Submit: &Submit{}}, "a"},
		{Entry{Job: "b", Submit: &Submit{}}, "a"},
		{Entry{Job: "a", Submit: &Submit{Steps: 3}}, "a"}, // A second submission keeps the job's place.
		{Entry{Job: "c", Submit: &Submit{}}, "a"},
		{Entry{Job: "c", Stop: &Stop{"cancelled"}}, "a"}, // A queued job ends at once.
		{Entry{Job: "a", End: &End{Step: 3}}, "b"},
		{Entry{Job: "a", Submit: &Submit{}}, "b"}, // A reopened job goes behind the others.
		{Entry{Job: "b", End: &End{Step: 3}}, "a"},
		{Entry{Job: "a", End: &End{Error: "x"}}, "a"}, // If all jobs have ended, the last one is returned.
	}

	if current() != "" {
		t.Errorf("%s is current before there is one", current())
	}
	for i, st := range steps {
		apply(st.do)
		if current() != st.want {
			t.Errorf("after %d: %s is current, want %s", i, current(), st.want)
		}
	}
}

// A suspended job keeps its roster's number and waits for new nodes.
func TestSuspended(t *testing.T) {
	t.Parallel()
	s := applyAll(t, append(initialEntries(), Entry{Stop: &Stop{AllLeave}}, Entry{Suspend: &Suspend{}})...)
	for _, j := range s.Jobs {
		if j.Stop != nil || j.End != nil || len(j.Roster.Members) != 0 || j.Roster.Number != number(1) {
			t.Errorf("%+v", j)
		}
	}
}

func TestRevokedForEver(t *testing.T) {
	t.Parallel()
	s := State{}
	for range 2 {
		if err := s.Apply(Entry{Version: Version, Revoke: &Revoke{Name: "node/n1"}}); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(s.Revoked, []string{"node/n1"}) {
		t.Errorf("revoked: %v", s.Revoked)
	}
}

// Raft cannot hand over while the leader's disk hangs, but its heartbeats go on. The others must
// elect a leader all the same.
func TestLeaderWhoseDiskHangsResigns(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	ps := peers(t, 3)
	dir := t.TempDir()
	disks := make([]sync.Mutex, len(ps))
	var all []Config
	for i, p := range ps {
		write := func() error {
			disks[i].Lock()
			defer disks[i].Unlock()
			return nil
		}
		all = append(all, Config{
			ID: p.ID, Peers: ps, Dir: filepath.Join(dir, p.ID), Log: slog.New(slog.DiscardHandler), BeforeWrite: write,
		})
	}
	ls := openAll(t, all)
	old := leader(t, ls)

	disks[old].Lock()
	answer := sync.OnceFunc(disks[old].Unlock)
	defer answer()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := ls[old].Propose(ctx, complete(initialEntries()[0])); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the proposal ended with %v", err)
	}

	ls[old].Resign("")
	others := []*Ledger{ls[(old+1)%3], ls[(old+2)%3]}
	propose(t, others[leader(t, others)], Entry{Submit: &Submit{Steps: 7}})
	if ls[old].Term() != 0 {
		t.Error("the old leader believes that it leads")
	}

	answer()
	testtool.Until(t, "the old leader follows the new one", func() bool { return ls[old].State().Jobs["j"] != nil })
}
