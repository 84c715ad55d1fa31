package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"carillon/internal/testtool"
)

// This file has scenarios with unequal machines, and with too few machines.

// slower returns an option that makes a machine's batches take the given multiple of the usual time.
func slower(times int64) func(*machine) {
	return func(m *machine) { m.slowness.Store(times - 1) }
}

// timeOfWideJob trains the wide job on the given number of fast machines, plus one machine for each option in
// others. It returns the duration of the whole training, and that of the last 50 steps.
func timeOfWideJob(t *testing.T, fast int, others ...func(*machine)) (whole, last time.Duration) {
	scenario(t, usual, func(w *world) {
		w.addMachines(fast, oneDevice)
		for _, change := range others {
			w.addMachine(oneDevice, change)
		}
		w.mustSubmit("a", wide, fmt.Sprintf("nodes: %d\nsave_steps: 0\n", fast+len(others)))
		w.until("a roster", time.Minute, func() bool { return len(w.members()) > 0 })

		began := time.Now()
		w.awaitStep(wide.last.Step - 50)
		nearEnd := time.Now()
		w.awaitEnd("a", time.Hour)

		whole = time.Since(began)
		last = time.Since(nearEnd)
	})
	return whole, last
}

func TestSlowMachineDoesNotSlowTheJob(t *testing.T) {
	testtool.Long(t)

	for _, tt := range []struct{ fast, times int }{{3, 4}, {1, 10}} {
		whole, last := timeOfWideJob(t, tt.fast)
		wholeWith, lastWith := timeOfWideJob(t, tt.fast, slower(int64(tt.times)))

		ofWhole := float64(wholeWith) / float64(whole)
		ofLast := float64(lastWith) / float64(last)
		t.Logf("%+v: %.3f times as long, the last steps %.3f", tt, ofWhole, ofLast)
		if ofWhole > 1.05 || ofLast > 1.02 {
			t.Errorf("%+v: the job takes %.3f times as long with the slow machine, and its last steps %.3f", tt, ofWhole, ofLast)
		}
	}
}

func TestLanesFollowTheSpeed(t *testing.T) {
	testtool.Long(t)

	scenario(t, usual, func(w *world) {
		w.addMachine(oneDevice)
		w.addMachine(oneDevice, slower(3))
		w.mustSubmit("a", wide, "nodes: 2\n")
		w.awaitStep(20)

		if m := w.cluster.current().Roster.Members; len(m) != 2 || len(m[0].Lanes) != 9 {
			w.errorf("the members are %+v, want 9 and 3 lanes", m)
		}
		w.checkNoForcedRoster()
	})
}

// Lanes take memory, so a fast machine gets no more of them than min_nodes machines would.
func TestStatusNamesTheMachineThatSetsThePace(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.addMachine(oneDevice)
		slow := w.addMachine(oneDevice, slower(3))
		w.mustSubmit("a", wide, "nodes: 2\nmin_nodes: 2\n")
		w.awaitStep(20)

		if s, _ := w.cluster.status(""); s.Slowest != slow.name || len(s.Rosters) > 1 {
			w.errorf("the slowest is %q, after the rosters %+v", s.Slowest, s.Rosters)
		}
	})
}

// A spare that was too slow measures itself, and joins when it has recovered.
func TestSlowSpareReturnsWhenItIsFaster(t *testing.T) {
	testtool.Long(t)

	scenario(t, withSpares, func(w *world) {
		w.addMachine(oneDevice)
		slow := w.addMachine(oneDevice, slower(20))
		w.mustSubmit("a", wide, "nodes: 2\n")
		w.until("it is a spare", 3*time.Minute, func() bool { return w.cluster.current().Roster.IsStraggler(slow.name) })

		sleep(w.ctx, 2*time.Minute)
		if why := w.machineStatus(slow).Nodes[0].KeptOut; len(w.rosters()) != 2 || !strings.Contains(why, "too slow") {
			w.errorf("it is kept out for %q, after the rosters %+v", why, w.rosters())
		}

		slow.slowness.Store(0)
		w.until("it is a member", 2*time.Minute, func() bool { return w.isMember(slow) })
		w.awaitEnd("a", time.Hour)
	})
}

func TestSpareReplacesASlowMember(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.addMachine(oneDevice)
		w.addMachine(oneDevice, slower(3))
		w.mustSubmit("a", wide, "nodes: 2\nmax_nodes: 2\n")
		w.awaitStep(1)

		spare := w.addMachine(oneDevice)
		w.until("it is a member", 2*time.Minute, func() bool { return w.isMember(spare) })
	})
}

// Each machine is randomly up to twice as slow, and occasionally almost stands still.
func TestNoiseChangesNoRoster(t *testing.T) {
	testtool.Long(t)

	scenario(t, usual, func(w *world) {
		r := rand.New(rand.NewPCG(1, 2))
		machines := w.addMachines(3, oneDevice)
		w.mustSubmit("a", wide, "nodes: 3\n")
		w.awaitStep(1)

		for w.cluster.end("a") == nil && sleep(w.ctx, w.pace) {
			for _, m := range machines {
				m.slowness.Store(pick[int64](r, 0, 0, 0, 0, 0, 0, 1, 1))
			}
			if r.IntN(100) == 0 {
				pick(r, machines...).slowness.Store(20)
			}
		}

		if n := len(w.rosters()); n > 1 {
			w.errorf("%d rosters: %+v", n, w.rosters())
		}
	})
}

// onCPU is an option for a machine without a GPU. Such a machine needs no time to prepare.
func onCPU(m *machine) {
	m.kind = "cpu amd64"
	m.backend = "bb"
	m.devices = 0
	m.prepare = 0
}

func TestJobTakesTheKindWithMostToOffer(t *testing.T) {
	// A machine's kind is unknown until its device test has ended.
	for _, deviceTest := range []time.Duration{0, time.Minute} {
		s := usual
		s.prepare = 2 * time.Minute

		scenario(t, s, func(w *world) {
			w.addMachines(3, onCPU)
			gpu := w.addMachine(oneDevice, func(m *machine) { m.deviceTest = deviceTest })
			w.mustSubmit("a", plain, "")
			w.awaitStep(1)

			if !w.isMember(gpu) {
				w.errorf("the members are %+v", w.cluster.current().Roster.Members)
			}
		})
	}
}

func TestRecipeNamesTheKind(t *testing.T) {
	scenario(t, withSpares, func(w *world) {
		gpu := w.addMachine(oneDevice)
		w.mustSubmit("a", plain, "device_kind: CPU\n")

		sleep(w.ctx, time.Minute)
		if s, _ := w.cluster.status(""); gpu.node() != nil || !strings.Contains(s.Waiting, "the cluster has: "+usualKind) {
			w.errorf("the job waits for %q", s.Waiting)
		}

		w.addMachine(onCPU)
		w.awaitEnd("a", time.Minute)
	})
}

func TestMachineWhoseGPUDoesNotOpenSaysSo(t *testing.T) {
	scenario(t, usual, func(w *world) {
		m := w.addMachine(func(m *machine) { m.noDriver.Store(true) })
		sleep(w.ctx, 10*time.Second)
		if got := w.machineStatus(m); got.State != "failing" || got.Error != errNoDriver.Error() {
			w.errorf("the machine is %+v", got)
		}

		m.noDriver.Store(false)
		w.until("it is idle", time.Minute, func() bool { return w.machineStatus(m).State == "idle" })
	})
}

// One crash, and a node that then needs long to prepare, is no reason to give up a machine.
func TestSlowStartIsNotFailing(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.train(wide, 1, "", 1)
		m := w.addMachine(func(m *machine) {
			m.maxFailing = 10 * time.Second
			m.prepare = time.Minute
		})
		w.until("its node has started", time.Minute, func() bool { return m.node() != nil })

		m.node().kill()
		w.until("it is a member", 2*time.Minute, func() bool { return w.isMember(m) })
	})
}

func TestRosterThatLosesHalfSaves(t *testing.T) {
	scenario(t, withSpares, func(w *world) {
		m := w.train(long, 4, "save_steps: 0\n", 10)

		m[3].notice(30 * time.Second)
		sleep(w.ctx, 5*time.Second)
		if saved := w.bucket.latest("a").Step; saved > 0 {
			w.errorf("step %d is saved, although only a quarter has left", saved)
		}

		m[2].losePower()
		w.until("a checkpoint", 10*time.Second, func() bool { return w.bucket.latest("a").Step > 10 })
	})
}

// A halved roster begins with a checkpoint that the job must wait for. The state is large, so it is stored
// without a copy. The coordinators are paused, and hear of the checkpoint only after its upload has ended.
func TestHalvedRosterKeepsOfferingANeededCheckpoint(t *testing.T) {
	s := usual
	s.large = true

	scenario(t, s, func(w *world) {
		m := w.train(best, 2, "", 8)
		m[1].node().kill()
		m[1].losePower()
		w.until("it is alone", 5*time.Second, func() bool { return len(w.rosters()) == 2 && w.isMember(m[0]) })

		for _, c := range w.cluster.list() {
			w.after(20*time.Second, c.Pause())
		}
		w.awaitEnd("a", 2*time.Minute)
	})
}

func TestJobWaitsBelowMinNodes(t *testing.T) {
	testtool.Long(t)

	for name, lose := range map[string]func(*machine){
		"notice": func(m *machine) { m.notice(30 * time.Second) },
		"power":  (*machine).losePower,
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, usual, func(w *world) {
				m := w.train(long, 4, "min_nodes: 3\nsave_steps: 0\n", 10)
				for _, m := range m[1:] {
					lose(m)
				}
				w.until("they have left", 10*time.Second, func() bool { return len(w.cluster.current().Roster.Members) == 1 })

				w.addMachine()
				sleep(w.ctx, time.Minute)
				s, _ := w.cluster.status("")
				if s.Step > 12 || s.SavedStep != s.Step || !strings.Contains(s.Waiting, "min_nodes is 3") {
					w.errorf("it is at step %d, with %d saved, and waits for %q", s.Step, s.SavedStep, s.Waiting)
				}

				w.addMachine()
				w.awaitEnd("a", 5*time.Minute)
			})
		})
	}
}

// The only member's store credentials expire. A machine with valid credentials then saves the last checkpoint,
// or the best one.
func TestMachineWithGoodKeysSaves(t *testing.T) {
	for _, r := range []*toyJob{plain, best} {
		for _, keys := range []string{"", "max_nodes: 1\n"} {
			scenario(t, usual, func(w *world) {
				member := w.train(r, 1, "save_steps: 0\n"+keys, 2)[0]
				member.expired.Store(true)
				w.statusSays("cannot be stored", time.Minute)

				w.addMachine()
				w.awaitEnd("a", 50*time.Second)
			})
		}
	}
}
