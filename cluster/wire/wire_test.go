package wire

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"carillon/allreduce"
	"carillon/internal/testtool"
	"carillon/job"
)

// childVariable makes the test binary run a node that can be stopped and killed.
const childVariable = "CARILLON_WIRE_TEST_CHILD"

func TestMain(m *testing.M) {
	if id := os.Getenv(childVariable); id != "" {
		runChild(job.NodeID(id))
		return
	}
	testtool.Overlap(8)
	goleak.VerifyTestMain(m)
}

const testJob = job.ID("j1")

var quiet = slog.New(slog.DiscardHandler)

func open(t testing.TB, id job.NodeID) *Links {
	t.Helper()
	l, err := Open(Config{Job: testJob, Self: id, Listen: "127.0.0.1:0", Log: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

// openNodes opens n nodes, n0 to n(n-1).
func openNodes(t testing.TB, n int) ([]*Links, []Peer) {
	t.Helper()
	links := make([]*Links, n)
	peers := make([]Peer, n)
	for i := range n {
		id := job.NodeID(fmt.Sprintf("n%d", i))
		links[i] = open(t, id)
		peers[i] = Peer{id, links[i].Addr()}
	}
	return links, peers
}

func number(count uint32) job.RosterNumber { return job.RosterNumber{Incarnation: 1, Count: count} }

// within returns a context that ends after d.
func within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func form(t testing.TB, links []*Links, peers []Peer, count uint32, onBroken func(rank int) func(job.NodeID, error)) []*Mesh {
	t.Helper()
	meshes := make([]*Mesh, len(links))
	errs := everyRank(len(links), func(r int) (err error) {
		var call func(job.NodeID, error)
		if onBroken != nil {
			call = onBroken(r)
		}
		meshes[r], err = links[r].Form(testtool.Context(t), number(count), peers, call)
		return err
	})
	noErrors(t, errs)
	return meshes
}

// everyRank runs fn for all ranks at once.
func everyRank(n int, fn func(rank int) error) []error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for r := range n {
		wg.Go(func() { errs[r] = fn(r) })
	}
	wg.Wait()
	return errs
}

func noErrors(t testing.TB, errs []error) {
	t.Helper()
	for r, err := range errs {
		if err != nil {
			t.Errorf("rank %d: %v", r, err)
		}
	}
	if t.Failed() {
		t.FailNow()
	}
}

// others lists all ranks of n except r.
func others(n, r int) (ranks []int) {
	for i := range n {
		if i != r {
			ranks = append(ranks, i)
		}
	}
	return ranks
}

// toOthers returns message for every rank of n except r.
func toOthers(n, r int, message []byte) [][]byte {
	out := make([][]byte, n)
	for _, i := range others(n, r) {
		out[i] = message
	}
	return out
}

var hop0 = allreduce.Hop{Phase: allreduce.PhaseExponents}

// anySize is the limit of an exchange whose messages may have any size.
const anySize = 1 << 30

// child is a node in its own process.
type child struct {
	peer Peer
	cmd  *exec.Cmd
}

// runChild is the child's program: it opens Links, forms the roster that it reads from
// stdin (one "id addr" per member, then "form"), takes part in exchanges until one
// fails, and waits for the end of stdin.
func runChild(id job.NodeID) {
	l, err := Open(Config{Job: testJob, Self: id, Listen: "127.0.0.1:0", Log: quiet})
	if err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
	l.Handle("echo", func(_ job.NodeID, payload []byte) ([]byte, error) { return payload, nil })
	fmt.Println(l.Addr())

	in := bufio.NewScanner(os.Stdin)
	var peers []Peer
	for in.Scan() && in.Text() != "form" {
		id, addr, _ := strings.Cut(in.Text(), " ")
		peers = append(peers, Peer{job.NodeID(id), addr})
	}
	m, err := l.Form(context.Background(), number(1), peers, nil)
	if err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
	fmt.Println("formed")

	for err == nil {
		m.Begin(1, 0)
		_, err = m.Exchange(context.Background(), hop0, toOthers(m.Size(), m.Rank(), []byte("child")), others(m.Size(), m.Rank()), anySize)
	}
	for in.Scan() {
	}
}

// startChild starts a node's process and returns when its server listens. form makes it
// form a roster, and returns when it has.
func startChild(t testing.TB, id job.NodeID) (c child, form func([]Peer)) {
	t.Helper()
	cmd := testtool.Command(t, os.Args[0])
	cmd.Env = append(os.Environ(), childVariable+"="+string(id))
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stdin.Close()
		cmd.Process.Kill()
		cmd.Wait()
	})

	lines := bufio.NewScanner(stdout)
	lines.Scan()
	return child{Peer{id, lines.Text()}, cmd}, func(peers []Peer) {
		t.Helper()
		for _, p := range peers {
			fmt.Fprintln(stdin, p.ID, p.Addr)
		}
		io.WriteString(stdin, "form\n")
		lines.Scan()
		if lines.Text() != "formed" {
			t.Fatalf("child: %s", lines.Text())
		}
	}
}
