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

	"carillon/job"
)

var (
	lives     = flag.Uint64("lives", 10, "how many lives TestLives runs")
	firstSeed = flag.Uint64("from", 1, "the seed of the first life")
	onlySeed  = flag.Uint64("seed", 0, "run only the life with this seed")
	showLog   = flag.Bool("log", false, "print the log also if a life passes")
)

// Whatever happens to a cluster, each job ends: with the bits of an undisturbed run, stopped with
// its last finished step saved, or with an error that names the cause. A resumed job gives the same bits.
func TestLives(t *testing.T) {
	runUndisturbed(t)

	from := *firstSeed
	to := *firstSeed + *lives
	if *onlySeed > 0 {
		from = *onlySeed
		to = *onlySeed + 1
	}

	var all tally
	t.Cleanup(func() { all.check(t, to-from) })

	// The flag -failfast does not stop parallel tests, so the remaining lives skip themselves.
	failFast := flag.Lookup("test.failfast").Value.String() == "true"
	oneHasFailed := t.Failed

	for seed := from; seed < to; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			if failFast && oneHasFailed() {
				t.Skip("-failfast")
			}

			random := rand.New(rand.NewPCG(seed, 0))
			simulate(t, randomSetup(random), func(w *world) {
				l := &life{world: w, seed: seed, random: random, tally: &all}
				l.run()
			})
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

// check logs the counts. With 200 lives or more, it fails the test if an event or a moment never occurred.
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
		// The latency lets faults strike in the middle of an all-reduce.
		latency: between(r, 0, 30*time.Millisecond),
		pace:    between(r, 50*time.Millisecond, 500*time.Millisecond),
		prepare: between(r, 0, 5*time.Second),
		large:   r.IntN(3) == 0,
		lossy:   r.IntN(10) == 0,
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

	submitted    map[job.ID]*toyJob // the job last submitted under each name
	hung         map[*machine]bool  // machines whose device has already hung
	wrongDevices int
	faults       []func()     // idempotent functions that end the faults so far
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
		// Each event has its own generator, so that it does not depend on the outcome of earlier events.
		l.random = rand.New(rand.NewPCG(l.seed, i))

		// Lives with an odd seed keep two jobs open, which compete for machines.
		if len(l.cluster.ledger().OpenJobs()) <= int(l.seed%2) {
			l.submitRandom()
		}

		l.strike(pick(l.random, events...), pick(l.random, moments...))
	}

	l.settle()
	for how, n := range l.judge.ends {
		l.tally.add("a job ends: "+how, n)
	}
}

// clearQuarantines acts as an administrator who clears all quarantines once a minute.
func (w *world) clearQuarantines() {
	for sleep(w.ctx, time.Minute) {
		for name := range w.cluster.ledger().Strikes {
			if w.isQuarantined(name) {
				w.clear(name)
			}
		}
	}
}

// strike runs an event after a random pause. It waits up to 20 seconds for the given moment.
func (l *life) strike(e event, m moment) {
	shortPause := l.between(0, time.Second)
	longPause := l.between(time.Second, 10*time.Second)
	sleep(l.ctx, pick(l.random, shortPause, longPause))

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

// endLater records a fault, and ends it after a random time.
func (l *life) endLater(end func()) {
	l.endAfter(l.between(100*time.Millisecond, 40*time.Second), end)
}

// endAfter records a fault, and calls end after d, or earlier in endFaults.
func (l *life) endAfter(d time.Duration, end func()) {
	l.disturb()

	once := sync.OnceFunc(func() {
		end()
		l.disturb()
		l.note("a fault is over")
	})
	l.faults = append(l.faults, once)
	l.after(d, once)
}

// disturb records that a fault has just begun or ended.
func (l *life) disturb() { l.disturbedAt.Store(time.Now().UnixNano()) }

func (l *life) endFaults() {
	for _, end := range l.faults {
		end()
	}
}

func (l *life) between(from, to time.Duration) time.Duration { return between(l.random, from, to) }

// submitRandom submits a job under one of three names. The job may be new, resume an earlier job, or conflict
// with an earlier job of that name.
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
	algorithm := pick(l.random, "ring", "twoshot", "fanout")
	saveSteps := pick(l.random, 0, 1, 3, 10)
	saveMinutes := pick(l.random, 0, 0.1, 10)
	saveLimit := l.random.IntN(3)

	placement := pick(l.random, "", onDevices, onDevices, onDevices)

	nodes := fmt.Sprintf("min_nodes: %d\nmax_nodes: %d\nnodes: %d\nalgorithm: %s\n", least, most, most, algorithm)
	saving := fmt.Sprintf("save_steps: %d\nsave_minutes: %v\nsave_total_limit: %d\n", saveSteps, saveMinutes, saveLimit)

	return placement + nodes + saving
}

// jobTime is the time limit for a job once the faults have stopped. It is long because nodes that have failed
// together are kept apart for up to ten minutes.
const jobTime = 15 * time.Minute

// settle stops the faults, and waits for all jobs to end. It then resumes each job, which must complete.
func (l *life) settle() {
	l.note("the faults stop")
	l.endFaults()
	for _, m := range l.liveMachines() {
		m.slowness.Store(0)
	}
	l.addMachines(max(0, 2-len(l.liveMachines())))

	l.awaitAllEnds(3 * jobTime)
	l.laptops.Wait()

	l.judge.forgetExcuses()
	for _, name := range slices.Sorted(maps.Keys(l.submitted)) {
		l.finish(name)
	}
}

// finish resumes the job that the store holds under a name.
func (l *life) finish(name job.ID) {
	r := l.submitted[name]
	if identity := l.bucket.head(name).Identity; identity != "" {
		r = recipeOf[identity]
	}

	if l.submit(name, r, "") != nil {
		// The ledger has a different job of this name.
		_ = l.remove(name)
		l.mustSubmit(name, r, "")
	}

	l.awaitEnd(name, jobTime)
	l.judge.checkMetrics(l.cluster.ledger().Jobs[name])
}
