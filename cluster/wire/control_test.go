package wire

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"carillon/internal/testtool"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/train/roster"
)

func serve(t *testing.T) *Hub {
	t.Helper()
	h, err := Serve(HubConfig{Listen: "127.0.0.1:0", Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.Close)
	return h
}

// testHubs are coordinators; the one with index leader is the leader (-1: none).
type testHubs struct {
	hubs   []*Hub
	leader atomic.Int32
}

func newTestHubs(t *testing.T, n int) *testHubs {
	c := &testHubs{}
	for i := range n {
		h := serve(t)
		c.hubs = append(c.hubs, h)
		h.HandleHeartbeat(func(b NodeHeartbeat) NodeReply {
			return NodeReply{Leader: c.leads(i), Recorded: b.Step, SavedStep: uint64(i)}
		})
		h.Handle("submit", func(p []byte) ([]byte, error) {
			if !c.leads(i) {
				return nil, ErrNotLeader
			}
			if len(p) == 0 {
				return nil, errors.New("an empty job")
			}
			return append([]byte("got "), p...), nil
		})
	}
	return c
}

func (c *testHubs) leads(i int) bool { return int(c.leader.Load()) == i }

func (c *testHubs) addrs() (a []string) {
	for _, h := range c.hubs {
		a = append(a, h.Addr())
	}
	return a
}

func dial(t *testing.T, self job.NodeID, coordinators ...string) *Control {
	t.Helper()
	c, err := Dial(ControlConfig{Coordinators: coordinators, Job: testJob, Self: self, Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// sendUntilAnswered repeats a heartbeat as a node does.
func sendUntilAnswered(t *testing.T, c *Control, hb NodeHeartbeat) (reply NodeReply) {
	t.Helper()
	testtool.Until(t, "the leader's reply", func() bool {
		var err error
		reply, err = c.SendHeartbeat(t.Context(), hb)
		return err == nil
	})
	return reply
}

func TestHeartbeatsFindTheLeader(t *testing.T) {
	cluster := newTestHubs(t, 3)
	c := dial(t, "n0", cluster.addrs()...)
	for _, leader := range []int{0, 2, 1, 0} {
		cluster.leader.Store(int32(leader))
		testtool.Until(t, "the leader answers", func() bool { // The leader may not be connected at first.
			a, err := c.SendHeartbeat(within(t, time.Second), NodeHeartbeat{Job: testJob, ID: "n0", Step: 7})
			return err == nil && a.Leader && a.SavedStep == uint64(leader) && a.Recorded == 7
		})
	}

	cluster.leader.Store(-1)
	if a, err := c.SendHeartbeat(t.Context(), NodeHeartbeat{ID: "n0"}); !errors.Is(err, ErrNoLeader) {
		t.Fatalf("without a leader: %+v, %v; want %v", a, err, ErrNoLeader)
	}

	cluster.hubs[0].Close()
	cluster.leader.Store(1)
	sendUntilAnswered(t, c, NodeHeartbeat{ID: "n0"})
}

func TestRequestsGoToTheLeader(t *testing.T) {
	cluster := newTestHubs(t, 3)
	cluster.leader.Store(2)
	c := dial(t, "", cluster.addrs()...)
	got, err := c.Request(testtool.Context(t), "submit", []byte("j1"))
	if err != nil || string(got) != "got j1" {
		t.Errorf("got %q, %v", got, err)
	}

	var remote *RemoteError
	if _, err := c.Request(testtool.Context(t), "submit", nil); !errors.As(err, &remote) || remote.Error() != "an empty job" {
		t.Errorf("err = %v, want the handler's own", err)
	}

	cluster.leader.Store(-1)
	_, err = c.Request(within(t, 200*time.Millisecond), "submit", []byte("j1"))
	if !errors.Is(err, ErrNoLeader) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("err = %v; want ErrNoLeader at the deadline", err)
	}
}

func TestRostersArePushedOnceAndInOrder(t *testing.T) {
	cluster := newTestHubs(t, 3)
	c := dial(t, "n0", cluster.addrs()...)
	for _, h := range c.hubs {
		testtool.Until(t, "a connection", h.isConnected)
	}

	want := roster.Roster{
		Number: number(3), Kind: roster.Forced, Members: []roster.Member{{ID: "n0", Addr: "a", Lanes: []int{0, 1}}}, Reason: "first",
	}
	for _, h := range cluster.hubs {
		if err := h.PublishRoster(testJob, want); err != nil {
			t.Fatal(err)
		}
		if err := h.PublishRoster("another", roster.Roster{Number: number(9)}); err != nil {
			t.Fatal(err)
		}
	}
	if got := testtool.Receive(t, c.Rosters()); got.Number != want.Number || len(got.Members) != 1 || got.Reason != "first" {
		t.Errorf("got %+v, want %+v", got, want)
	}

	for _, n := range []uint32{2, 3, 4} { // an older roster, the same one, and a newer one
		if err := cluster.hubs[1].PublishRoster(testJob, roster.Roster{Number: number(n)}); err != nil {
			t.Fatal(err)
		}
	}
	if got := testtool.Receive(t, c.Rosters()); got.Number != number(4) {
		t.Errorf("got roster %v, want 1.4 and neither of the others", got.Number)
	}
}

func TestALostControlConnectionIsReportedAtOnce(t *testing.T) {
	h := serve(t)
	disconnected := make(chan job.NodeID, 10)
	h.HandleDisconnect(func(id job.NodeID) { disconnected <- id })
	h.HandleHeartbeat(func(NodeHeartbeat) NodeReply { return NodeReply{Leader: true} })

	for _, id := range []job.NodeID{"", "n0"} {
		c := dial(t, id, h.Addr())
		testtool.Until(t, "a heartbeat is answered", func() bool {
			_, err := c.SendHeartbeat(within(t, time.Second), NodeHeartbeat{ID: job.NodeID(c.name)})
			return err == nil
		})
		c.Close() // The kernel does the same when the process is killed.
		if id == "" {
			continue // The loss of a user's connection is not reported.
		}
		if got := testtool.Receive(t, disconnected); got != id {
			t.Errorf("disconnected: %q, want %q", got, id)
		}
	}
}

func TestControlReconnects(t *testing.T) {
	h := serve(t)
	addr := strings.TrimPrefix(h.Addr(), "nats://")
	leads := func(NodeHeartbeat) NodeReply { return NodeReply{Leader: true} }
	h.HandleHeartbeat(leads)

	c := dial(t, "n0", "127.0.0.1:1", h.Addr()) // Nobody answers at the first address.
	sendsHeartbeat := func() bool {
		_, err := c.SendHeartbeat(within(t, time.Second), NodeHeartbeat{ID: "n0"})
		return err == nil
	}
	testtool.Until(t, "a heartbeat is answered", sendsHeartbeat)

	h.Close()
	if sendsHeartbeat() {
		t.Error("a closed coordinator answers")
	}

	restarted, err := Serve(HubConfig{Listen: addr, Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	defer restarted.Close()
	restarted.HandleHeartbeat(leads)
	testtool.Until(t, "the restarted coordinator answers", sendsHeartbeat)
}

func TestRefusedProcessDialsRarely(t *testing.T) {
	for refusals, want := range map[int]time.Duration{0: redialInterval, 3: redialInterval, 4: 2 * redialInterval, 999: maxRedialInterval} {
		if got := redialDelay(refusals); got != want {
			t.Errorf("%v after %d refusals, want %v", got, refusals, want)
		}
	}
}

// isConnected reports whether the coordinator answers a ping, and so knows the subscriptions.
func (h *hubConn) isConnected() bool {
	s := h.current.Load()
	return s != nil && s.nc.Flush() == nil
}

// One coordinator is silent after its handshake, and one before it.
func TestSilentCoordinatorsDelayNobody(t *testing.T) {
	t.Parallel()
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()

	ctx := within(t, timeouts.Suspect)
	c := dial(t, "n0", stoppedServer(t), mute.Addr().String(), newTestHubs(t, 1).addrs()[0])
	if _, err := c.SendHeartbeat(ctx, NodeHeartbeat{ID: "n0"}); err != nil {
		t.Error(err)
	}

	c.Close()
	if ctx.Err() != nil {
		t.Error("closing has waited for a silent coordinator")
	}
}

func TestADeadConnectionIsReplaced(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	first, err := dial(t, "n0", stoppedServer(t)).hubs[0].session(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	select {
	case <-first.dialer.ctx.Done():
	case <-time.After(2 * timeouts.Network):
		t.Error("the connection is still open")
	}
}

// stoppedServer greets clients like a NATS server, answers one PING, and then stays
// silent.
func stoppedServer(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			io.WriteString(conn, `INFO {"server_id":"x","version":"2.15.2","max_payload":1048576,"headers":true,"proto":1}`+"\r\nPONG\r\n")
		}
	}()
	t.Cleanup(func() {
		l.Close()
		testtool.Receive(t, done)
	})
	return "nats://" + l.Addr().String()
}

// Another version may have other fields, and other types.
func TestHeartbeatOfAnotherVersionIsRefused(t *testing.T) {
	h := serve(t)
	h.HandleHeartbeat(func(hb NodeHeartbeat) NodeReply { return NodeReply{Leader: true, SavedStep: hb.Step} })
	c := dial(t, "n0", h.Addr())
	testtool.Until(t, "a connection", c.hubs[0].isConnected)

	for version, want := range map[int]string{Version + 1: "install", Version - 1: "install", Version: "cannot parse"} {
		hb := fmt.Appendf(nil, `{"version": %d, "id": "n0", "suspects": "other type", "unknown": 1, "step": 7}`, version)
		reply, err := c.hubs[0].request(t.Context(), heartbeatSubject("n0"), hb)
		var a NodeReply
		if err != nil || json.Unmarshal(reply, &a) != nil || a.SavedStep == 7 || !strings.Contains(a.Refused, want) {
			t.Errorf("version %d: got %s, %v", version, reply, err)
		}
	}
}

func FuzzReply(f *testing.F) {
	f.Add(encodeReply([]byte("x"), nil))
	f.Add(encodeReply(nil, ErrNotLeader))
	f.Add(encodeReply(nil, errors.New("e")))
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := decodeReply(b); err == nil && string(got) != string(b[1:]) {
			t.Errorf("%q opens as %q", b, got)
		}
	})
}
