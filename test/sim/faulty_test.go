package sim

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/engine"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/objstore"
	"carillon/train/nettest"
)

// This file has scenarios with machines that are alive, but hang, fail or compute wrongly.

var faultMoments = flag.Uint64("moments", 12, "at how many random moments TestWrongBitsNeverReachTheResult injects each fault")

// longestPause waits for the end of job "a", and returns the longest time in which it reached no new step.
func (w *world) longestPause() (longest time.Duration) {
	w.t.Helper()
	step := w.step()
	since := time.Now()

	w.until("the end of job a", time.Hour, func() bool {
		longest = max(longest, time.Since(since))
		if now := w.step(); now > step {
			step = now
			since = time.Now()
		}
		return w.cluster.end("a") != nil
	})
	return longest
}

// machineStatus returns what carillon cluster nodes list says of a machine.
func (w *world) machineStatus(m *machine) api.Machine {
	all, _ := w.cluster.leading().Machines(api.MachinesRequest{})
	return all[slices.IndexFunc(all, func(o api.Machine) bool { return o.Name == m.name })]
}

// The hung node saves and restarts, no step is repeated, and the others are never suspected.
func TestHungDevice(t *testing.T) {
	for _, tt := range []struct{ members, spares, hung int }{{1, 0, 0}, {1, 1, 0}, {2, 1, 0}, {2, 1, 1}, {3, 1, 0}} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			s := usual
			lanesPerMember := (4 + tt.members - 1) / tt.members
			s.pace = 2 * time.Second / time.Duration(lanesPerMember)
			s.large = tt.spares == 0

			scenario(t, s, func(w *world) {
				w.addMachines(tt.spares, oneDevice)
				w.addMachines(tt.members, oneDevice)
				w.mustSubmit("a", bucketed, fmt.Sprintf("nodes: %d\nmax_nodes: %[1]d\nsave_steps: 0\n", tt.members))
				w.awaitStep(10)

				hung := w.members()[tt.hung]
				hung.fault.Store(hangs)
				pause := w.longestPause()
				t.Logf("no step for %v", pause.Round(time.Second))
				if pause > 70*time.Second {
					w.errorf("no step for %v", pause)
				}

				for _, r := range w.rosters()[1:] {
					if r.Step < 10 || strings.Contains(r.Reason, "left out") || strings.Contains(r.Reason, "suspects") {
						w.errorf("roster %v at step %d: %s", r.Number, r.Step, r.Reason)
					}
				}
			})
		})
	}
}

// A machine that hangs twice is left out, also by the next leader. It exits so that it is replaced. After a restart it may
// train again.
func TestMachineThatHangsAgainIsLeftOut(t *testing.T) {
	scenario(t, withSpares, func(w *world) {
		m := w.addMachine(func(m *machine) { m.maxFailing = time.Minute })
		w.mustSubmit("a", long, "")
		for _, step := range []uint64{5, 10} {
			w.awaitStep(step)
			m.node().fault.Store(hangs)
		}
		w.statusSays("is left out of this job", 2*time.Minute)

		w.cluster.leading().kill()
		w.until("it has exited", 2*time.Minute, m.hasLeft)

		w.startMachine(m.name)
		w.awaitEnd("a", time.Hour)
	})
}

// No job lasts as long as --max-failing. The machine must exit all the same, unless its GPU recovers.
func TestMachineWhoseGPUBreaksExitsBetweenJobs(t *testing.T) {
	for name, isBusy := range map[string]bool{"idle": false, "one job after another": true} {
		t.Run(name, func(t *testing.T) {
			inTeam(t, team, 2, func(w *world) {
				configure := func(m *machine) {
					m.maxFailing = 5 * time.Minute
					m.deviceTest = 3 * time.Second
				}
				broken := w.addMachine(oneDevice, configure)
				recovers := w.addMachine(oneDevice, configure)
				w.enqueue("ann", "a", plain, 1, 4, job.Scheduling{})
				w.until("both train", time.Minute, func() bool { return w.isMember(broken) && w.isMember(recovers) })

				for _, m := range []*machine{broken, recovers} {
					m.noDriver.Store(true)
					m.node().kill()
				}
				w.awaitEnd("a", 4*time.Minute)

				sleep(w.ctx, time.Minute)
				if got := w.machineStatus(broken); got.Kind != usualKind || broken.hasLeft() {
					w.errorf("before --max-failing, the machine is %+v", got)
				}

				recovers.noDriver.Store(false)
				if isBusy {
					for i := range 12 {
						w.enqueue("ann", job.ID(fmt.Sprint("b", i)), plain, 1, 4, job.Scheduling{})
					}
				}
				w.until("it has exited", 8*time.Minute, broken.hasLeft)

				sleep(w.ctx, time.Minute)
				if recovers.hasLeft() {
					w.errorf("the machine that has recovered has exited, too")
				}
			})
		})
	}
}

// A device call that is slow, but within the watchdog's limit, counts as progress. The other nodes wait for it.
func TestLongBatchIsNoHang(t *testing.T) {
	testtool.Long(t)

	s := usual
	s.pace = 2 * time.Minute

	scenario(t, s, func(w *world) {
		m := w.addMachines(2, oneDevice)
		w.mustSubmit("a", plain, "nodes: 2\n")
		w.awaitStep(1)

		m[0].slowness.Store(14)
		n := m[0].node()
		sleep(w.ctx, 20*time.Minute)
		if m[0].node() != n {
			w.errorf("the slow node has ended")
		}
		w.checkNoForcedRoster()
	})
}

// The watchdog of a joining node derives its limit from the steps of the other nodes.
func TestJoinerHangsInItsFirstStep(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.train(long, 1, "", 3)
		joiner := w.addMachine()
		w.until("its node has started", time.Minute, func() bool { return joiner.node() != nil })

		joiner.node().fault.Store(hangs)
		if pause := w.longestPause(); pause > 190*time.Second {
			w.errorf("no step for %v", pause)
		}
	})
}

// A device fails in a step that only its node has finished. The other member cannot test that step.
func TestFailedNodeIsAStepAhead(t *testing.T) {
	scenario(t, usual, func(w *world) {
		m := w.train(bucketed, 2, "save_steps: 0\nalgorithm: fanout\n", 3)
		ahead := m[0].node()

		// In the last of the three gradient buckets of step 6, the other member stops receiving from this node.
		buckets := 0
		cut := exchangeHook(func(step uint64, hop allreduce.Hop, _ [][]byte) {
			if step == 6 && hop.Phase == allreduce.PhaseReduce {
				buckets++
			}
			if buckets == 3 {
				buckets++ // The fault strikes only once.
				ahead.fault.Store(failsToUpload)
				w.after(3*time.Second, w.net.Break(nettest.Fault{Cut: true}, nettest.Way{From: m[0].name, To: m[1].name}))
			}
		})
		ahead.onExchange.Store(&cut)

		w.awaitEnd("a", time.Minute)
		if !w.bucket.hasCheckpoint("a", 6) {
			w.errorf("the failed node's step is not saved: %q", w.bucket.keys("a/"))
		}
	})
}

// A node whose host hangs cannot say so. The others wait for it, and then only it is blamed.
func TestHungHostIsLost(t *testing.T) {
	testtool.Long(t)

	for _, members := range []int{2, 3} {
		scenario(t, withSpares, func(w *world) {
			m := w.train(bucketed, members, "", 5)
			m[0].node().fault.Store(hostHangs)
			w.awaitEnd("a", 14*time.Minute)

			rosters := w.rosters()
			last := rosters[len(rosters)-1]
			if last.Nodes != members-1 || !strings.Contains(last.Reason, m[0].name+" is lost") {
				w.errorf("the rosters are %+v", w.rosters())
			}
		})
	}
}

// The spare continues from the step at which the only member's device has failed.
func TestSpareContinuesAfterAFailedDevice(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.addMachines(2)
		w.mustSubmit("a", bucketed, "max_nodes: 1\nsave_steps: 0\n")
		w.awaitStep(10)

		w.members()[0].machine.noDriver.Store(true)
		w.members()[0].fault.Store(fails)
		if pause := w.longestPause(); pause > 10*time.Second || !w.bucket.hasCheckpoint("a", 10) {
			w.errorf("no step for %v; the store has %q", pause, w.bucket.keys("a/"))
		}
	})
}

// A step that fails on every machine ends the job, with the steps before it saved.
func TestStepThatNoMachineCanRunEndsTheJob(t *testing.T) {
	for machines, s := range map[int]setup{1: launched, 3: usual} {
		scenario(t, s, func(w *world) {
			w.addMachines(machines)
			w.mustSubmit("a", bucketed, "max_nodes: 1\nsave_steps: 0\n")
			w.awaitStep(10)

			w.badJobs.Store(job.ID("a"), fails)
			for _, n := range w.liveNodes() {
				if n.job == "a" {
					n.fault.Store(fails)
				}
			}

			w.mustFail("a", errToyFails.Error())
			if saved := w.bucket.latest("a").Step; saved != 10 {
				w.errorf("step %d is saved, want 10", saved)
			}
		})
	}
}

// The judge compares each job's last digest and best state with the undisturbed run. checkResult also reads the
// stored weights.
func TestWrongBitsNeverReachTheResult(t *testing.T) {
	for name, inject := range map[string]func(w *world, n *nodeProcess, r *rand.Rand){
		"a device goes wrong":      func(_ *world, n *nodeProcess, _ *rand.Rand) { n.machine.wrong.Store(true) },
		"a bit flips in the state": func(_ *world, n *nodeProcess, _ *rand.Rand) { n.fault.Store(flipsABit) },
		"a bit flips in a saved chunk": func(w *world, _ *nodeProcess, r *rand.Rand) {
			w.flipStoredBit(r)
			for _, n := range w.liveNodes() {
				n.kill()
			}
		},
	} {
		for seed := range *faultMoments {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				t.Parallel()
				r := rand.New(rand.NewPCG(seed, 1))
				scenario(t, randomSetup(r), func(w *world) {
					recipe := pick(r, shortest...)
					w.judge.expectWrongSteps()
					w.train(recipe, 2+r.IntN(2), fmt.Sprintf("save_steps: %d\nsave_total_limit: 1\n", pick(r, 0, 1, 3, 10)), 0)
					w.awaitStep(1 + r.Uint64N(recipe.last.Step-1))

					// Pick a member, because the job may use fewer machines than it asks for.
					victim := pick(r, w.members()...).machine
					sleep(w.ctx, between(r, 0, w.pace))
					w.withNode(victim, func(n *nodeProcess) { inject(w, n, r) })

					// A fork whose only checkpoint is damaged asks to be resumed, which copies its parent's again.
					if end := w.awaitEnd("a", time.Hour); strings.Contains(end.Error, forkHasNoStart) {
						w.mustSubmit("a", recipe, "")
						w.awaitEnd("a", time.Hour)
					}
					w.checkResult("a", recipe)
				})
			})
		}
	}
}

func (w *world) withNode(m *machine, do func(*nodeProcess)) {
	if n := m.node(); n != nil {
		do(n)
	}
}

// flipStoredBit changes a chunk of the newest checkpoint of job "a", if there is one.
func (w *world) flipStoredBit(r *rand.Rand) {
	m := w.bucket.latest("a")
	if m.Step == 0 {
		return
	}

	w.judge.sawDamage("a")
	key := fmt.Sprintf("a/%s/%s", m.Name(), pick(r, m.Chunks...).SHA256)
	data, tag, _ := objstore.ReadAll(w.ctx, w.bucket.Mem, key)

	data = slices.Clone(data)
	data[r.IntN(len(data))] ^= 1
	if _, err := w.bucket.CompareAndSwap(w.ctx, key, tag, data); err != nil {
		w.errorf("flip a bit: %v", err)
	}
}

// checkResult checks that the stored weights and the metrics of an ended job match the undisturbed run.
func (w *world) checkResult(name job.ID, r *toyJob) {
	m := w.bucket.latest(name)
	_, err := checkpoint.ReadVectors(w.ctx, w.bucket.Mem, m, make([]float32, modelSize), nil, nil)
	if err != nil || m.Hashes != r.last.Hashes {
		w.errorf("the result has %+v, expected %+v: %v", m.Hashes, r.last.Hashes, err)
	}

	w.judge.checkMetrics(w.cluster.ledger().Jobs[name])
}

// An emergency checkpoint does not wait for the device test, so it may be wrong. It is discarded if the test fails.
func TestEmergencyCheckpointOfAWrongDeviceIsDiscarded(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.judge.expectWrongSteps()
		m := w.train(long, 2, "save_steps: 10\nsave_total_limit: 1\n", 12)
		m[1].wrong.Store(true)
		m[1].testTime.Store(int64(30 * time.Second))
		w.awaitStep(14)

		w.judge.expectWrongCheckpoint()
		m[0].AtRisk()
		w.until("a checkpoint", 5*time.Second, func() bool { return w.bucket.latest("a").Step > 14 })
		wrong := w.bucket.latest("a").Step

		w.statusSays("WENT BACK", time.Minute)
		if saved := w.bucket.latest("a").Step; saved != 10 || w.bucket.hasCheckpoint("a", wrong) {
			w.errorf("HEAD is at step %d, and the store has %q", saved, w.bucket.keys("a/"))
		}
		w.statusSays(m[1].name+" is quarantined", time.Minute)

		w.awaitEnd("a", time.Hour)
		w.checkResult("a", long)
	})
}

// A device goes wrong, and the job is stopped before the next checkpoint.
func TestStoppedJobIsTestedBeforeItIsResumed(t *testing.T) {
	cancel := func(w *world) {
		w.cancel("a")
		w.awaitEnd("a", time.Minute)
	}

	for _, stop := range []func(*world){cancel, (*world).noticeAll} {
		scenario(t, usual, func(w *world) {
			w.judge.expectWrongSteps()
			w.judge.expectWrongCheckpoint()
			machines := w.train(bucketed, 2, "save_steps: 10\n", 12)
			machines[1].wrong.Store(true)
			w.awaitStep(14)
			stop(w)

			w.addMachine()
			w.judge.forgetExcuses()
			w.mustSubmit("a", bucketed, "")
			w.awaitEnd("a", time.Hour)
			w.checkResult("a", bucketed)
		})
	}
}

// noticeAll gives all machines a notice of 30 seconds, and waits until it has expired.
func (w *world) noticeAll() {
	for _, m := range w.liveMachines() {
		m.notice(30 * time.Second)
	}
	sleep(w.ctx, 30*time.Second)
}

// Under carillon train, the job rolls back to a checkpoint, and then ends with an error that names the node.
func TestWrongDeviceEndsALocalJob(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.judge.expectWrongSteps()
		w.judge.excuse("a", "n1: ")

		end := w.trainLocally("a", plain, "save_steps: 5\n", func(m *machine) {
			w.spawn(func() {
				w.within(time.Minute, func() bool { return w.bucket.latest("a").Step == 5 })
				m.wrong.Store(true)
			})
		})
		if end == nil || !errors.Is(end.Err(), engine.ErrWrongResults) || w.bucket.latest("a").Step != 5 {
			w.errorf("it has ended with %+v, and step %d saved", end, w.bucket.latest("a").Step)
		}

		w.trainLocally("a", plain, "")
		if got := w.bucket.latest("a").Hashes; got != plain.last.Hashes {
			w.errorf("resumed, it has %+v, expected %+v", got, plain.last.Hashes)
		}
	})
}

// A large state is stored in place, several chunks at a time. The next update must wait for the last one.
func TestSlowStoreGetsOneStateOnly(t *testing.T) {
	s := usual
	s.large = true

	scenario(t, s, func(w *world) {
		w.bucket.delay.Store(int64(time.Second))
		w.train(bucketed, 1, "save_steps: 5\n", 7)
		w.until("a checkpoint", time.Minute, func() bool { return w.bucket.latest("a").Step == 5 })

		// Without a hash, the judge could not have noticed a mixed state.
		if m := w.bucket.latest("a"); m.Hashes.State == "" {
			w.errorf("the manifest has no hash")
		}
	})
}
