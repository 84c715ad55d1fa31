package sim

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"carillon/cluster/ledger"
	"carillon/internal/testing/nettest"
	"carillon/internal/testing/testtool"
	"carillon/train"
)

// setup is all that may differ between clusters that give the same bits.
type setup struct {
	latency   time.Duration // of the network
	pace      time.Duration // a node's time for one batch
	prepare   time.Duration // a node's time to load and compile
	large     bool          // the state is handled like a large one: not copied, fetched in slices, one sum kept
	temporary bool          // the cluster is one of carillon launch
	shared    bool          // the job neighbour takes all machines that the script's jobs do not need
	apart     bool          // with shared: the neighbour has a machine of its own instead
	lossy     bool          // published rosters are lost, so nodes learn them only from replies
	scale     *scale        // the toy takes the times of a real model; nil: its bytes take no time
}

// usual is the setup of most scenarios.
var usual = setup{latency: time.Millisecond, pace: 200 * time.Millisecond, prepare: time.Second}

// withSpares is for scripts that count on a machine which does not shorten the step, and which a neighbour would rightly take.
var withSpares = setup{latency: usual.latency, pace: usual.pace, prepare: usual.prepare, apart: true}

// launched is the setup of carillon launch.
var launched = setup{latency: usual.latency, pace: usual.pace, prepare: usual.prepare, temporary: true}

func (s setup) limits() (limits train.Limits, maxCopied int64) {
	if s.scale != nil {
		return train.Limits{SliceSize: 1, KeptSums: 1, ApplyTime: s.scale.applyTime()}, 1
	}
	if s.large {
		return train.Limits{SliceSize: 20, KeptSums: 1}, 1
	}
	return limits, 0
}

// world is a cluster with its machines, its store and its users.
type world struct {
	setup
	t       *testing.T
	ctx     context.Context // ends with the world
	net     *nettest.Network
	bucket  *bucket
	cluster *coordinators
	judge   *judge
	log     *slog.Logger
	running sync.WaitGroup
	names   atomic.Int64 // numbers the machines
	badJobs sync.Map     // by job.ID: the fault of each of its nodes

	mu       sync.Mutex // guards the fields below
	machines []*machine
	nodes    []*nodeProcess
}

// simulate runs a script in a new world, in virtual time. If it fails, the log is printed.
func simulate(t *testing.T, s setup, script func(*world)) {
	t.Helper()
	testtool.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var text bytes.Buffer
		w := &world{setup: s, t: t, ctx: ctx, net: nettest.New(s.latency), log: newLog(&text)}
		w.judge = newJudge(w)
		w.bucket = newBucket(w)
		w.cluster = w.startCoordinators("c", 3, !s.temporary)
		defer func() {
			cancel()
			w.running.Wait()
			time.Sleep(time.Hour) // for goroutines that a killed process has left
			if t.Failed() || *showLog {
				t.Logf("log:\n%s", &text)
			}
		}()
		if s.scale == nil { // their time limits are those of the toy
			w.spawn(w.judge.watchProgress)
			w.spawn(w.judge.watchShares)
		}
		script(w)
	})
}

// newLog returns a log whose lines begin with the virtual time.
func newLog(to *bytes.Buffer) *slog.Logger {
	short := func(_ []string, a slog.Attr) slog.Attr {
		switch a.Key {
		case slog.TimeKey:
			return slog.String("t", a.Value.Time().Format("15:04:05.000"))
		case slog.LevelKey:
			return slog.Attr{}
		}
		return a
	}
	return slog.New(slog.NewTextHandler(to, &slog.HandlerOptions{ReplaceAttr: short}))
}

// note logs what the script does.
func (w *world) note(format string, args ...any) { w.log.Info("==== " + fmt.Sprintf(format, args...)) }

// errorf fails the test, and marks the moment in the log.
func (w *world) errorf(format string, args ...any) {
	w.t.Helper()
	w.note("WRONG: "+format, args...)
	w.t.Errorf(time.Now().Format("15:04:05.000 ")+format, args...)
}

// spawn runs a goroutine that ends with the world.
func (w *world) spawn(run func()) {
	w.running.Go(func() {
		defer w.catchPanic()
		run()
	})
}

// catchPanic is deferred, so that a panic fails only this world's test.
func (w *world) catchPanic() {
	if p := recover(); p != nil {
		w.errorf("panic: %v\n%s", p, debug.Stack())
	}
}

// after calls do after some time, unless the world has ended.
func (w *world) after(d time.Duration, do func()) {
	w.spawn(func() {
		if sleep(w.ctx, d) {
			do()
		}
	})
}

// sleep reports whether the time has passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// within reports whether a condition comes to hold within a time.
func (w *world) within(limit time.Duration, holds func() bool) bool {
	for began := time.Now(); !holds(); {
		if time.Since(began) > limit || w.t.Failed() || !sleep(w.ctx, 20*time.Millisecond+time.Since(began)/100) {
			return false
		}
	}
	return true
}

// until waits for a condition, and ends the test if it does not hold within a time.
func (w *world) until(what string, limit time.Duration, holds func() bool) {
	w.t.Helper()
	if !w.within(limit, holds) {
		if !w.t.Failed() {
			w.errorf("%s: not within %v%s", what, limit, w.dump())
		}
		w.t.FailNow()
	}
}

// dump describes the open jobs and the nodes.
func (w *world) dump() (text string) {
	for _, j := range w.cluster.ledger().OpenJobs() {
		s, _ := w.cluster.status(j.ID)
		text += fmt.Sprintf("\njob %s is %s at step %d, saved %d; waiting: %q; errors: %q",
			s.Job, s.State, s.Step, s.SavedStep, s.Waiting, s.Errors)
	}
	for _, n := range w.liveNodes() {
		hb := n.lastHeartbeat()
		text += fmt.Sprintf("\n%s of %s: %s, roster %v, step %d, failed %v, finished %v",
			hb.ID, hb.Job, hb.State, hb.Roster, hb.Step, hb.Failed, hb.Finished)
	}
	return text
}

// liveMachines returns the machines that are switched on, and have not been told to leave.
func (w *world) liveMachines() []*machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m.ctx.Err() != nil || m.leaving.Load() })
}

// liveNodes returns the nodes of the cluster's machines that have not ended.
func (w *world) liveNodes() []*nodeProcess {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nodes = slices.DeleteFunc(w.nodes, func(n *nodeProcess) bool { return n.ctx.Err() != nil })
	return slices.Clone(w.nodes)
}

// members returns the live members of the current job's roster, by rank.
func (w *world) members() []*nodeProcess { return w.membersOf(w.cluster.current()) }

func (w *world) membersOf(j *ledger.Job) (members []*nodeProcess) {
	if j == nil {
		return nil
	}
	members = slices.DeleteFunc(w.liveNodes(), func(n *nodeProcess) bool { return !j.Roster.Has(n.ID) })
	slices.SortFunc(members, func(a, b *nodeProcess) int { return j.Roster.Rank(a.ID) - j.Roster.Rank(b.ID) })
	return members
}

// step returns the highest step of the current job that a live member has finished.
func (w *world) step() uint64 { return highestStep(w.members()) }

func highestStep(nodes []*nodeProcess) (step uint64) {
	for _, n := range nodes {
		step = max(step, n.lastHeartbeat().Step)
	}
	return step
}
