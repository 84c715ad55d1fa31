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
	"carillon/internal/testtool"
	"carillon/train"
	"carillon/train/nettest"
)

// setup holds the properties of a simulated cluster. None of them may change a job's result.
type setup struct {
	latency time.Duration // network latency
	pace    time.Duration // a node's time for one batch
	prepare time.Duration // a node's time to load and compile

	// large treats the state like that of a large model: it is stored without a copy and fetched in slices, and
	// nodes keep only one gradient sum.
	large bool

	// temporary makes the cluster behave like one that carillon launch has started.
	temporary bool

	// shared adds the neighbour job, which takes all machines that the script's jobs do not need. If apart is also
	// set, the neighbour stays on a machine of its own.
	shared bool
	apart  bool

	// lossy drops published rosters, so nodes learn them only from the replies to heartbeats.
	lossy bool

	// scale, if not nil, makes transfers take as long as those of a real model.
	scale *scale
}

// usual is the setup of most scenarios.
var usual = setup{latency: time.Millisecond, pace: 200 * time.Millisecond, prepare: time.Second}

// withSpares is the setup for scripts that need a spare machine. A spare does not shorten the step, so the
// scheduler would otherwise give it to the neighbour.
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
	names   atomic.Int64 // counter for machine names
	badJobs sync.Map     // maps a job.ID to the fault that all its nodes start with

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
		if s.temporary {
			w.cluster = w.startCoordinators("c", 3, false, temporaryMaxWait)
		} else {
			w.cluster = w.startCoordinators("c", 3, true, 0)
		}

		defer func() {
			cancel()
			w.running.Wait()

			// Let the goroutines of killed processes run into their timeouts.
			time.Sleep(time.Hour)

			if t.Failed() || *showLog {
				t.Logf("log:\n%s", &text)
			}
		}()

		// The time limits of these checks fit only the unscaled toy.
		if s.scale == nil {
			w.spawn(w.judge.monitorProgress)
			w.spawn(w.judge.monitorShares)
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
func (w *world) note(format string, args ...any) {
	w.log.Info("==== " + fmt.Sprintf(format, args...))
}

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

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// within polls a condition at growing intervals, and reports whether it holds within the limit.
func (w *world) within(limit time.Duration, holds func() bool) bool {
	began := time.Now()
	for !holds() {
		waited := time.Since(began)
		if waited > limit || w.t.Failed() {
			return false
		}
		if !sleep(w.ctx, 20*time.Millisecond+waited/100) {
			return false
		}
	}
	return true
}

// until waits for a condition, and ends the test if it does not hold within the limit.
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
