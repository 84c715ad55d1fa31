package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/leader"
	"carillon/cluster/ledger"
	"carillon/internal/testtool"
	"carillon/job"
)

// scenario runs a fixed script. With long tests enabled, it runs the script again beside another user's job. The
// judge checks each job's end, as in a life.
func scenario(t *testing.T, s setup, script func(*world)) {
	t.Helper()
	runUndisturbed(t)
	simulate(t, s, script)

	if testtool.WithLongTests() && !s.temporary && !t.Failed() {
		s.shared = true
		t.Run("shared", func(t *testing.T) { simulate(t, s, script) })
	}
}

// train starts job "a" on new machines, and waits for the given step. It returns the machines by rank.
func (w *world) train(r *toyJob, machines int, otherKeys string, step uint64) []*machine {
	w.t.Helper()
	all := w.addMachines(machines, func(m *machine) {
		// Each machine must shorten the step, or the scheduler would give it to the neighbour.
		if w.shared {
			m.devices = 1
		}
	})

	w.mustSubmit("a", r, fmt.Sprintf("nodes: %d\n%s", machines, otherKeys))
	w.awaitStep(step)
	if n := len(w.liveNodes()); step > 0 && n < machines {
		w.t.Fatalf("only %d machines have a node", n)
	}
	return all
}

// statusSays waits until an error in the current job's status contains text.
func (w *world) statusSays(text string, limit time.Duration) {
	w.t.Helper()
	w.until("the status says "+text, limit, func() bool {
		s, _ := w.cluster.status("")
		return strings.Contains(strings.Join(s.Errors, "\n"), text)
	})
}

// mustFail waits for the end of a job, and checks that its error contains text.
func (w *world) mustFail(name job.ID, text string) {
	w.t.Helper()
	w.judge.excuse(name, text)
	if end := w.awaitEnd(name, time.Minute); !strings.Contains(end.Error, text) {
		w.errorf("job %s has ended with %+v, expected the error %q", name, end, text)
	}
}

// An ordinary day on spot machines: one joins, all are taken away, and others come.
func TestAllMachinesLeaveAfterAJoin(t *testing.T) {
	testtool.Long(t)

	for _, large := range []bool{false, true} {
		s := withSpares
		s.large = large

		scenario(t, s, func(w *world) {
			w.train(long, 1, "", 3)
			w.addMachine()
			w.until("it joins", time.Minute, func() bool { return len(w.members()) == 2 })

			w.slowDown()
			w.takeAllMachines()

			w.addMachine()
			w.awaitEnd("a", time.Hour)
		})
	}
}

func TestNodeDiesInTheLastEvaluation(t *testing.T) {
	scenario(t, usual, func(w *world) {
		m := w.train(plain, 2, "", 20)
		m[1].losePower()
		w.awaitEnd("a", time.Minute)
	})
}

// A stop cancels the last evaluation. The job is then not complete, and a resumed run must repeat the evaluation,
// because with load_best_model_at_end it decides which state is the result.
func TestStopInTheLastEvaluation(t *testing.T) {
	for _, r := range []*toyJob{plain, best, patient} {
		runUndisturbed(t)
		scenario(t, usual, func(w *world) {
			w.train(r, 2, "", r.last.Step)
			w.checkSaved(func() {
				w.cancel("a")
				w.awaitEnd("a", time.Second)
			})

			end := w.cluster.end("a")
			m := w.bucket.latest("a")
			if end.Stopped == "" || !m.EvalDue {
				w.errorf("it has ended with %+v; its checkpoint lacks the evaluation: %v", end, m.EvalDue)
			}

			w.judge.forgetExcuses()
			w.mustSubmit("a", r, "")
			w.awaitEnd("a", time.Minute)
			w.checkLastLineIsEvaluated("a")
		})
	}
}

func (w *world) checkLastLineIsEvaluated(name job.ID) {
	sleep(w.ctx, time.Second)
	lines, err := w.cluster.leading().Metrics(api.MetricsRequest{Job: name, After: w.cluster.end(name).Step - 1})
	if !strings.Contains(string(lines), "eval_loss") {
		w.errorf("the last line of the metrics is %s, %v", lines, err)
	}
}

func TestCancelEndsAJobThatWaitsForMachines(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.addMachine()
		w.addMachine(func(m *machine) { m.prepare = time.Minute })
		w.mustSubmit("a", plain, "min_nodes: 2\nnodes: 2\n")

		// After this pause, one node is ready and waits for the other.
		sleep(w.ctx, 30*time.Second)
		w.mustSubmit("b", plain, "")

		// The job must end before the scheduler takes its machines away, which would also end it.
		w.cancel("a")
		w.awaitEnd("a", 300*time.Millisecond)
		w.awaitEnd("b", 3*time.Minute)
	})
}

// A drained machine has no time limit: it stays for a store that needs minutes.
func TestLastMachineSavesForAsLongAsItTakes(t *testing.T) {
	scenario(t, usual, func(w *world) {
		m := w.train(long, 1, "", 5)[0]
		w.bucket.delay.Store(int64(50 * time.Second))
		w.checkSaved(func() {
			w.drain(m)
			w.until("it has left", time.Hour, m.hasLeft)
		})
	})
}

func TestJobIsSavedEveryTenMinutesByDefault(t *testing.T) {
	testtool.Long(t)

	s := usual
	s.pace = 5 * time.Second

	scenario(t, s, func(w *world) {
		began := time.Now()
		w.train(long, 1, "", 1)
		sleep(w.ctx, 9*time.Minute-time.Since(began))
		if w.bucket.latest("a").Step > 0 {
			w.errorf("a checkpoint is saved after nine minutes")
		}

		w.until("a checkpoint", 2*time.Minute, func() bool { return w.bucket.latest("a").Step > 0 })
	})
}

// A member trains for a while without reaching the leader. Its steps are saved when the job is cancelled.
func TestCancelWaitsForASilentMember(t *testing.T) {
	scenario(t, usual, func(w *world) {
		m := w.train(long, 1, "save_steps: 1\n", 3)[0]
		w.until("a checkpoint", time.Minute, func() bool { return w.bucket.latest("a").Step == w.step() })

		fix := w.cutOff(m)
		sleep(w.ctx, 10*time.Second)
		w.after(5*time.Second, fix)
		w.checkSaved(func() {
			w.cancel("a")
			w.awaitEnd("a", stopTime)
		})
	})
}

// A leader that was paused before a job began wakes up, and is the only one that answers.
func TestPausedLeaderDoesNotEndALaterJob(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.until("a leader", time.Minute, func() bool { return w.cluster.leading() != nil })
		sleep(w.ctx, time.Second)
		wakeUp := w.cluster.leading().Pause()

		m := w.train(long, 1, "", 3)[0]
		node := m.node()

		// Leave no majority, because it would depose the old leader.
		w.cluster.leading().kill()
		for _, c := range w.cluster.list() {
			if c.IsRunning() {
				w.after(900*time.Millisecond, c.Pause())
			}
		}

		wakeUp()
		sleep(w.ctx, 15*time.Second)
		if m.node() != node {
			w.errorf("the node has exited with unsaved steps")
		}
	})
}

func TestTrainingGoesOnWhileTheStoreIsDown(t *testing.T) {
	for _, large := range []bool{false, true} {
		s := usual
		s.large = large

		scenario(t, s, func(w *world) {
			w.train(long, 2, "save_steps: 50\nsave_minutes: 1\n", 3)
			w.bucket.down.Store(1)

			// The steps themselves take 75 s.
			w.until("step 190", 100*time.Second, func() bool { return w.step() >= 190 })
			w.statusSays("cannot be stored: the store is temporarily unavailable", 0)

			w.bucket.down.Store(0)
			w.awaitEnd("a", time.Minute)
		})
	}
}

// While the store is down, a cancelled job waits for it, unless the user gives up the last steps.
func TestCancelWhileTheStoreIsDown(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.train(long, 2, "", 3)
		w.bucket.down.Store(1)
		w.cancel("a")

		sleep(w.ctx, 5*time.Minute)
		if w.cluster.end("a") != nil {
			w.errorf("it has ended without its steps")
		}
		w.statusSays("cannot be stored", 0)

		_ = w.cluster.leading().Stop(admin, api.StopRequest{Job: "a", Reason: cancelled, Discard: true})
		w.awaitEnd("a", 0)
		w.until("the nodes have ended", 2*time.Second, func() bool { return len(w.liveNodes()) == 0 })
	})
}

// A queued job finds another one's checkpoints under its name, with more steps or with fewer.
func TestJobRefusesTheCheckpointOfAnother(t *testing.T) {
	for _, other := range []*toyJob{best, bucketed} {
		scenario(t, usual, func(w *world) {
			w.mustSubmit("first", plain, "")
			w.mustSubmit("a", plain, "")
			w.trainLocally("a", other, "")
			if other == bucketed {
				w.forgetIdentity("a")
			}
			before, _, _ := checkpoint.ReadHead(w.ctx, w.bucket.Mem, "a")

			w.addMachine()
			w.mustFail("a", "holds another job")
			if now, _, _ := checkpoint.ReadHead(w.ctx, w.bucket.Mem, "a"); now != before {
				w.errorf("the other job's HEAD has changed from %v to %v", before, now)
			}
		})
	}
}

// A user deletes the directory of a running job, and trains another job there, whose incarnation starts at 1.
func TestJobNoticesAnotherRunWithALowerIncarnation(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.train(long, 1, "", 3)
		w.deleteCheckpoints("a")
		w.judge.excuse("a", "another run has claimed")
		w.trainLocally("a", plain, "")
		w.mustFail("a", "another run has claimed")
	})
}

func otherBackend(m *machine) { m.backend = "bb" }

// The fingerprint is in the checkpoint, so it also binds a new ledger.
func TestResumingOnAnotherBackend(t *testing.T) {
	scenario(t, withSpares, func(w *world) {
		m := w.train(plain, 1, "", 3)[0]
		w.cancel("a")
		w.awaitEnd("a", stopTime)
		m.losePower()

		w.judge.excuse("a", "mixed: true")
		if end := w.trainLocally("a", plain, "", otherBackend); end == nil || !errors.Is(end.Err(), leader.ErrOtherBackend) {
			w.errorf("on a laptop it ends with %+v", end)
		}

		w.addMachine(otherBackend)
		w.mustSubmit("a", plain, "")
		w.awaitWaiting("a", job.Waiting, "mixed: true")
		w.cancel("a")
		w.awaitEnd("a", stopTime)

		w.mustSubmit("a", plain, "mixed: true\ndevice_kind: toy\n")
		if end := w.awaitEnd("a", time.Minute); *end != (ledger.End{Step: 20}) || !w.bucket.latest("a").Mixed {
			w.errorf("with mixed it ends with %+v; its checkpoint says so: %v", end, w.bucket.latest("a").Mixed)
		}
	})
}

// A machine says why it cannot start a node. If no machine of a temporary cluster can, the job ends with that error.
func TestMachineThatCannotStartSaysWhy(t *testing.T) {
	scenario(t, launched, func(w *world) {
		m := w.train(long, 1, "", 1)[0]
		w.addMachine(func(m *machine) { m.noDriver.Store(true) })
		w.statusSays("m2 cannot run the job: "+errNoDriver.Error(), 5*time.Second)

		all, _ := w.cluster.leading().Machines(api.MachinesRequest{})
		saysWhy := func(m api.Machine) bool { return m.State == api.StateFailing && m.Error == errNoDriver.Error() }
		if !slices.ContainsFunc(all, saysWhy) {
			w.errorf("the machines are %+v", all)
		}

		m.noDriver.Store(true)
		w.mustSubmit("b", plain, "")
		w.judge.excuse("", errNoDriver.Error())
		w.awaitEnd("a", time.Hour)
		w.mustFail("b", errNoDriver.Error())

		m.noDriver.Store(false)
		w.mustSubmit("c", plain, "")
		if end := w.awaitEnd("c", time.Minute); end.Error != "" {
			w.errorf("the next job has failed, too: %s", end.Error)
		}
	})
}

// The system kills a node at the same step each time, as for lack of memory. The node cannot report that itself.
func TestJobWhoseNodeIsAlwaysKilledEnds(t *testing.T) {
	scenario(t, launched, func(w *world) {
		m := w.train(plain, 1, "save_steps: 2\n", 1)[0]
		w.judge.excuse("a", errKilled.Error())

		w.until("the end", 2*time.Hour, func() bool {
			if n := m.node(); n != nil && n.lastHeartbeat().Step >= 5 {
				n.kill()
			}
			return w.cluster.end("a") != nil
		})
	})
}
