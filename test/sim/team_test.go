package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/leader"
	"carillon/cluster/ledger"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/train/nettest"
)

// team is the setup of a cluster that several people share.
var team = setup{latency: time.Millisecond, pace: time.Second, prepare: 5 * time.Second}

// inTeam runs a script as a parallel test, on a cluster whose machines have one device each.
func inTeam(t *testing.T, s setup, machines int, script func(*world)) {
	t.Parallel()
	runUndisturbed(t)

	simulate(t, s, func(w *world) {
		w.addMachines(machines, oneDevice)
		script(w)
	})
}

// enqueue submits a job as carillon submit does. least and most are its min_nodes and max_nodes.
func (w *world) enqueue(owner string, name job.ID, r *toyJob, least, most int, s job.Scheduling) {
	w.note("%s submits %s: %s on %d to %d machines, %+v", owner, name, r.name, least, most, s)
	info := r.submission(name, fmt.Sprintf("min_nodes: %d\nmax_nodes: %d\nnodes: %d\nsave_steps: 0\n", least, most, most))
	info.Scheduling = s
	w.inherit(info, r)

	user := leader.User{Name: owner, Admin: s.Priority > 0}
	if err := w.cluster.ask(func(l *leader.Leader) error { return l.Submit(user, info) }); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) sizeOf(name job.ID) int { return w.cluster.ledger().Jobs[name].Devices }

func (w *world) awaitSize(name job.ID, devices int) {
	w.t.Helper()
	w.until(fmt.Sprintf("%s on %d devices", name, devices), 3*time.Minute, func() bool { return w.sizeOf(name) == devices })
}

func (w *world) awaitAllEnds(limit time.Duration) {
	w.until("the end of all jobs", limit, func() bool { return w.cluster.current() == nil })
}

func (w *world) awaitWaiting(name job.ID, state job.State, why string) (s api.Status) {
	w.t.Helper()
	w.until(fmt.Sprintf("%s is %s: %s", name, state, why), time.Minute, func() bool {
		s, _ = w.cluster.status(name)
		return s.State == state && strings.Contains(s.Waiting, why)
	})
	return s
}

// timeUrgentJob submits a job of high priority, and returns how long it waits for its machines. The result
// excludes the job's own startup, and one step of the jobs that it preempts.
func (w *world) timeUrgentJob(machines int) time.Duration {
	began := time.Now()
	steps := map[*machine]time.Duration{}
	for _, n := range w.liveNodes() {
		for _, m := range w.cluster.ledger().Jobs[n.job].Roster.Members {
			steps[n.machine] = max(steps[n.machine], time.Duration(m.Rounds())*w.pace)
		}
	}

	w.enqueue("zoe", "urgent", plain, machines, machines, job.Scheduling{Priority: 1})
	w.awaitSize("urgent", machines)

	var step time.Duration
	for _, n := range w.membersOf(w.cluster.ledger().Jobs["urgent"]) {
		step = max(step, steps[n.machine])
	}

	w.t.Logf("the urgent job runs after %v; its own start takes %v, a step of the others %v", time.Since(began), w.prepare, step)
	return time.Since(began) - w.prepare - step
}

func longWithoutRace(t *testing.T) {
	testtool.Long(t)

	if testtool.Raced {
		t.Skip("32 machines take too long under the race detector")
	}
}

// The judge compares each job's result with that of one machine alone.
func TestATeamOfFive(t *testing.T) {
	longWithoutRace(t)

	inTeam(t, team, 32, func(w *world) {
		random := rand.New(rand.NewPCG(1, 2))
		w.spawn(func() {
			losses := rand.New(rand.NewPCG(3, 4))
			for sleep(w.ctx, between(losses, 0, time.Minute)) {
				pick(losses, w.liveMachines()...).notice(pick(losses, 0, 30*time.Second))
				w.after(time.Minute, func() { w.addMachine(oneDevice) })
			}
		})

		for i := range 60 {
			r := pick(random, recipes...)
			most := pick(random, 2, 4, 4)
			if r == wide {
				most = 12
			}
			owner := pick(random, "ann", "bob", "cem", "dee", "eli")
			least := pick(random, 1, 1, most/2)

			w.enqueue(owner, job.ID(fmt.Sprint("j", i)), r, least, most, job.Scheduling{})
			sleep(w.ctx, between(random, 0, 8*time.Second))
		}

		if wait := w.timeUrgentJob(4); wait > 10*time.Second {
			w.errorf("the urgent job has waited %v", wait)
		}

		w.awaitAllEnds(2 * time.Hour)
		w.judge.locked(func() {
			s := w.judge.shares
			complete := w.judge.ends["complete"]
			t.Logf("%d jobs are complete; %d of %d machine seconds were idle while a job could use them", complete, s.idle, s.machines)
			if complete != 61 || 20*s.idle > s.machines {
				t.Error("expected 61 jobs, and at most 5 %")
			}
		})
	})
}

// One owner has many small jobs, and the other a few wide ones.
func TestTwoOwnersGetEqualTime(t *testing.T) {
	longWithoutRace(t)

	slow := team
	slow.pace *= 4

	inTeam(t, slow, 32, func(w *world) {
		for i := range 40 {
			w.enqueue("ann", job.ID(fmt.Sprint("a", i)), long, 1, 4, job.Scheduling{})
		}

		// Let ann take all machines before bob submits.
		sleep(w.ctx, time.Second)
		for i := range 4 {
			w.enqueue("bob", job.ID(fmt.Sprint("b", i)), wide, 2, 12, job.Scheduling{})
		}

		random := rand.New(rand.NewPCG(1, 2))
		for range 30 {
			pick(random, w.liveMachines()...).notice(pick(random, 0, 30*time.Second))
			sleep(w.ctx, time.Minute)
			w.addMachine(oneDevice)
		}

		w.judge.locked(func() {
			ann := w.judge.shares.devices["ann"]
			bob := w.judge.shares.devices["bob"]
			t.Logf("device seconds: %d and %d", ann, bob)
			if 10*max(ann, bob) > 11*min(ann, bob) {
				t.Error("they differ by more than 10 %")
			}
		})
	})
}

func TestTrialsRunSideBySide(t *testing.T) {
	testtool.Long(t)

	inTeam(t, team, 1, func(w *world) {
		sweep := func(name string) float64 {
			began := time.Now()
			for i := range 12 {
				w.enqueue("ann", job.ID(fmt.Sprint(name, i)), plain, 1, 4, job.Scheduling{})
				sleep(w.ctx, time.Second)
			}
			w.awaitAllEnds(time.Hour)
			return time.Since(began).Seconds()
		}

		one := sweep("a")
		w.addMachines(3, oneDevice)
		four := sweep("b")

		t.Logf("12 trials take %.0f s on one machine and %.0f s on four: %.2f", one, four, four/one)
		if four > 0.35*one {
			t.Error("expected at most 0.35")
		}
	})
}

// The store is so slow that saving outlasts the grace period after which the nodes of an ended job are killed.
func TestAPreemptedJobLosesNoStep(t *testing.T) {
	inTeam(t, team, 2, func(w *world) {
		w.enqueue("ann", "a", long, 1, 4, job.Scheduling{})
		w.awaitStep(5)

		w.enqueue("zoe", "urgent", plain, 2, 2, job.Scheduling{Priority: 1})
		w.bucket.delay.Store(int64(15 * time.Second))
		sleep(w.ctx, 2*time.Minute)
		w.bucket.delay.Store(0)

		if s := w.awaitWaiting("a", job.Queued, "higher priority"); s.SavedStep < 5 {
			w.errorf("step %d is saved", s.SavedStep)
		}
		w.awaitAllEnds(time.Hour)
	})
}

func TestJobsShareAndANewLeaderMovesNothing(t *testing.T) {
	inTeam(t, team, 4, func(w *world) {
		w.enqueue("ann", "huge", wide, 6, 12, job.Scheduling{Priority: 9})
		w.enqueue("ann", "a", long, 1, 4, job.Scheduling{})
		w.awaitSize("a", 4)
		w.awaitWaiting("huge", job.Queued, "min_nodes is 6, and the cluster has 4")

		w.enqueue("bob", "b", long, 1, 4, job.Scheduling{})
		w.awaitSize("b", 2)

		before := w.liveNodes()
		w.cluster.leading().kill()
		sleep(w.ctx, time.Minute)
		for _, n := range before {
			if n.ctx.Err() != nil {
				w.errorf("%s has ended", n.ID)
			}
		}

		if wait := w.timeUrgentJob(3); wait > 10*time.Second {
			w.errorf("the urgent job has waited %v", wait)
		}

		w.awaitEnd("a", time.Hour)
		w.awaitEnd("b", time.Hour)
	})
}

// Each job takes more than two hours. The judge fails the test if an owner starves.
func TestOwnersTakeTurnsOnOneMachine(t *testing.T) {
	testtool.Long(t)

	slow := team
	slow.pace *= 10

	inTeam(t, slow, 1, func(w *world) {
		w.enqueue("ann", "a", long, 1, 1, job.Scheduling{})
		w.enqueue("bob", "b", long, 1, 1, job.Scheduling{})
		sleep(w.ctx, 70*time.Minute)
		if turns := len(w.cluster.ledger().Jobs["a"].History); turns > 2 {
			w.errorf("job a has had %d turns", turns)
		}
	})
}

func TestHoldAndTimeLimit(t *testing.T) {
	inTeam(t, team, 3, func(w *world) {
		w.enqueue("ann", "a", long, 1, 4, job.Scheduling{TimeLimit: time.Minute})
		w.until("the start, without waiting for a fourth machine", w.prepare+3*time.Second, func() bool { return w.sizeOf("a") >= 2 })
		w.awaitStep(10)

		w.update("a", ledger.Update{Held: new(true)})
		if s := w.awaitWaiting("a", job.Held, "released"); s.SavedStep < 10 {
			w.errorf("step %d is saved", s.SavedStep)
		}
		sleep(w.ctx, 2*time.Minute)

		w.update("a", ledger.Update{Held: new(false)})
		w.judge.excuse("a", "time limit")
		if end := w.awaitEnd("a", time.Minute); end.Step < 25 || end.Step > 30 {
			w.errorf("it has ended with %+v; a minute has 30 steps", end)
		}
	})
}

// Another job has the third machine, so the scheduler must notice the fault.
func TestAnotherMachineReplacesASickOne(t *testing.T) {
	for name, strike := range map[string]func(w *world, sick *machine){
		"slow": func(_ *world, m *machine) { m.slowness.Store(3) },
		"no driver": func(_ *world, m *machine) {
			m.noDriver.Store(true)
			m.node().kill()
		},
		"wrong": func(w *world, m *machine) {
			m.wrong.Store(true)
			m.node().kill()
		},
		"unreachable": func(w *world, m *machine) {
			for _, other := range w.liveMachines() {
				w.net.Break(nettest.Fault{Cut: true}, bothWays(m.name, other.name)...)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inTeam(t, team, 3, func(w *world) {
				w.enqueue("ann", "a", wide, 1, 2, job.Scheduling{})
				w.enqueue("zoe", neighbour, wide, 1, 1, job.Scheduling{Priority: -1})
				w.awaitStep(3)

				sick := w.members()[1].machine
				strike(w, sick)
				w.until("the replacement", 5*time.Minute, func() bool {
					m := w.members()
					return len(m) == 2 && m[0].machine != sick && m[1].machine != sick
				})
			})
		})
	}
}

func TestAJobWithoutMachinesIsNotCharged(t *testing.T) {
	inTeam(t, team, 1, func(w *world) {
		w.enqueue("ann", "a", long, 1, 4, job.Scheduling{})
		w.awaitStep(3)
		w.liveMachines()[0].losePower()
		w.awaitWaiting("a", job.Queued, "no machine")

		o, err := w.cluster.leading().Overview()
		u := o.Usage["ann"]
		isChargedFairly := u.Devices == 0 && u.Seconds >= 12 && u.Seconds <= 60 // for the evaluation of step 0, and three steps
		if err != nil || !isChargedFairly || o.Wanted[usualKind] != 4 {
			w.errorf("the overview is %+v, %v", o, err)
		}
	})
}

// The leader considers the machine lost, while the machine keeps training.
func TestAMachineThatReturnsSavesBeforeItMoves(t *testing.T) {
	inTeam(t, team, 1, func(w *world) {
		w.enqueue("ann", "a", long, 1, 1, job.Scheduling{})
		w.awaitStep(1)

		heal := w.net.Break(nettest.Fault{Cut: true}, bothWays("m1", w.cluster.machine)...)
		w.awaitWaiting("a", job.Queued, "no machine")

		w.update("a", ledger.Update{Held: new(true)})
		w.liveMachines()[0].Leave("a notice")
		heal()
		w.until("the checkpoint", time.Minute, func() bool { return w.bucket.latest("a").Step > 5 })
	})
}

func TestAJobTakesAPoolThatHasMinNodes(t *testing.T) {
	inTeam(t, team, 2, func(w *world) {
		w.addMachine(func(m *machine) {
			m.kind = "large"
			m.backend = "other"
			m.devices = 8
		})
		w.enqueue("ann", "a", plain, 2, 4, job.Scheduling{})
		w.awaitEnd("a", 2*time.Minute)
	})
}
