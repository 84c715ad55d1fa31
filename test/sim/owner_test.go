package sim

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/job"
)

// This file tests who may take a job (cluster/PROTOCOL.md#a-job-has-one-owner).

// owner is a series of ledgers that has, or has had, a job.
type owner struct {
	job    job.ID
	series string
}

func ownerIn(name job.ID, ledgerID string) owner {
	series, _, _ := strings.Cut(ledgerID, ".")
	return owner{job: name, series: series}
}

// sawCommand records that a user has told a ledger to run a job.
func (j *judge) sawCommand(name job.ID, ledgerID string) {
	j.locked(func() { j.commands[ownerIn(name, ledgerID)]++ })
}

// checkOwner checks that HEAD has the identity of its job, and that a series regains a job only once for each command of a user.
func (j *judge) checkOwner(name job.ID, old, head checkpoint.Head) {
	if m, err := readCheckpoint(j.w.bucket.Mem, head.Manifest); err == nil && m.Identity != head.Identity {
		j.w.errorf("HEAD of %s has the identity %.8q, and its manifest %.8q", name, head.Identity, m.Identity)
	}

	from := ownerIn(name, old.Ledger)
	to := ownerIn(name, head.Ledger)
	if from == to {
		return
	}
	if head.Identity == "" || (old.Identity != "" && old.Identity != head.Identity) {
		j.w.errorf("a claim of %s has changed its identity from %.8q to %.8q", name, old.Identity, head.Identity)
	}

	j.mu.Lock()
	defer j.mu.Unlock()

	// A HEAD that was deleted is written again by whoever saves next.
	if old.Ledger == "" {
		return
	}

	if j.hasOwned[to] && j.commands[to] == 0 {
		j.w.errorf("ledger %s has claimed job %s back from %s, although no user has told it to", head.Ledger, name, old.Ledger)
	}
	j.commands[to] = max(0, j.commands[to]-1)
	j.hasOwned[from] = true
}

// userStore connects a user's command to the bucket. The judge sees what it writes.
func (w *world) userStore() connection {
	name := fmt.Sprintf("user%d", w.names.Add(1))
	return connection{b: w.bucket, from: w.net.Start(job.NewNodeID(name), name), expired: new(atomic.Bool)}
}

// forgetIdentity removes the identity from a job's HEAD, so that only the manifest has it.
func (w *world) forgetIdentity(name job.ID) {
	head, tag, _ := checkpoint.ReadHead(w.ctx, w.bucket.Mem, name)
	head.Identity = ""

	text, _ := json.Marshal(head)
	if _, err := w.bucket.CompareAndSwap(w.ctx, checkpoint.HeadKey(name), tag, text); err != nil {
		w.t.Fatal(err)
	}
}

// replaceCoordinators does what launch does by itself: it starts the next ledger of its series, and submits job "a" to it.
func (w *world) replaceCoordinators(ledgerID string, r *toyJob) {
	w.note("start the ledger %s", ledgerID)
	w.cluster.mu.Lock()
	w.cluster.ledgerID = ledgerID
	w.cluster.mu.Unlock()

	w.cluster.loseLedger(ledger.State{})
	if err := w.cluster.submit(r.submission("a", "save_steps: 2\n")); err != nil {
		w.t.Fatal(err)
	}
}

// takeOver kills the coordinators, and resumes job "a" on a laptop. It calls meanwhile once the laptop has saved, and expects the job to
// end in the cluster, and to complete on the laptop.
func (w *world) takeOver(r *toyJob, meanwhile func()) {
	for _, c := range w.cluster.list() {
		c.kill()
	}
	before := w.bucket.head("a")

	var end atomic.Pointer[ledger.End]
	w.spawn(func() { end.Store(w.trainLocally("a", r, "save_steps: 2\n")) })
	w.until("the laptop saves", time.Minute, func() bool { return w.bucket.head("a").Step > before.Step+2 })
	taken := w.bucket.head("a")

	w.judge.excuse("a", "another run has claimed")
	meanwhile()
	w.mustFail("a", "another run has claimed")

	w.until("the end on the laptop", time.Hour, func() bool { return end.Load() != nil })
	if now := w.bucket.head("a"); *end.Load() != (ledger.End{Step: r.last.Step}) || now.Ledger != taken.Ledger {
		w.errorf("on the laptop, the job has ended with %+v, and HEAD is at %v", end.Load(), now)
	}
}

func TestLaunchNeverClaimsItsJobBack(t *testing.T) {
	scenario(t, launched, func(w *world) {
		w.addMachine()
		w.replaceCoordinators(checkpoint.LedgerID("old", 1), long)
		w.awaitStep(4)

		// While nobody else has the job, new coordinators continue it.
		w.replaceCoordinators(checkpoint.LedgerID("old", 2), long)
		w.awaitStep(10)

		w.takeOver(long, func() { w.replaceCoordinators(checkpoint.LedgerID("old", 3), long) })
	})
}

func TestUserLaunchesAJobThatAnotherHas(t *testing.T) {
	scenario(t, launched, func(w *world) {
		w.judge.excuse("a", "another run has claimed")
		var end atomic.Pointer[ledger.End]
		w.spawn(func() { end.Store(w.trainLocally("a", long, "save_steps: 2\n")) })
		w.until("the laptop saves", time.Minute, func() bool { return w.bucket.head("a").Step > 0 })

		w.judge.sawCommand("a", "new")
		if err := checkpoint.Reserve(w.ctx, w.userStore(), "a", "new", long.last.Identity); err != nil {
			t.Fatal(err)
		}
		w.addMachine()
		w.replaceCoordinators(checkpoint.LedgerID("new", 1), long)

		if launched := w.awaitEnd("a", time.Hour); launched.Error != "" || end.Load().Error == "" {
			w.errorf("the launch has ended with %+v, and the laptop with %+v", launched, end.Load())
		}
	})
}

func TestRecoveredLedgerLeavesAJobToItsNewOwner(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.train(long, 1, "save_steps: 2\n", 4)
		backup := w.cluster.ledger()
		w.takeOver(long, func() { w.cluster.loseLedger(backup.Recovered()) })

		w.mustSubmit("a", long, "")
		if end := w.awaitEnd("a", time.Minute); end.Error != "" {
			w.errorf("the user has resumed the job, and it ends with %+v", end)
		}
	})
}

func TestJobWithoutACheckpointIsNotReplaced(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.train(long, 1, "save_steps: 0\n", 3)

		w.judge.excuse("a", "holds another job")
		if end := w.trainLocally("a", plain, ""); end == nil || !strings.Contains(end.Error, "holds another job") {
			w.errorf("the second job has ended with %+v", end)
		}
		if end := w.awaitEnd("a", time.Hour); end.Error != "" {
			w.errorf("the first job has ended with %+v", end)
		}
	})
}

func TestJobThatEndsWithoutACheckpointFreesItsName(t *testing.T) {
	scenario(t, launched, func(w *world) {
		w.mustSubmit("a", long, "")
		w.until("the claim", time.Minute, func() bool { return w.bucket.head("a").Identity != "" })
		w.cancel("a")
		w.awaitEnd("a", time.Minute)

		if end := w.trainLocally("a", plain, ""); end == nil || end.Error != "" {
			w.errorf("the next job has ended with %+v", end)
		}
	})
}
