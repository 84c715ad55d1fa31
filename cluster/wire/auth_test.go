package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"carillon/cluster/pki"
	"carillon/cluster/pki/pkitest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/train/roster"
)

// openTLS opens a node with a certificate for its machine, listening everywhere.
func openTLS(t testing.TB, a *pkitest.Authority, id job.NodeID) (*Links, Peer) {
	t.Helper()
	l, err := Open(Config{
		Job: testJob, Self: id, Listen: "0.0.0.0:0", Advertise: "127.0.0.1", Identity: a.Identity(t, "node/"+id.Name()), Log: quiet,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l, Peer{id, l.Addr()}
}

func TestNodesExchangeOverTLS(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	links := make([]*Links, 3)
	peers := make([]Peer, 3)
	for i, id := range []job.NodeID{"n1-a", "n2-b", "m:0-c"} {
		if i == 2 { // This node is a device of machine m.
			l, err := Open(Config{Job: testJob, Self: id, Listen: "127.0.0.1:0", Identity: a.Identity(t, "node/m"), Log: quiet})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(l.Close)
			links[i] = l
			peers[i] = Peer{id, l.Addr()}
			continue
		}
		links[i], peers[i] = openTLS(t, a, id)
	}

	meshes := form(t, links, peers, 1, nil)
	big := make([]byte, 3*frameData+17)
	noErrors(t, everyRank(3, func(r int) error {
		meshes[r].Begin(1, 0)
		in, err := meshes[r].Exchange(testtool.Context(t), hop0, toOthers(3, r, big), others(3, r), anySize)
		for _, i := range others(3, r) {
			if err == nil && len(in[i]) != len(big) {
				err = errors.New("a message is not whole")
			}
		}
		return err
	}))

	links[0].Handle("echo", func(from job.NodeID, p []byte) ([]byte, error) { return append([]byte(from+" "), p...), nil })
	got, err := links[1].Request(testtool.Context(t), peers[0], "echo", []byte("x"))
	if err != nil || string(got) != "n2-b x" {
		t.Errorf("%q, %v", got, err)
	}
}

// rogue connects to a server with a certificate, under a client name of its choice.
func rogue(t *testing.T, id *pki.Identity, addr, name string) (*nats.Conn, error) {
	t.Helper()
	opts := append(tlsOptions(id.ClientTLS(pki.Node, pki.Coordinator), nil), nats.Name(name), ignoreErrors, nats.NoReconnect(),
		nats.Timeout(5*time.Second))
	nc, err := nats.Connect(addr, opts...)
	if err == nil {
		t.Cleanup(nc.Close)
	}
	return nc, err
}

func TestNobodyConnectsAsAnother(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	l, p := openTLS(t, a, "n1-a")
	n2 := a.Identity(t, "node/n2")

	for _, name := range []string{"n1-a", "n3-x", "n22-x", "n2-x.>", "n2-*", "", "~v"} {
		if _, err := rogue(t, n2, p.Addr, name); err == nil {
			t.Errorf("n2's certificate was let in as %q", name)
		}
	}

	for _, role := range []string{"user/u", "coordinator/c"} {
		if _, err := rogue(t, a.Identity(t, role), p.Addr, "n2-x"); err == nil {
			t.Errorf("%s was let in at a node", role)
		}
	}

	if _, err := rogue(t, pkitest.New(t).Identity(t, "node/n2"), p.Addr, "n2-x"); err == nil {
		t.Error("a node of another cluster was let in")
	}
	if _, err := nats.Connect(p.Addr, nats.Timeout(2*time.Second), ignoreErrors); err == nil {
		t.Error("a client without TLS was let in")
	}

	if n := l.auth.Refused(); n < 9 {
		t.Errorf("%d refusals are counted, want at least 9", n)
	}
	if _, err := rogue(t, n2, p.Addr, "n2-x"); err != nil {
		t.Errorf("n2 as itself: %v", err)
	}
}

// Frames that were sent in another node's name, repeated or damaged are dropped, and the
// members' exchange goes on.
func TestFramesOfImpostorsAreDropped(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	links := make([]*Links, 2)
	peers := make([]Peer, 2)
	for i, id := range []job.NodeID{"n1-a", "n2-b"} {
		links[i], peers[i] = openTLS(t, a, id)
	}
	meshes := form(t, links, peers, 1, nil)
	meshes[0].Begin(1, 0)

	attacker, err := rogue(t, a.Identity(t, "node/n3"), peers[0].Addr, "n3-e")
	if err != nil {
		t.Fatal(err)
	}

	forged := trailer{job: links[0].jobHash, roster: number(1), op: op{1, 0}, hop: hop0, pieces: 1, source: 1}.appendTo([]byte("lie"))
	spoiled := append([]byte{}, forged...)
	spoiled[0] ^= 1
	for _, frame := range [][]byte{forged, forged, spoiled} {
		// The node drops this frame, because n3 is not a member.
		if err := attacker.Publish(frameSubject(testJob, "n1-a", "0", "n3-e"), frame); err != nil {
			t.Fatal(err)
		}

		// The server refuses this frame, because n3 is not n2.
		if err := attacker.Publish(frameSubject(testJob, "n1-a", "0", "n2-b"), frame); err != nil {
			t.Fatal(err)
		}
	}
	if err := attacker.Publish(requestSubject(testJob, "n1-a", "hello", "n2-b"), []byte("x")); err != nil {
		t.Fatal(err)
	}

	if _, err := attacker.Subscribe(frameSubject(testJob, "n1-a", "0", "*"), func(*nats.Msg) {
		t.Error("an attacker receives frames")
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := attacker.Subscribe("_INBOX.>", func(*nats.Msg) { t.Error("an attacker receives answers") }); err != nil {
		t.Fatal(err)
	}
	if err := attacker.FlushTimeout(5 * time.Second); err != nil {
		t.Fatal(err)
	}

	noErrors(t, everyRank(2, func(r int) error {
		meshes[r].Begin(1, 0)
		in, err := meshes[r].Exchange(testtool.Context(t), hop0, toOthers(2, r, []byte("truth")), others(2, r), anySize)
		if err == nil && string(in[1-r]) != "truth" {
			err = errors.New("it received " + string(in[1-r]))
		}
		return err
	}))
	testtool.Until(t, "all forgeries are refused or dropped", func() bool {
		return links[0].auth.Refused() >= 6 && links[0].dropped.Load() >= 2
	})
}

// serveTLS serves a coordinator's hub with a certificate.
func serveTLS(t *testing.T, a *pkitest.Authority, allowJoin bool) *Hub {
	t.Helper()
	h, err := Serve(HubConfig{
		Listen: "0.0.0.0:0", Advertise: "127.0.0.1", Identity: a.Identity(t, "coordinator/c1"), AllowJoin: allowJoin, Log: quiet,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.Close)

	h.HandleHeartbeat(func(b NodeHeartbeat) NodeReply { return NodeReply{Leader: true, Recorded: b.Step} })
	h.Handle("status", func([]byte) ([]byte, error) { return []byte("well"), nil })
	h.HandleFrom(Voters, "who", func([]byte) ([]byte, error) { return []byte("me"), nil })
	h.HandleJoin(func(p []byte) ([]byte, error) { return append([]byte("joined "), p...), nil })
	h.HandleRenew(func(machine string, p []byte) ([]byte, error) { return append([]byte(machine+" "), p...), nil })
	return h
}

func dialTLS(t *testing.T, h *Hub, id *pki.Identity, self job.NodeID) *Control {
	t.Helper()
	cc := ControlConfig{Coordinators: []string{h.Addr()}, Job: testJob, Self: self, Log: quiet}
	if id != nil {
		cc.TLS = id.ClientTLS(pki.Coordinator)
	}
	c, err := Dial(cc)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestWhatEachRoleMayRequest(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	a := pkitest.New(t)
	h := serveTLS(t, a, true)

	token, err := pki.ParseToken(a.IssueToken(t, []string{"c1"}, time.Hour, 1))
	if err != nil {
		t.Fatal(err)
	}
	withToken, err := Dial(ControlConfig{Coordinators: []string{h.Addr()}, TLS: token.ClientTLS(), Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(withToken.Close)

	controls := map[string]*Control{
		"node":        dialTLS(t, h, a.Identity(t, "node/n1"), "n1-x"),
		"user":        dialTLS(t, h, a.Identity(t, "user/u"), ""),
		"coordinator": dialTLS(t, h, a.Identity(t, "coordinator/c2"), ""),
		"nobody":      withToken,
	}

	for _, tt := range []struct {
		what    string
		allowed []string
		send    func(context.Context, *Control) error
	}{
		{"send a heartbeat", []string{"node"}, func(ctx context.Context, c *Control) error {
			_, err := c.SendHeartbeat(ctx, NodeHeartbeat{ID: "n1-x"})
			return err
		}},
		{"send a heartbeat as another node", nil, func(ctx context.Context, c *Control) error {
			_, err := c.SendHeartbeat(ctx, NodeHeartbeat{ID: "n2-x"})
			return err
		}},
		{"request as a user", []string{"user", "coordinator"}, func(ctx context.Context, c *Control) error {
			_, err := c.Request(ctx, "status", nil)
			return err
		}},
		{"request as a coordinator", []string{"coordinator"}, func(ctx context.Context, c *Control) error {
			_, err := c.RequestAs(ctx, Voters, "who", nil)
			return err
		}},
		{"join", []string{"nobody"}, func(ctx context.Context, c *Control) error {
			_, err := c.Join(ctx, nil)
			return err
		}},
		{"renew", []string{"node"}, func(ctx context.Context, c *Control) error {
			_, err := c.Renew(ctx, "n1", nil)
			return err
		}},
		{"renew for another", nil, func(ctx context.Context, c *Control) error {
			_, err := c.Renew(ctx, "n2", nil)
			return err
		}},
	} {
		for role, c := range controls {
			testtool.Until(t, "a connection", c.hubs[0].isConnected)

			// An allowed request is repeated, because its answer may be late on a busy machine. A forbidden one gets
			// no answer.
			if slices.Contains(tt.allowed, role) {
				testtool.Until(t, role+" can "+tt.what, func() bool { return tt.send(within(t, 30*time.Second), c) == nil })
			} else if tt.send(within(t, 400*time.Millisecond), c) == nil {
				t.Errorf("%s can %s", role, tt.what)
			}
		}
	}
}

// Only coordinators can publish rosters.
func TestRostersAreTheCoordinatorsToPublish(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	h := serveTLS(t, a, false)
	c := dialTLS(t, h, a.Identity(t, "node/n1"), "n1-x")
	attacker, err := rogue(t, a.Identity(t, "node/n2"), h.Addr(), "n2-e")
	if err != nil {
		t.Fatal(err)
	}

	testtool.Until(t, "a connection", c.hubs[0].isConnected)
	if err := attacker.Publish(rosterSubject(testJob), []byte(`{"number":{"incarnation":9,"count":9}}`)); err != nil {
		t.Fatal(err)
	}
	if err := attacker.FlushTimeout(5 * time.Second); err != nil {
		t.Fatal(err)
	}

	want := roster.Roster{Number: number(3)}
	if err := h.PublishRoster(testJob, want); err != nil {
		t.Fatal(err)
	}
	if got := testtool.Receive(t, c.Rosters()); got.Number != want.Number {
		t.Errorf("received roster %v, want %v", got.Number, want.Number)
	}
}

func TestRevokedNamesAreCutOff(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	h := serveTLS(t, a, false)
	disconnected := make(chan job.NodeID, 16)
	h.HandleDisconnect(func(id job.NodeID) { disconnected <- id })

	c := dialTLS(t, h, a.Identity(t, "node/n1"), "n1-x")
	stays := dialTLS(t, h, a.Identity(t, "node/n2"), "n2-x")
	sendsHeartbeat := func(c *Control, id job.NodeID) bool {
		_, err := c.SendHeartbeat(within(t, time.Second), NodeHeartbeat{ID: id})
		return err == nil
	}
	testtool.Until(t, "both nodes are connected", func() bool { return sendsHeartbeat(c, "n1-x") && sendsHeartbeat(stays, "n2-x") })

	h.cfg.Identity.AddRevoked([]string{"node/n1"})
	h.CloseRevoked()
	for id := range disconnected { // On a busy machine, n2 may have connected twice.
		if id == "n1-x" {
			break
		}
	}

	// The revoked node tries to connect again.
	refused := h.Refused()
	testtool.Until(t, "the revoked node is refused", func() bool { return h.Refused() > refused })
	if sendsHeartbeat(c, "n1-x") {
		t.Error("a revoked node's heartbeat was answered")
	}
	testtool.Until(t, "the other node's heartbeat is answered", func() bool { return sendsHeartbeat(stays, "n2-x") })
}

// manyConnections returns a number of connections above a server's limit, or as many as this process may open.
func manyConnections(t *testing.T) int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if most := int(limit.Cur / 3); most < 5000 {
		t.Logf("this process may open %d files: %d connections", limit.Cur, most)
		return most
	}
	return 5000
}

// Clients that send nothing, or never finish their handshake, are dropped. Others are
// served.
func TestSlowAndManyConnections(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	l, p := openTLS(t, a, "n1-a")
	peer, _ := openTLS(t, a, "n2-b")
	l.Handle("echo", func(_ job.NodeID, b []byte) ([]byte, error) { return b, nil })
	if _, err := peer.Request(testtool.Context(t), p, "echo", []byte("x")); err != nil {
		t.Fatal(err)
	}

	addr := strings.TrimPrefix(p.Addr, "nats://")
	var wg sync.WaitGroup
	var mu sync.Mutex
	dropped := 0
	many := manyConnections(t)
	for i := range many {
		wg.Go(func() {
			c, err := net.DialTimeout("tcp", addr, 5*time.Second)
			if err != nil {
				return
			}
			defer c.Close()
			c.SetDeadline(time.Now().Add(20 * time.Second))
			if i%2 == 0 {
				c.Write([]byte("C")) // The other half of the clients send nothing.
			}
			if _, err := io.Copy(io.Discard, c); !errors.Is(err, os.ErrDeadlineExceeded) {
				mu.Lock()
				dropped++
				mu.Unlock()
			}
		})
	}

	for range 20 {
		if _, err := peer.Request(testtool.Context(t), p, "echo", []byte("x")); err != nil {
			t.Errorf("with slow connections: %v", err)
		}
	}

	wg.Wait()
	if dropped < many*9/10 {
		t.Errorf("%d of %d slow connections were dropped", dropped, many)
	}
}

func TestALargeMessageEndsItsConnectionOnly(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	l, p := openTLS(t, a, "n1-a")
	peer, _ := openTLS(t, a, "n2-b")
	l.Handle("echo", func(_ job.NodeID, b []byte) ([]byte, error) { return b, nil })

	attacker, err := rogue(t, a.Identity(t, "node/n3"), p.Addr, "n3-e")
	if err != nil {
		t.Fatal(err)
	}
	err = attacker.Publish(requestSubject(testJob, "n1-a", "echo", "n3-e"), make([]byte, maxPayload+1))
	if !errors.Is(err, nats.ErrMaxPayload) {
		t.Errorf("a message of %d bytes: %v", maxPayload+1, err)
	}
	if _, err := peer.Request(testtool.Context(t), p, "echo", []byte("x")); err != nil {
		t.Error(err)
	}
}

// An answer goes only to the sender's inbox, whatever the reply subject is.
func TestRepliesGoToTheCallersInboxOnly(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	h := serveTLS(t, a, false)
	stopped := make(chan []byte, 1)
	h.Handle("stop", func(p []byte) ([]byte, error) {
		stopped <- p
		return nil, nil
	})
	attacker, err := rogue(t, a.Identity(t, "node/n2"), h.Addr(), "n2-e")
	if err != nil {
		t.Fatal(err)
	}

	heartbeat := []byte(`{"version":2,"id":"n2-e"}`)
	refused := h.Refused()
	for _, to := range []string{controlPrefix + "ask.stop", inboxPrefix("n1-x") + ".1", inboxPrefix("n2-eve") + ".1"} {
		if err := attacker.PublishMsg(&nats.Msg{Subject: heartbeatSubject("n2-e"), Reply: to, Data: heartbeat}); err != nil {
			t.Fatal(err)
		}
	}
	testtool.Until(t, "three refusals", func() bool { return h.Refused() >= refused+3 })

	reply, err := attacker.SubscribeSync(inboxPrefix("n2-e") + ".1")
	if err != nil {
		t.Fatal(err)
	}
	msg := &nats.Msg{Subject: heartbeatSubject("n2-e"), Reply: inboxPrefix("n2-e") + ".1", Data: heartbeat}
	if err := attacker.PublishMsg(msg); err != nil {
		t.Fatal(err)
	}
	if _, err := reply.NextMsg(5 * time.Second); err != nil {
		t.Errorf("its own inbox: %v", err)
	}

	select {
	case p := <-stopped:
		t.Errorf("a node has sent a user's request: %s", p)
	default:
	}
}

// If a client is refused under a node's name, that node is not reported as disconnected.
func TestARefusedClientIsNoDisconnect(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	h := serveTLS(t, a, true)
	disconnected := make(chan job.NodeID, 16)
	h.HandleDisconnect(func(id job.NodeID) { disconnected <- id })

	n1 := a.Identity(t, "node/n1")
	for _, name := range []string{"n2-x", "n2-y"} {
		if _, err := rogue(t, n1, h.Addr(), name); err == nil {
			t.Errorf("n1 is let in as %s", name)
		}
	}

	anonymous := append(tlsOptions(&tls.Config{InsecureSkipVerify: true}, nil), nats.Name("n2-z"), nats.UserInfo("node/n2", ""),
		ignoreErrors, nats.NoReconnect())
	if _, err := nats.Connect(h.Addr(), anonymous...); err == nil {
		t.Error("a client without a certificate was let in as n2-z")
	}

	own, err := rogue(t, n1, h.Addr(), "n1-x")
	if err != nil {
		t.Fatal(err)
	}
	own.Close()
	if id := testtool.Receive(t, disconnected); id != "n1-x" {
		t.Errorf("%s is reported as disconnected, want only n1-x", id)
	}
}

// A node checks that its peer is the one who answers at the peer's address.
func TestAnotherNodeAtThePeersAddress(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	l, _ := openTLS(t, a, "n1-a")
	_, other := openTLS(t, a, "n3-c")
	_, err := l.Request(within(t, 5*time.Second), Peer{"n2-b", other.Addr}, "hello", nil)
	if err == nil || !strings.Contains(err.Error(), "node/n3 answers there") {
		t.Errorf("%v, want that n3 answers", err)
	}
}

// Clients without a certificate are limited in number and time.
func TestAnonymousClientsAreLimited(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	h := serveTLS(t, a, true)
	const free = 4
	h.auth.anonymous.Add(maxAnonymous - free)

	in := 0
	for range 2 * free {
		opts := append(tlsOptions(&tls.Config{InsecureSkipVerify: true}, nil), nats.Name(clientPrefix+"v"), ignoreErrors,
			nats.NoReconnect())
		nc, err := nats.Connect(h.Addr(), opts...)
		if err == nil {
			in++
			defer nc.Close()
		}
	}
	if in != free {
		t.Errorf("%d were let in, want %d", in, free)
	}

	c := dialTLS(t, h, a.Identity(t, "node/n1"), "n1-x")
	testtool.Until(t, "a heartbeat is answered", func() bool {
		_, err := c.SendHeartbeat(within(t, time.Second), NodeHeartbeat{ID: "n1-x"})
		return err == nil
	})
}

func TestARenewalIsNotSentToAMachineWithALongerName(t *testing.T) {
	t.Parallel()
	a := pkitest.New(t)
	h := serveTLS(t, a, false)
	attacker, err := rogue(t, a.Identity(t, "node/gpu"), h.Addr(), "gpu-e")
	if err != nil {
		t.Fatal(err)
	}

	refused := h.Refused()
	if err := attacker.PublishRequest(renewSubject("gpu"), inboxPrefix("gpu-2-a")+".1", nil); err != nil {
		t.Fatal(err)
	}
	testtool.Until(t, "a refusal", func() bool { return h.Refused() > refused })
}
