package wire

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/internal/testtool"
	"carillon/internal/timeouts"
	"carillon/job"
)

// A killed process is noticed by its broken connections, not by a deadline, with and without an
// exchange under way.
func TestAKilledProcessIsNoticedAtOnce(t *testing.T) {
	t.Parallel()
	me := open(t, "me")
	c, formChild := startChild(t, "child")
	peers := []Peer{{"me", me.Addr()}, c.peer}
	broken := make(chan job.NodeID, 10)
	m, err := me.Form(testtool.Context(t), number(1), peers, func(id job.NodeID, _ error) { broken <- id })
	if err != nil {
		t.Fatal(err)
	}
	formChild(peers)

	m.Begin(1, 0)
	if _, err := m.Exchange(testtool.Context(t), hop0, toOthers(2, 0, []byte("me")), []int{1}, anySize); err != nil {
		t.Fatal(err)
	}

	result := make(chan error, 1)
	go func() {
		for {
			if _, err := m.Exchange(t.Context(), hop0, toOthers(2, 0, []byte("me")), []int{1}, anySize); err != nil {
				result <- err
				return
			}
		}
	}()

	c.cmd.Process.Kill()
	if err := testtool.Receive(t, result); !slices.Equal(allreduce.Suspects(err), []job.NodeID{"child"}) {
		t.Errorf("err = %v; want one that names the child", err)
	}
	if id := testtool.Receive(t, broken); id != "child" {
		t.Errorf("onBroken was called for %s", id)
	}

	m.Close()
	if len(broken) > 0 {
		t.Error("onBroken was called twice")
	}
}

// A stopped process reads nothing and closes nothing. Each call still ends at its deadline.
func TestAStoppedProcessBlocksNobody(t *testing.T) {
	t.Parallel()
	me := open(t, "me")
	c, formChild := startChild(t, "child")
	peers := []Peer{{"me", me.Addr()}, c.peer}
	m, err := me.Form(testtool.Context(t), number(1), peers, nil)
	if err != nil {
		t.Fatal(err)
	}
	formChild(peers)
	if got, err := me.Request(testtool.Context(t), c.peer, "echo", []byte("hello")); err != nil || string(got) != "hello" {
		t.Fatalf("ask: %q, %v", got, err)
	}

	c.stop(t)
	defer c.cmd.Process.Signal(syscall.SIGCONT)

	untilDeadline(t, "exchange", func(ctx context.Context) error {
		m.Begin(1, 0)
		m.channels[0].out[1].window = 1 << 40 // A normal window is too small to fill the socket.
		_, err := m.Exchange(ctx, hop0, [][]byte{nil, make([]byte, 64<<20)}, []int{1}, anySize)
		if !slices.Equal(allreduce.Suspects(err), []job.NodeID{"child"}) {
			t.Errorf("err = %v; want one that names the child", err)
		}
		return err
	})
	untilDeadline(t, "ask", func(ctx context.Context) error {
		_, err := me.Request(ctx, c.peer, "echo", nil)
		return err
	})
	untilDeadline(t, "tell without end", func(ctx context.Context) (err error) {
		for err == nil {
			err = tell(ctx, me, c.peer, "echo", make([]byte, 512<<10))
		}
		return err
	})

	other := open(t, "other") // This node is not connected to the child yet.
	untilDeadline(t, "form", func(ctx context.Context) error {
		_, err := other.Form(ctx, number(1), []Peer{{"other", other.Addr()}, c.peer}, nil)
		return err
	})
	me.Close()
}

// formWithStoppedChild returns a mesh of two, whose other member reads nothing.
func formWithStoppedChild(t *testing.T) *Mesh {
	t.Helper()

	me := open(t, "me")
	c, _ := startChild(t, "child")
	m, err := me.Form(testtool.Context(t), number(1), []Peer{{ID: "me", Addr: me.Addr()}, c.peer}, nil)
	if err != nil {
		t.Fatal(err)
	}

	c.stop(t)
	t.Cleanup(func() { c.cmd.Process.Signal(syscall.SIGCONT) })
	return m
}

// On a slow link, a socket may stay full for seconds. The caller decides how long is too long.
func TestAFullSocketDoesNotEndAnExchange(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	m := formWithStoppedChild(t)
	m.Begin(1, 0)
	m.channels[0].out[1].window = 1 << 40

	ctx := within(t, timeouts.Network+timeouts.Keepalive)
	_, err := m.Exchange(ctx, hop0, [][]byte{nil, make([]byte, 64<<20)}, nil, anySize)
	if ctx.Err() == nil {
		t.Errorf("the exchange has ended before its deadline: %v", err)
	}
}

func TestAFullSocketDoesNotHoldUpTheNextRoster(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	m := formWithStoppedChild(t)
	conn := m.channels[0].conns[1]

	var written atomic.Int64
	var writer sync.WaitGroup
	writer.Go(func() {
		for data := make([]byte, frameData); conn.nc.Publish(conn.frames, data) == nil; {
			written.Add(1)
		}
	})
	defer writer.Wait()
	defer conn.close()

	var last int64
	testtool.Until(t, "the sockets are full", func() bool {
		before := last
		last = written.Load()
		return last > 0 && last == before
	})

	ctx := within(t, frameWriteTimeout/2)
	if m.links.probe(ctx, conn) || ctx.Err() != nil {
		t.Error("the silent peer is not noticed in time")
	}
}

// stop stops the child, and waits until it has stopped: it may run on for a moment after the
// signal.
func (c child) stop(t *testing.T) {
	t.Helper()
	pid := c.cmd.Process.Pid
	var status syscall.WaitStatus
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if _, err := syscall.Wait4(pid, &status, syscall.WUNTRACED, nil); err != nil || !status.Stopped() {
		t.Fatalf("stop the child: %v, status %v", err, status)
	}
}

// An open connection does not show that the peer is still reached, so Form asks.
func TestFormNoticesASilentPeer(t *testing.T) {
	t.Parallel()
	me := open(t, "me")
	c, _ := startChild(t, "child")
	peers := []Peer{{"me", me.Addr()}, c.peer}
	if _, err := me.Form(testtool.Context(t), number(1), peers, nil); err != nil {
		t.Fatal(err)
	}

	c.stop(t)
	_, err := me.Form(within(t, time.Minute), number(2), peers, nil)
	c.cmd.Process.Signal(syscall.SIGCONT)
	if !slices.Equal(allreduce.Suspects(err), []job.NodeID{"child"}) {
		t.Errorf("err = %v; want one that names the child", err)
	}

	if _, err := me.Form(within(t, time.Minute), number(3), peers, nil); err != nil {
		t.Errorf("after it went on: %v", err)
	}
}

// untilDeadline runs fn, which must end because of its deadline.
func untilDeadline(t *testing.T, what string, fn func(context.Context) error) {
	t.Helper()
	if err := fn(within(t, 100*time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%s: err = %v, want deadline exceeded", what, err)
	}
}

// Close ends an exchange that is blocked in a write.
func TestCloseFreesAStuckWrite(t *testing.T) {
	t.Parallel()
	me := open(t, "me")
	c, formChild := startChild(t, "child")
	peers := []Peer{{"me", me.Addr()}, c.peer}
	m, err := me.Form(testtool.Context(t), number(1), peers, func(id job.NodeID, err error) { t.Errorf("broken: %s: %v", id, err) })
	if err != nil {
		t.Fatal(err)
	}
	formChild(peers)

	c.stop(t)
	defer c.cmd.Process.Signal(syscall.SIGCONT)

	m.Begin(1, 0)
	m.channels[0].out[1].window = 1 << 40
	result := make(chan error, 1)
	go func() {
		_, err := m.Exchange(context.Background(), hop0, [][]byte{nil, make([]byte, 64<<20)}, nil, anySize)
		result <- err
	}()

	var last uint64
	testtool.Until(t, "the sockets are full", func() bool {
		now := m.BytesSent()
		stuck := now > 0 && now == last
		last = now
		return stuck
	})

	m.Close()
	if err := testtool.Receive(t, result); !errors.Is(err, errClosed) {
		t.Errorf("err = %v, want closed", err)
	}
}

func TestAllPeersNoticeABrokenConnection(t *testing.T) {
	t.Parallel()
	links, peers := openNodes(t, 3)
	broken := make(chan job.NodeID, 10)
	meshes := form(t, links, peers, 1, func(r int) func(job.NodeID, error) {
		return func(id job.NodeID, _ error) {
			if r != 2 {
				broken <- id
			}
		}
	})

	links[2].Close()
	for range 2 {
		if id := testtool.Receive(t, broken); id != "n2" {
			t.Errorf("onBroken was called for %s, want n2", id)
		}
	}
	for r := range 2 {
		_, err := meshes[r].Exchange(testtool.Context(t), hop0, make([][]byte, 3), []int{1 - r}, anySize)
		if !slices.Equal(allreduce.Suspects(err), []job.NodeID{"n2"}) {
			t.Errorf("rank %d: err = %v; want one that names n2", r, err)
		}
	}

	two := form(t, links[:2], peers[:2], 2, nil)
	noErrors(t, everyRank(2, func(r int) error {
		_, err := two[r].Exchange(testtool.Context(t), hop0, toOthers(2, r, []byte{}), others(2, r), anySize)
		return err
	}))
}

// A node that leaves still gets the last sum from peers that are on the next roster
// already.
func TestALeaverGetsWhatWasSentToIt(t *testing.T) {
	t.Parallel()
	links, peers := openNodes(t, 2)
	meshes := form(t, links, peers, 1, nil)
	for _, m := range meshes {
		m.Begin(1, 0)
	}

	last := make([]byte, minWindow)
	if _, err := meshes[0].Exchange(testtool.Context(t), hop0, [][]byte{nil, last}, nil, anySize); err != nil {
		t.Fatal(err)
	}
	if _, err := links[0].Form(testtool.Context(t), number(2), peers[:1], nil); err != nil {
		t.Fatal(err)
	}

	in, err := meshes[1].Exchange(testtool.Context(t), hop0, make([][]byte, 2), []int{0}, anySize)
	if err != nil {
		t.Fatal(err)
	}
	if len(in[0]) != len(last) {
		t.Errorf("the leaver got %d bytes, want %d", len(in[0]), len(last))
	}
}

// A peer that was lost before Form returned is reported like any other.
func TestAPeerThatBreaksWhileFormingIsReported(t *testing.T) {
	t.Parallel()
	links, peers := openNodes(t, 2)
	if _, err := links[0].Form(testtool.Context(t), number(1), peers, nil); err != nil {
		t.Fatal(err)
	}

	k := links[0].frameLinks[route{peers[1], 0}]
	links[1].Close()
	testtool.Until(t, "the link has ended", func() bool { return !k.alive() })

	told := make(chan error, 1)
	k.setOnBroken(func(err error) { told <- err })
	if err := testtool.Receive(t, told); err == nil {
		t.Error("setOnBroken did not report a link that had ended")
	}
}
