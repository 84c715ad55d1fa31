package sim

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"carillon/internal/testing/testtool"
	"carillon/job"
)

var (
	lives     = flag.Uint64("lives", usualLives(), "how many lives TestLives runs")
	firstSeed = flag.Uint64("from", 1, "the seed of the first life")
	onlySeed  = flag.Uint64("seed", 0, "run only the life with this seed")
	showLog   = flag.Bool("log", false, "print the log also if a life passes")
)

// usualLives returns how many lives go test runs.
func usualLives() uint64 {
	switch {
	case testtool.Raced: // each is ten times slower
		return 20
	case testtool.WithLongTests():
		return 200
	}
	return 10
}

// Whatever happens to a cluster, each job ends: with the bits of an undisturbed run, stopped with
// its last finished step saved, or with an error that names the cause. Resumed, it gives those bits.
func TestLives(t *testing.T) {
	runUndisturbed(t)
	from := *firstSeed
	to := *firstSeed + *lives
	if *onlySeed > 0 {
		from, to = *onlySeed, *onlySeed+1
	}
	var all tally
	failFast, oneHasFailed := flag.Lookup("test.failfast").Value.String() == "true", t.Failed // the flag alone lets parallel tests go on
	t.Cleanup(func() { all.check(t, to-from) })
	for seed := from; seed < to; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			if failFast && oneHasFailed() {
				t.Skip("-failfast")
			}
			random := rand.New(rand.NewPCG(seed, 0))
			simulate(t, randomSetup(random), func(w *world) { (&life{world: w, seed: seed, random: random, tally: &all}).run() })
		})
	}
}

// tally counts what has happened in all lives.
type tally struct {
	mu     sync.Mutex // guards counts
	counts map[string]int
}

func (c *tally) add(what string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = map[string]int{}
	}
	c.counts[what] += n
}

// check fails the test if many lives have passed without a kind of event or moment.
func (c *tally) check(t *testing.T, lives uint64) {
	for _, what := range slices.Sorted(maps.Keys(c.counts)) {
		t.Logf("%7d  %s", c.counts[what], what)
	}
	var want []string
	for _, e := range events {
		want = append(want, e.name)
	}
	for _, m := range moments {
		want = append(want, m.name)
	}
	for _, what := range want {
		if c.counts[what] == 0 && lives >= 200 && !t.Failed() {
			t.Errorf("%s: this never happened in %d lives", what, lives)
		}
	}
}

func randomSetup(r *rand.Rand) setup {
	return setup{
		latency: between(r, 0, 30*time.Millisecond), // so that faults strike in the middle of a sum
		pace:    between(r, 50*time.Millisecond, 500*time.Millisecond), prepare: between(r, 0, 5*time.Second), large: r.IntN(3) == 0,
		lossy: r.IntN(10) == 0,
	}
}

func between(r *rand.Rand, from, to time.Duration) time.Duration {
	return from + time.Duration(r.Int64N(int64(to-from)))
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// life is a world with a random script. Only the script's goroutine uses it.
type life struct {
	*world
	seed   uint64
	random *rand.Rand
	tally  *tally

	submitted    map[job.ID]*toyJob // the last of each name
	hung         map[*machine]bool  // once
	wrongDevices int
	faults       []func()     // end the faults so far; each may be called again
	disturbedAt  atomic.Int64 // when the last fault struck or ended, in Unix nanoseconds
	laptops      sync.WaitGroup
}

// eventsOfLife is how many events a life has before the faults stop.
const eventsOfLife = 12

func (l *life) run() {
	l.submitted = map[job.ID]*toyJob{}
	l.hung = map[*machine]bool{}
	l.addMachines(l.random.IntN(4))
	l.spawn(l.clearQuarantines)
	for i := uint64(1); i <= eventsOfLife && !l.t.Failed(); i++ {
		l.random = rand.New(rand.NewPCG(l.seed, i))              // an event does not depend on how those before it went
		if len(l.cluster.ledger().OpenJobs()) <= int(l.seed%2) { // in half of the lives, jobs compete
			l.submitRandom()
		}
		l.strike(pick(l.random, events...), pick(l.random, moments...))
	}
	l.settle()
	for how, n := range l.judge.ends {
		l.tally.add("a job ends: "+how, n)
	}
}

// clearQuarantines is an administrator who looks at the machines once a minute.
func (w *world) clearQuarantines() {
	for sleep(w.ctx, time.Minute) {
		for name := range w.cluster.ledger().Strikes {
			if w.isQuarantined(name) {
				w.clear(name)
			}
		}
	}
}

// strike lets an event happen, at a moment of the job if that comes soon.
func (l *life) strike(e event, m moment) {
	sleep(l.ctx, pick(l.random, between(l.random, 0, time.Second), between(l.random, time.Second, 10*time.Second)))
	if e.calm {
		l.endFaults()
	}
	if m.name == afterJoin {
		l.addMachine()
	}
	if l.within(20*time.Second, func() bool { return m.isNow(l.world) }) {
		l.tally.add(m.name, 1)
	}
	if len(l.liveMachines()) == 0 {
		l.addMachine()
	}
	victim := pick(l.random, l.liveMachines()...)
	l.note("%s (%s, %s)", e.name, victim.name, m.name)
	l.tally.add(e.name, 1)
	e.happen(l, victim)
}

// lasts records a fault, and ends it after a random time.
func (l *life) lasts(end func()) { l.lastsFor(l.between(100*time.Millisecond, 40*time.Second), end) }

func (l *life) lastsFor(d time.Duration, end func()) {
	l.disturb()
	once := sync.OnceFunc(func() { end(); l.disturb(); l.note("a fault is over") })
	l.faults = append(l.faults, once)
	l.after(d, once)
}

func (l *life) disturb() { l.disturbedAt.Store(time.Now().UnixNano()) }

func (l *life) endFaults() {
	for _, end := range l.faults {
		end()
	}
}

func (l *life) between(from, to time.Duration) time.Duration { return between(l.random, from, to) }

// submitRandom submits a job under one of three names. It may be a new one, or resume or
// contradict an earlier one.
func (l *life) submitRandom() {
	name := pick[job.ID](l.random, "a", "b", "c")
	r := pick(l.random, shortest...)
	if earlier := l.submitted[name]; earlier != nil && l.random.IntN(3) > 0 {
		r = earlier
	}
	if l.submit(name, r, l.otherKeys()) == nil {
		l.submitted[name] = r
	}
}

// otherKeys returns random values for the keys of a recipe that do not change its result.
func (l *life) otherKeys() string {
	least := pick(l.random, 1, 1, 2)
	most := min(4, least+l.random.IntN(5))
	return fmt.Sprintf("min_nodes: %d\nmax_nodes: %d\nnodes: %d\nalgorithm: %s\nsave_steps: %d\nsave_minutes: %v\nsave_total_limit: %d\n",
		least, most, most,
		pick(l.random, "ring", "twoshot", "fanout"), pick(l.random, 0, 1, 3, 10), pick(l.random, 0, 0.1, 10), l.random.IntN(3))
}

// jobTime is more than a job needs once the faults have stopped: nodes that have failed together are
// kept apart for up to ten minutes.
const jobTime = 15 * time.Minute

// settle stops the faults. All jobs must end. Then each is resumed, and must end well.
func (l *life) settle() {
	l.note("the faults stop")
	l.endFaults()
	for _, m := range l.liveMachines() {
		m.slowness.Store(0)
	}
	l.addMachines(max(0, 2-len(l.liveMachines())))
	l.until("the end of all jobs", 3*jobTime, func() bool { return l.cluster.current() == nil })
	l.laptops.Wait()
	l.judge.forgetExcuses()
	for _, name := range slices.Sorted(maps.Keys(l.submitted)) {
		l.finish(name)
	}
}

// finish resumes the job that the store holds under a name.
func (l *life) finish(name job.ID) {
	r := l.submitted[name]
	if m := l.bucket.latest(name); m.Identity != "" {
		r = recipeOf[m.Identity]
	}
	if l.submit(name, r, "") != nil { // the ledger has another job of this name
		_ = l.remove(name)
		l.mustSubmit(name, r, "")
	}
	l.awaitEnd(name, jobTime)
	l.judge.checkMetrics(l.cluster.ledger().Jobs[name])
}
