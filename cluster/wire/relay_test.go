package wire

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"carillon/cluster/pki"
	"carillon/cluster/pki/pkitest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/train/roster"
)

// openRelayed opens a node that is reached through a coordinator.
func openRelayed(t testing.TB, id job.NodeID, identity *pki.Identity, onHubLost func(error), hubs ...string) (*Links, Peer) {
	t.Helper()
	l, err := Open(Config{Job: testJob, Self: id, Hubs: hubs, OnHubLost: onHubLost, Identity: identity, Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l, Peer{id, l.Addr()}
}

// exchangeAll exchanges large messages between all nodes, and sends requests.
func exchangeAll(t *testing.T, links []*Links, peers []Peer) {
	t.Helper()
	for i, l := range links {
		l.Handle("echo", func(from job.NodeID, p []byte) ([]byte, error) {
			return append([]byte(string(peers[i].ID)+" got "+string(from)+" "), p...), nil
		})
	}

	meshes := form(t, links, peers, 1, nil)
	noErrors(t, everyRank(len(links), func(r int) error {
		meshes[r].Begin(1, 0)
		big := slices.Repeat([]byte{byte(r)}, 3*frameData+17)
		in, err := meshes[r].Exchange(testtool.Context(t), hop0, toOthers(len(links), r, big), others(len(links), r), anySize)
		if err != nil {
			return err
		}

		for _, i := range others(len(links), r) {
			if len(in[i]) != len(big) || in[i][0] != byte(i) {
				return errors.New("a message is not whole")
			}

			got, err := links[r].Request(testtool.Context(t), peers[i], "echo", []byte("x"))
			if err != nil {
				return err
			}
			if want := string(peers[i].ID) + " got " + string(peers[r].ID) + " x"; string(got) != want {
				t.Errorf("answer %q, want %q", got, want)
			}
		}
		return nil
	}))
}

// Nodes that accept no connections work with each other, and with one that does.
func TestNodesTalkThroughCoordinators(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	hubs := []string{serveTLS(t, a, true).Addr(), serveTLS(t, a, true).Addr()}
	links := make([]*Links, 4)
	peers := make([]Peer, 4)
	for i, id := range []job.NodeID{"n1-a", "n2-b", "m:0-c"} { // The last node is a device of machine m.
		links[i], peers[i] = openRelayed(t, id, a.Identity(t, "node/"+strings.TrimSuffix(id.Name(), ":0")), nil, hubs...)
		if !strings.HasPrefix(peers[i].Addr, "hub://127.0.0.1:") {
			t.Errorf("%s is at %s", id, peers[i].Addr)
		}
	}
	links[3], peers[3] = openTLS(t, a, "n4-d")
	exchangeAll(t, links, peers)
}

func TestNodesTalkThroughACoordinatorOnLoopback(t *testing.T) {
	t.Parallel()
	h, err := Serve(HubConfig{Listen: "127.0.0.1:0", Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.Close)

	links := make([]*Links, 2)
	peers := make([]Peer, 2)
	for i, id := range []job.NodeID{"n1-a", "n2-b"} {
		links[i], peers[i] = openRelayed(t, id, nil, nil, h.Addr())
	}
	exchangeAll(t, links, peers)
}

// At a coordinator's server, no client can send, receive or answer in another's name.
func TestNobodyImpersonatesANodeAtACoordinator(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	h := serveTLS(t, a, false)
	l, p := openRelayed(t, "n1-a", a.Identity(t, "node/n1"), nil, h.Addr())
	n3 := a.Identity(t, "node/n3")

	for _, name := range []string{"@n1-a", "@n3-x.>", "@~v", "@@n3-x", "@"} {
		if _, err := rogue(t, n3, h.Addr(), name); err == nil {
			t.Errorf("n3's certificate was let in as %q", name)
		}
	}

	attacker, err := rogue(t, n3, h.Addr(), "@n3-e")
	if err != nil {
		t.Fatal(err)
	}
	mustNotReceive := func(*nats.Msg) { t.Error("an attacker receives other nodes' messages") }
	for _, subject := range []string{
		frameSubject(testJob, "n1-a", "0", "*"), requestSubject(testJob, "n1-a", "*", "*"), "carillon.>", "_INBOX.>",
		peerInboxPrefix("n1-a", "n3-e") + ".>", rosterSubject("*"),
	} {
		if _, err := attacker.Subscribe(subject, mustNotReceive); err != nil {
			t.Fatal(err)
		}
	}

	forged := []string{
		frameSubject(testJob, "n1-a", "0", "n2-b"), requestSubject(testJob, "n1-a", "hello", "n2-b"),
		peerInboxPrefix("n1-a", "n2-b") + ".x",
		inboxPrefix("n1-a") + ".x", heartbeatSubject("n1-a"), heartbeatSubject("n3-e"), rosterSubject(testJob),
		controlPrefix + string(Users) + ".cancel",
	}
	if err := attacker.FlushTimeout(5 * time.Second); err != nil {
		t.Fatal(err)
	}

	before := h.Refused()
	for _, subject := range forged {
		if err := attacker.Publish(subject, []byte("lie")); err != nil {
			t.Fatal(err)
		}
	}
	if err := attacker.FlushTimeout(5 * time.Second); err != nil {
		t.Fatal(err)
	}
	if got := h.Refused() - before; got != uint64(len(forged)) {
		t.Errorf("%d of %d forged messages were refused", got, len(forged))
	}

	// An honest node and the coordinator send messages that the attacker must not receive.
	honest, _ := openRelayed(t, "n2-b", a.Identity(t, "node/n2"), nil, h.Addr())
	l.Handle("truth", func(job.NodeID, []byte) ([]byte, error) { return []byte("told"), nil })
	if got, err := honest.Request(testtool.Context(t), p, "truth", nil); err != nil || string(got) != "told" {
		t.Errorf("%q, %v", got, err)
	}
	if err := h.PublishRoster(testJob, roster.Roster{Number: number(1)}); err != nil {
		t.Fatal(err)
	}

	// An answer goes only to the sender's inbox, whatever the reply subject is.
	l.Handle("echo", func(_ job.NodeID, p []byte) ([]byte, error) { return p, nil })
	stolen := &nats.Msg{
		Subject: requestSubject(testJob, p.ID, "echo", "n3-e"), Reply: controlPrefix + string(Users) + ".cancel", Data: []byte("x"),
	}
	if err := attacker.PublishMsg(stolen); err != nil {
		t.Fatal(err)
	}
	testtool.Until(t, "the answer is refused", func() bool { return l.auth.Refused() >= 1 })

	// After this flush, the attacker has received everything that the server has sent to it.
	if err := attacker.FlushTimeout(5 * time.Second); err != nil {
		t.Fatal(err)
	}
}

// A node is disconnected when its Control's connection ends, not when its Links' does.
func TestOnlyTheControlReportsADisconnect(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name string
		make func(t *testing.T) (*Hub, func(name string) *pki.Identity)
	}{
		{"certificates", func(t *testing.T) (*Hub, func(string) *pki.Identity) {
			a := pkitest.New(t)
			return serveTLS(t, a, false), func(name string) *pki.Identity { return a.Identity(t, name) }
		}},
		{"loopback", func(t *testing.T) (*Hub, func(string) *pki.Identity) {
			h, err := Serve(HubConfig{Listen: "127.0.0.1:0", Log: quiet})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(h.Close)
			h.HandleHeartbeat(func(NodeHeartbeat) NodeReply { return NodeReply{Leader: true} })
			return h, func(string) *pki.Identity { return nil }
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, identity := tt.make(t)
			disconnected := make(chan job.NodeID, 16)
			h.HandleDisconnect(func(id job.NodeID) { disconnected <- id })

			n1 := identity("node/n1")
			l, _ := openRelayed(t, "n1-a", n1, nil, h.Addr())
			_, other := openRelayed(t, "n2-b", identity("node/n2"), nil, h.Addr())
			_, _ = l.Request(within(t, 5*time.Second), other, "nothing", nil) // This opens a link.
			control := dialTLS(t, h, n1, "n1-a")
			sendUntilAnswered(t, control, NodeHeartbeat{ID: "n1-a"})

			l.Close()
			control.Close()
			if id := testtool.Receive(t, disconnected); id != "n1-a" {
				t.Errorf("%s is reported as disconnected, want only n1-a", id)
			}
		})
	}
}

// If its coordinator ends, a node is told, because nobody can reach it any more.
func TestALostHubIsReported(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	h := serveTLS(t, a, false)
	onHubLost := make(chan error, 1)
	openRelayed(t, "n1-a", a.Identity(t, "node/n1"), func(err error) { onHubLost <- err }, h.Addr())
	h.Close()
	if err := testtool.Receive(t, onHubLost); !strings.Contains(err.Error(), "through which the others reach this node") {
		t.Error(err)
	}
}

// A node leaves a revoked coordinator.
func TestANodeLeavesARevokedCoordinator(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	h := serveTLS(t, a, false)
	n1 := a.Identity(t, "node/n1")
	onHubLost := make(chan error, 1)
	l, _ := openRelayed(t, "n1-a", n1, func(err error) { onHubLost <- err }, h.Addr())

	l.CloseRevoked()
	select {
	case err := <-onHubLost:
		t.Errorf("it left a coordinator that was not revoked: %v", err)
	default:
	}

	n1.AddRevoked([]string{"coordinator/c1"})
	l.CloseRevoked()
	testtool.Receive(t, onHubLost)
}

// A node that reads slowly gets all its messages.
func TestASlowReaderIsNotCutOff(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	h, err := Serve(HubConfig{Listen: "127.0.0.1:0", Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.Close)

	onHubLost := make(chan error, 1)
	l, p := openRelayed(t, "n1-a", nil, func(err error) { onHubLost <- err }, slowProxy(t, h.Addr()))
	got := make(chan int, 64)
	l.Handle("take", func(_ job.NodeID, b []byte) ([]byte, error) {
		got <- len(b)
		return nil, nil
	})
	other, _ := openRelayed(t, "n2-b", nil, nil, h.Addr())
	p.Addr = relayScheme + strings.TrimPrefix(h.Addr(), "nats://") // The sender does not use the slow proxy.

	const messages, size = 24, 1 << 20
	for range messages {
		if err := tell(testtool.Context(t), other, p, "take", make([]byte, size)); err != nil {
			t.Fatal(err)
		}
	}

	for range messages {
		select {
		case <-got:
		case err := <-onHubLost:
			t.Fatal(err)
		case <-time.After(testtool.Limit(t)):
			t.Fatal("a message does not arrive")
		}
	}
}

// slowProxy starts a proxy for addr, and returns its URL. Data from addr passes at a few megabytes per second.
func slowProxy(t *testing.T, addr string) string {
	t.Helper()
	at, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	var all sync.WaitGroup
	t.Cleanup(func() {
		at.Close()
		all.Wait()
	})

	all.Go(func() {
		for {
			in, err := at.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", strings.TrimPrefix(addr, "nats://"))
			if err != nil {
				in.Close()
				return
			}

			all.Go(func() {
				io.Copy(out, in)
				out.Close()
			})
			all.Go(func() {
				defer in.Close()
				for tick := time.Tick(10 * time.Millisecond); ; <-tick {
					if _, err := io.CopyN(in, out, 64<<10); err != nil {
						return
					}
				}
			})
		}
	})
	return "nats://" + at.Addr().String()
}

// Coordinators that do not answer are skipped. If none answers, the error names each.
func TestACoordinatorThatAnswersIsFound(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	n1 := a.Identity(t, "node/n1")
	dead := serveTLS(t, a, false)
	nobody := dead.Addr()
	dead.Close()
	h := serveTLS(t, a, false)

	for _, hubs := range [][]string{{nobody, h.Addr()}, {h.Addr(), nobody}} {
		if _, p := openRelayed(t, "n1-a", n1, nil, hubs...); p.Addr != "hub://"+strings.TrimPrefix(h.Addr(), "nats://") {
			t.Errorf("its address is %s", p.Addr)
		}
	}

	_, err := Open(Config{Job: testJob, Self: "n1-a", Hubs: []string{nobody}, Identity: n1, Log: quiet})
	if err == nil || !strings.Contains(err.Error(), nobody) || !strings.Contains(err.Error(), "refused") {
		t.Errorf("nobody is there: %v", err)
	}
}
