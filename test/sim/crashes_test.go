package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"carillon/cluster/ledger"
	"carillon/internal/testtool"
)

// killUntilEnd kills the nodes of job "a" for which crashes returns true, until the job has ended.
func (w *world) killUntilEnd(limit time.Duration, crashes func(*nodeProcess) bool) *ledger.End {
	for began := time.Now(); w.cluster.end("a") == nil; sleep(w.ctx, 100*time.Millisecond) {
		if time.Since(began) > limit {
			w.t.Fatalf("the job has not ended within %v%s", limit, w.dump())
		}

		for _, n := range w.liveNodes() {
			if n.job == "a" && crashes(n) {
				n.kill()
			}
		}
	}
	return w.cluster.end("a")
}

func TestAJobThatAlwaysCrashesFails(t *testing.T) {
	for _, tt := range []struct {
		machines int
		keys     string
	}{
		{1, "save_steps: 0\n"},
		{2, "save_steps: 2\n"},
		{2, "min_nodes: 2\nnodes: 2\n"},
		{6, "max_nodes: 1\n"},
	} {
		t.Run(fmt.Sprint(tt), func(t *testing.T) {
			inTeam(t, usual, tt.machines, func(w *world) {
				w.judge.excuse("a", errKilled.Error())
				w.mustSubmit("a", plain, tt.keys)
				w.after(15*time.Second, func() { w.cluster.leading().kill() })

				end := w.killUntilEnd(3*time.Minute, func(n *nodeProcess) bool { return n.lastHeartbeat().Step >= 5 })
				if strikes := w.cluster.ledger().Strikes; !strings.Contains(end.Error, errKilled.Error()) || len(strikes) > 0 {
					w.errorf("it has ended with %+v, and the strikes are %+v", end, strikes)
				}

				w.mustSubmit("b", plain, "")
				w.awaitEnd("b", 2*time.Minute)
			})
		})
	}
}

// The judge fails the test if the job fails.
func TestOneBadMachineFailsNoJob(t *testing.T) {
	inTeam(t, usual, 0, func(w *world) {
		good := w.train(long, 1, "save_steps: 5\n", 7)[0]
		bad := w.addMachine()
		good.notice(time.Minute)
		w.after(2*time.Minute, func() { w.addMachine() })

		w.killUntilEnd(time.Hour, func(n *nodeProcess) bool { return n.machine == bad && w.isMember(bad) })
	})
}

func TestAnEarlierPreemptionDoesNotKeepACrashingJobAlive(t *testing.T) {
	inTeam(t, usual, 0, func(w *world) {
		w.train(long, 3, "save_steps: 5\n", 7)[0].notice(time.Minute)
		w.awaitStep(20)

		w.judge.excuse("a", errKilled.Error())
		end := w.killUntilEnd(5*time.Minute, func(n *nodeProcess) bool { return n.lastHeartbeat().Step >= 22 })
		if !strings.Contains(end.Error, errKilled.Error()) {
			w.errorf("it has ended with %+v", end)
		}
	})
}

func TestAJobFailsIfNoReplacementComes(t *testing.T) {
	testtool.Long(t)
	inTeam(t, usual, 0, func(w *world) {
		good := w.train(long, 1, "save_steps: 5\n", 7)[0]
		bad := w.addMachine()
		good.notice(time.Minute)
		lost := time.Now()

		w.judge.excuse("a", errKilled.Error())
		end := w.killUntilEnd(70*time.Minute, func(n *nodeProcess) bool { return n.machine == bad && w.isMember(bad) })
		if waited := time.Since(lost); waited < time.Hour || !strings.Contains(end.Error, errKilled.Error()) {
			w.errorf("it has ended after %v with %+v", waited, end)
		}
	})
}

func TestCrashesBetweenProgressFailNoJob(t *testing.T) {
	inTeam(t, usual, 1, func(w *world) {
		w.mustSubmit("a", long, "save_steps: 5\n")
		for crash := range uint64(6) {
			w.awaitStep(7 + 5*crash)
			w.members()[0].kill()
		}
		w.awaitStep(40)
	})
}
