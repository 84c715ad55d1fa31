package wire

import (
	"bytes"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"carillon/cluster/pki"
	"carillon/cluster/pki/pkitest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/train/roster"
)

// These attackers have a certificate of the cluster. See also auth_test.go.

// attack connects to a node as n3, which is a member of no roster.
func attack(t *testing.T, a *pkitest.Authority, at Peer) *nats.Conn {
	t.Helper()
	nc, err := rogue(t, a.Identity(t, "node/n3"), at.Addr, "n3-e")
	if err != nil {
		t.Fatal(err)
	}
	return nc
}

func flush(t *testing.T, nc *nats.Conn) {
	t.Helper()
	if err := nc.FlushTimeout(30 * time.Second); err != nil {
		t.Fatal(err)
	}
}

// A stranger sends so many frames for future rosters that they would leave no room for the members' frames.
func TestFramesOfStrangersTakeNoRoom(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	links := make([]*Links, 2)
	peers := make([]Peer, 2)
	for i, id := range []job.NodeID{"n1-a", "n2-b"} {
		links[i], peers[i] = openTLS(t, a, id)
	}
	form(t, links, peers, 1, nil)
	links[0].Expect(rosterOf(number(2), peers))

	attacker := attack(t, a, peers[0])
	const each = 200
	for _, n := range []uint32{2, 1 << 31} {
		frame := trailer{job: links[0].jobHash, roster: number(n), op: op{1, 0}, hop: hop0, pieces: 1}.appendTo(make([]byte, frameData))
		for range each {
			if err := attacker.Publish(frameSubject(testJob, "n1-a", "0", "n3-e"), frame); err != nil {
				t.Fatal(err)
			}
		}
	}
	flush(t, attacker)
	testtool.Until(t, "all are refused", func() bool { return links[0].Refused() >= 2*each })

	// n2 starts on the next roster a moment before n1.
	ahead, err := links[1].Form(testtool.Context(t), number(2), peers, nil)
	if err != nil {
		t.Fatal(err)
	}
	ahead.Begin(7, 0)
	done := make(chan error, 1)
	go func() {
		_, err := ahead.Exchange(testtool.Context(t), hop0, [][]byte{[]byte("early"), nil}, []int{0}, 4)
		done <- err
	}()
	testtool.Until(t, "n2's frame is kept, and no other", func() bool {
		links[0].mu.Lock()
		defer links[0].mu.Unlock()
		return len(links[0].upcoming) == 1 && len(links[0].upcoming[0].frames) == 1
	})

	behind, err := links[0].Form(testtool.Context(t), number(2), peers, nil)
	if err != nil {
		t.Fatal(err)
	}
	behind.Begin(7, 0)
	in, err := behind.Exchange(testtool.Context(t), hop0, [][]byte{nil, []byte("late")}, []int{1}, 5)
	if err != nil || string(in[1]) != "early" {
		t.Errorf("got %q, %v", in, err)
	}
	if err := testtool.Receive(t, done); err != nil {
		t.Error(err)
	}
}

// A member's early frames are kept up to a limit, and only for rosters that can still be formed.
func TestEarlyFramesHaveBounds(t *testing.T) {
	t.Parallel()
	links, peers := openNodes(t, 2)
	l := links[1]
	send := func(count uint32, frames int) {
		for range frames {
			tr := trailer{job: l.jobHash, roster: number(count), op: op{1, 0}, hop: hop0, pieces: 1}
			l.receive("n0", tr.appendTo(make([]byte, frameData)))
		}
	}

	kept := func() (numbers []uint32, bytes int) {
		for _, u := range l.upcoming {
			numbers = append(numbers, u.number.Count)
			for _, f := range u.frames {
				bytes += len(f.data)
			}
		}
		return numbers, bytes
	}

	expect := func(count uint32, kind roster.Kind) {
		r := rosterOf(number(count), peers)
		r.Kind = kind
		l.Expect(r)
	}

	expect(1, roster.Forced)
	expect(2, roster.Planned)
	send(1, 100)
	send(2, 100)
	if numbers, size := kept(); len(numbers) != 2 || size > 2*maxEarly || size < 2*minWindow {
		t.Errorf("%d bytes are kept for rosters %d, want %d to %d for 1 and 2", size, numbers, 2*minWindow, 2*maxEarly)
	}

	expect(3, roster.Forced)
	expect(2, roster.Planned)
	if numbers, size := kept(); len(numbers) != 1 || numbers[0] != 3 || size != 0 {
		t.Errorf("%d bytes are kept for rosters %d, want none: roster 3 has replaced the others", size, numbers)
	}
}

// A stranger sends requests faster than they are answered. They take little memory, and a
// member's request is answered after at most two of them.
func TestRequestsOfAStrangerDelayOnlyItself(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	l, p := openTLS(t, a, "n1-a")
	member, _ := openTLS(t, a, "n2-b")
	proceed := make(chan bool)
	answered := make(chan job.NodeID, 10_000)
	l.Handle("hello", func(from job.NodeID, _ []byte) ([]byte, error) {
		answered <- from
		<-proceed
		return nil, nil
	})

	attacker := attack(t, a, p)
	for range 20 {
		if err := attacker.Publish(requestSubject(testJob, "n1-a", "hello", "n3-e"), make([]byte, 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	flush(t, attacker)
	testtool.Until(t, "most are refused", func() bool { return l.Refused() >= 15 })

	l.handlers.mu.Lock()
	q := l.handlers.queues[len(l.handlers.queues)-1]
	l.handlers.mu.Unlock()
	q.mu.Lock()
	if w := q.waiting["n3"]; w == nil || w.size > maxWaitingSize || len(w.messages) > maxWaiting {
		t.Errorf("the attacker's requests in the queue: %+v", w)
	}
	q.mu.Unlock()

	result := make(chan error, 1)
	go func() {
		_, err := member.Request(within(t, 10*time.Second), p, "hello", nil)
		result <- err
	}()
	testtool.Until(t, "the member's request waits", func() bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		return q.waiting["n2"] != nil
	})

	before := len(answered)
	close(proceed)
	if err := testtool.Receive(t, result); err != nil {
		t.Fatal(err)
	}

	for range before {
		testtool.Receive(t, answered)
	}
	for i := 0; ; i++ {
		from := testtool.Receive(t, answered)
		if from == "n2-b" {
			break
		}
		if i > 1 {
			t.Fatalf("%s was answered %d times before the member", from, i+1)
		}
	}
}

// A revoked coordinator is disconnected, although it goes on listening. What it says then is
// not heard, even if the true leader is away.
func TestARevokedCoordinatorIsNotObeyed(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	serve := func(name string, answer NodeReply) *Hub {
		h, err := Serve(HubConfig{Listen: "0.0.0.0:0", Advertise: "127.0.0.1", Identity: a.Identity(t, "coordinator/"+name), Log: quiet})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(h.Close)
		h.HandleHeartbeat(func(NodeHeartbeat) NodeReply { return answer })
		return h
	}
	good := serve("c1", NodeReply{Leader: true, Revoked: []string{"coordinator/c2"}})
	bad := serve("c2", NodeReply{Leader: true, Refused: "end"})

	id := a.Identity(t, "node/n1")
	c, err := Dial(ControlConfig{
		Coordinators: []string{good.Addr(), bad.Addr()}, Job: testJob, Self: "n1-x", TLS: id.ClientTLS(pki.Coordinator), Log: quiet,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	testtool.Until(t, "both are connected", func() bool { return c.hubs[0].isConnected() && c.hubs[1].isConnected() })

	testtool.Until(t, "c1's reply revokes c2", func() bool {
		c.leader.index.Store(0) // If c1 is late on a busy machine, c2 replies, and would be asked first from then on.
		answer := sendUntilAnswered(t, c, NodeHeartbeat{ID: "n1-x"})
		return id.AddRevoked(answer.Revoked)
	})

	c.CloseRevoked(id.Revoked)
	refused := id.Refused()
	testtool.Until(t, "c2 is refused when it is dialed again", func() bool { return id.Refused() > refused })

	if err := bad.PublishRoster(testJob, roster.Roster{Number: job.RosterNumber{Incarnation: 9, Count: 9}}); err != nil {
		t.Fatal(err)
	}
	if err := good.PublishRoster(testJob, roster.Roster{Number: number(1)}); err != nil {
		t.Fatal(err)
	}
	if r := testtool.Receive(t, c.Rosters()); r.Number != number(1) {
		t.Errorf("a roster of the revoked coordinator is heard: %v", r.Number)
	}

	good.Close()
	if answer, err := c.SendHeartbeat(within(t, time.Second), NodeHeartbeat{ID: "n1-x"}); err == nil || answer.Refused != "" {
		t.Errorf("the revoked coordinator is obeyed: %+v, %v", answer, err)
	}
}

func TestTextsInHeartbeatsHaveBounds(t *testing.T) {
	t.Parallel()
	h := serve(t)
	var got atomic.Pointer[string]
	h.HandleHeartbeat(func(hb NodeHeartbeat) NodeReply {
		got.Store(&hb.Error)
		return NodeReply{Leader: true}
	})

	c := dial(t, "n0", h.Addr())
	long := "it began here " + strings.Repeat("ü", maxPayload) + " and ended here"
	sendUntilAnswered(t, c, NodeHeartbeat{ID: "n0", Error: long})
	text := *got.Load()
	keepsBothEnds := strings.HasPrefix(text, "it began here") && strings.HasSuffix(text, "and ended here")
	if len(text) > maxErrorSize || !keepsBothEnds {
		t.Errorf("the coordinator got %d bytes: %.20q", len(text), text)
	}

	answer := sendUntilAnswered(t, c, NodeHeartbeat{ID: "n0", Host: strings.Repeat("x", maxTextSize)})
	if !strings.Contains(answer.Refused, "strings have") {
		t.Errorf("a long host name: %+v", answer)
	}
}

func TestRefusalsAreCountedAndLoggedOnce(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	r := newRefusals(slog.New(slog.NewTextHandler(&log, nil)))
	for range 100 {
		r.add("frames", "n1")
		r.add("requests", "n2")
	}
	if n := strings.Count(log.String(), "\n"); n != 2 || r.total.Load() != 200 {
		t.Errorf("%d refusals, %d lines, want 200 and 2:\n%s", r.total.Load(), n, log.String())
	}
}

// One machine opens as many connections as it can. Another still gets in.
func TestOneMachineCannotTakeAllConnections(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	l, p := openTLS(t, a, "n1-a")
	l.auth.maxPerMachine = 5

	evil := a.Identity(t, "node/n3")
	for i := range 10 {
		if _, err := rogue(t, evil, p.Addr, "n3-e"); (err == nil) != (i < 5) {
			t.Errorf("connection %d of one machine: %v", i+1, err)
		}
	}
	if _, err := rogue(t, a.Identity(t, "node/n2"), p.Addr, "n2-b"); err != nil {
		t.Errorf("another machine: %v", err)
	}
}

// A dot in a name does not begin another token of the subject, and similar names stay different.
func TestUserNameWithADot(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	h := serveTLS(t, a, false)
	got := make(chan Sender, 100)
	h.HandleOrder("stop", func(from Sender, _ []byte) error {
		got <- from
		return nil
	})

	names := []string{"john", "john-doe", "john_doe", "john.doe"}
	for _, name := range names {
		id := a.Identity(t, "user/"+name)
		nc, err := rogue(t, id, h.Addr(), "~j")
		if err != nil {
			t.Fatal(err)
		}

		for _, claimed := range names {
			if err := nc.Publish(orderSubject("stop", "user/"+claimed, claimed), nil); err != nil {
				t.Fatal(err)
			}
		}
		if from := testtool.Receive(t, got); from.Certificate != id.Name() || from.User != name {
			t.Fatalf("%s has sent an order as %+v", name, from)
		}
	}
}

// Each attacker sends forged orders, and then one that is allowed. A connection keeps their order, so a forged one would come first.
func TestNobodyOrdersInAnotherName(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	h := serveTLS(t, a, false)
	got := make(chan string, 100)
	h.HandleOrder("stop", func(from Sender, _ []byte) error {
		got <- from.Certificate.String() + "." + from.User
		return nil
	})

	const prefix = controlPrefix + "order.stop."
	for _, tt := range []struct{ certificate, client, allowed string }{
		{"node/alice", "alice", ""}, {"node/alice", relayPrefix + "alice", ""},
		{"user/eve", "~e", "user/eve.eve"}, {"admin/ops", "~o", "admin/ops.ops"}, {"server/web", "~w", "server/web.alice"},
	} {
		nc, err := rogue(t, a.Identity(t, tt.certificate), h.Addr(), tt.client)
		if err != nil {
			t.Fatal(err)
		}

		for _, forged := range []string{
			"user/alice.alice", "user/eve.alice", "admin/eve.eve", "server/eve.alice", "admin/ops.alice", "admin/web.web",
			"*.*", "server/web.*",
		} {
			if err := nc.Publish(prefix+forged, nil); err != nil {
				t.Fatal(err)
			}

			// The hub itself would send its answer to that subject.
			if err := nc.PublishRequest(controlPrefix+"ask.status", prefix+forged, nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}

		if tt.allowed == "" {
			continue
		}
		if err := nc.Publish(prefix+tt.allowed, nil); err != nil {
			t.Fatal(err)
		}
		if first := testtool.Receive(t, got); first != tt.allowed {
			t.Fatalf("an order of %s came before that of %s", first, tt.allowed)
		}
	}
}
