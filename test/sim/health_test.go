package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/leader"
	"carillon/cluster/ledger"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/objstore"
)

// This file has scenarios in which a machine or the store fails while jobs are queued.

func (w *world) isQuarantined(machine string) bool {
	return slices.ContainsFunc(w.cluster.ledger().Strikes[machine], ledger.Strike.Quarantines)
}

// A quarantine outlasts the job, the leader and a restart of the machine. The judge fails the test if the
// machine joins a roster.
func TestWrongDeviceGetsNoOtherJob(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.judge.expectWrongSteps()
		m := w.train(plain, 2, "save_steps: 5\n", 3)
		m[0].wrong.Store(true)
		w.awaitEnd("a", 2*time.Minute)

		m[0].losePower()
		m[1].losePower()
		w.cluster.leading().kill()
		again := w.startMachine(m[0].name)

		w.mustSubmit("b", plain, "")
		sleep(w.ctx, time.Minute)
		w.statusSays("carillon cluster nodes clear "+again.name, 0)
		if got := w.machineStatus(again); got.State != api.StateQuarantined || got.Job != "" {
			w.errorf("the machine is %+v", got)
		}

		w.clear(again.name)
		w.awaitEnd("b", time.Minute)
	})
}

// A cleared machine trains again, although the leader still has the last heartbeat of its failed node.
func TestClearedMachineContinuesItsJob(t *testing.T) {
	scenario(t, usual, func(w *world) {
		m := w.train(plain, 1, "save_steps: 5\n", 3)[0]
		m.node().fault.Store(failsItsTest)
		w.statusSays("is quarantined", time.Minute)

		w.clear(m.name)
		w.awaitEnd("a", 2*time.Minute)
	})
}

// A coordinator that leads again may still have the failed node's last heartbeat.
func TestClearedMachineStaysClearedInALaterTerm(t *testing.T) {
	scenario(t, usual, func(w *world) {
		m := w.train(plain, 1, "save_steps: 5\n", 3)[0]
		m.node().fault.Store(failsItsTest)
		w.statusSays("is quarantined", time.Minute)
		w.clear(m.name)

		first := w.cluster.leading()
		for _, c := range w.cluster.list() {
			if c != first {
				w.cluster.transferLeadership(c)
				sleep(w.ctx, time.Second)
			}
		}
		w.cluster.transferLeadership(first)
		sleep(w.ctx, 10*time.Second)

		if w.isQuarantined(m.name) {
			w.errorf("%s is quarantined again", m.name)
		}
		w.awaitEnd("a", 2*time.Minute)
	})
}

func TestBadJobQuarantinesNoMachine(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.addMachines(5)
		w.badJobs.Store(job.ID("a"), failsItsTest)
		w.mustSubmit("a", plain, "max_nodes: 1\nsave_steps: 5\n")
		w.mustFail("a", "has crashed 3 times without progress")
		if strikes := w.cluster.ledger().Strikes; len(strikes) > 0 {
			w.errorf("the strikes are %+v", strikes)
		}

		w.badJobs.Clear()
		w.judge.forgetExcuses()
		if err := w.cluster.ask(func(l *leader.Leader) error { return l.Retry(admin, "a") }); err != nil {
			w.t.Fatal(err)
		}
		if end := w.awaitEnd("a", time.Minute); end.State() != job.Finished {
			w.errorf("after a retry it has ended with %+v", end)
		}
	})
}

// The job makes progress between the faults, so the leader must not blame it for them.
func TestThreeWrongDevicesInALongJobStayQuarantined(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.addMachines(4)
		w.mustSubmit("a", long, "max_nodes: 1\nsave_steps: 5\n")
		for _, step := range []uint64{3, 23, 43} {
			w.awaitStep(step)
			w.members()[0].fault.Store(failsItsTest)
		}

		w.awaitStep(60)
		w.cancel("a")

		// The leader must not blame the next job either, although that job is at an earlier step.
		w.mustSubmit("b", plain, "")
		w.awaitEnd("b", time.Minute)
		if n := len(w.cluster.ledger().Strikes); n != 3 {
			w.errorf("%d machines are quarantined", n)
		}
	})
}

func TestMachineThatKeepsFailingGivesWay(t *testing.T) {
	inTeam(t, usual, 1, func(w *world) {
		w.mustSubmit("a", long, "max_nodes: 1\n")
		w.awaitStep(5)
		w.members()[0].fault.Store(fails)
		w.awaitStep(10)
		w.members()[0].kill()
		w.awaitStep(15)

		healthy := w.addMachine(oneDevice)
		w.until("the healthy machine trains", 15*time.Second, func() bool { return w.isMember(healthy) })
		w.awaitEnd("a", time.Hour)

		w.mustSubmit("b", plain, "max_nodes: 1\n")
		w.until("it also gets the next job", 15*time.Second, func() bool { return w.isMember(healthy) })
	})
}

func TestFrozenNodeIsReplaced(t *testing.T) {
	scenario(t, usual, func(w *world) {
		n := w.train(plain, 1, "", 3)[0].node()
		n.Pause()

		if w.within(100*time.Second, func() bool { return n.ctx.Err() != nil }) {
			w.errorf("it was killed too early")
		}
		w.awaitEnd("a", time.Minute)
	})
}

// The GPU machines are silent while the job is submitted, and the new leader has never heard from them.
func TestSilentMachinesKeepTheirKind(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.addMachine(onCPU)
		gpu := w.addMachine(oneDevice)

		// Wait until the followers have forgotten the GPU machine's first heartbeats.
		sleep(w.ctx, 11*time.Minute)

		w.after(time.Minute, gpu.process.Pause())
		w.cluster.leading().kill()
		w.mustSubmit("a", plain, "")
		w.awaitStep(1)
		if !w.isMember(gpu) {
			w.errorf("the members are %+v", w.cluster.current().Roster.Members)
		}
	})
}

func TestQueueWaitsForAGoodMachine(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.mustSubmit("a", plain, "")
		w.mustSubmit("b", plain, "")
		full := w.addMachine(func(m *machine) {
			m.diskFull.Store(true)
			m.maxFailing = 2 * time.Minute
		})

		w.awaitWaiting("a", job.Queued, "waits for a repair")
		w.until("it has exited", 3*time.Minute, full.hasLeft)
		w.addMachine()
		w.awaitAllEnds(2 * time.Minute)
	})
}

func TestQueueWaitsForRoomInTheStore(t *testing.T) {
	scenario(t, usual, func(w *world) {
		n := w.train(plain, 1, "save_steps: 5\n", 3)[0].node()
		w.bucket.full.Store(1)
		w.addMachine()
		w.mustSubmit("b", plain, "")

		sleep(w.ctx, 5*time.Minute)
		w.statusSays(objstore.ErrFull.Error(), 0)
		if jobs, _ := w.cluster.leading().Jobs(); !strings.Contains(jobs[0].Waiting, objstore.ErrFull.Error()) {
			w.errorf("the list of jobs has %+v", jobs[0])
		}
		if n.ctx.Err() != nil {
			w.errorf("the node has ended with unsaved steps")
		}

		w.bucket.full.Store(0)
		w.awaitAllEnds(2 * time.Minute)
	})
}

func TestTemporaryClusterWaitsAndThenEndsWithTheCause(t *testing.T) {
	for cause, strike := range map[string]func(w *world, m *machine){
		"the store is full":    func(w *world, _ *machine) { w.bucket.full.Store(1) },
		"can run 1 of 2 nodes": func(_ *world, m *machine) { m.losePower() },
		"m1: not enough disk space": func(_ *world, m *machine) {
			m.diskFull.Store(true)
			m.node().kill()
		},
		"1 of 2 nodes, m2 is":       func(_ *world, m *machine) { m.notice(time.Minute) },
		"m1 computes wrong results": func(_ *world, m *machine) { m.node().fault.Store(failsItsTest) },
	} {
		t.Run(cause, func(t *testing.T) {
			scenario(t, launched, func(w *world) {
				w.judge.excuse("a", cause)
				machines := w.train(long, 2, "min_nodes: 2\nsave_steps: 5\n", 8)
				strike(w, machines[0])

				sleep(w.ctx, temporaryMaxWait-time.Minute)
				if end := w.cluster.end("a"); end != nil {
					w.errorf("it has ended early, with %+v", end)
				}

				if end := w.awaitEnd("a", 6*time.Minute); !strings.Contains(end.Error, cause) || end.Step < 5 {
					w.errorf("it has ended with %+v", end)
				}
			})
		})
	}
}

func TestTemporaryClusterContinuesOnAReplacement(t *testing.T) {
	scenario(t, launched, func(w *world) {
		w.train(plain, 1, "save_steps: 5\n", 8)[0].losePower()
		sleep(w.ctx, temporaryMaxWait/2)

		w.addMachines(1)
		if end := w.awaitEnd("a", temporaryMaxWait); end.Error != "" {
			w.errorf("it has ended with %+v", end)
		}
	})
}

func TestSecondMachineOfANameIsRefused(t *testing.T) {
	scenario(t, usual, func(w *world) {
		first := w.train(long, 1, "", 1)[0]
		w.until("the clone has exited", timeouts.Network+5*time.Second, w.startMachine(first.name).hasLeft)
		if !w.isMember(first) || len(w.rosters()) != 1 {
			w.errorf("the rosters are %+v", w.rosters())
		}
	})
}

func TestFullDiskDoesNotChooseTheKind(t *testing.T) {
	inTeam(t, usual, 0, func(w *world) {
		w.addMachine(onCPU)
		gpu := w.addMachine(oneDevice, func(m *machine) { m.diskFull.Store(true) })
		w.mustSubmit("a", plain, "")
		sleep(w.ctx, 10*time.Minute)

		gpu.diskFull.Store(false)
		w.until("the GPU trains", time.Minute, func() bool { return w.isMember(gpu) })
	})
}

func TestRollbackWaitsForTheStore(t *testing.T) {
	inTeam(t, usual, 2, func(w *world) {
		w.mustSubmit("a", plain, "save_steps: 5\n")
		w.awaitStep(7)
		w.bucket.down.Store(1)
		w.members()[0].fault.Store(failsItsTest)
		sleep(w.ctx, 20*time.Minute)

		w.bucket.down.Store(0)
		w.awaitEnd("a", 3*time.Minute)
	})
}

func TestJobWithADamagedHeadBlocksNobody(t *testing.T) {
	inTeam(t, usual, 1, func(w *world) {
		if err := objstore.PutOnce(w.ctx, w.bucket.Mem, "a/HEAD", []byte("junk")); err != nil {
			w.t.Fatal(err)
		}
		w.mustSubmit("a", plain, "")
		w.mustSubmit("c", plain, "")

		w.awaitWaiting("a", job.Queued, "a/HEAD")
		w.awaitEnd("c", time.Minute)
	})
}

func TestRollbackEndsIfAnotherRunHasTheCheckpoints(t *testing.T) {
	inTeam(t, usual, 1, func(w *world) {
		w.mustSubmit("a", plain, "save_steps: 5\n")
		w.awaitStep(7)
		w.bucket.down.Store(1)
		w.members()[0].fault.Store(failsItsTest)
		w.statusSays("is quarantined", time.Minute)

		if _, err := checkpoint.Claim(w.ctx, w.bucket.Mem, "a", checkpoint.Head{Ledger: "other", Term: 1}); err != nil {
			w.t.Fatal(err)
		}
		w.bucket.down.Store(0)
		w.mustFail("a", "another run has claimed")
	})
}

// After the first restore, the ledger has counted higher than any stored checkpoint.
func TestADamagedHeadIsRestored(t *testing.T) {
	inTeam(t, usual, 1, func(w *world) {
		w.mustSubmit("a", long, "save_steps: 50\n")
		w.awaitStep(52)
		m := w.bucket.latest("a")

		for generation := range uint64(2) {
			_, tag, _ := checkpoint.ReadHead(w.ctx, w.bucket.Mem, "a")
			if _, err := w.bucket.Mem.CompareAndSwap(w.ctx, checkpoint.HeadKey("a"), tag, nil); err != nil {
				w.t.Fatal(err)
			}

			sleep(w.ctx, 20*time.Second)
			w.statusSays("HEAD is damaged", 0)
			if fault := w.cluster.leading().Health().Fault; fault != "" {
				w.errorf("the leader would step down: %s", fault)
			}

			if err := checkpoint.RestoreTo(w.ctx, w.bucket.Mem, m); err != nil {
				w.t.Fatal(err)
			}
			w.until("a new generation", 10*time.Second, func() bool { return w.cluster.current().Generation > generation })
		}
		w.awaitEnd("a", time.Hour)
	})
}
