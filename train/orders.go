package train

import (
	"time"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/train/roster"
)

// This file defines the messages between a trainer and the coordinators.

// Orders are the coordinators' instructions for a node. Later orders can withdraw SaveNow, Follow, TestThrough
// and ContinueAfter, and change SaveSteps. The others stay in force.
type Orders struct {
	// Stop tells the node to abandon its step or evaluation, and to save the last finished state.
	Stop bool
	// SaveSteps replaces the spec's value, which a later submission of the job may change. Nil leaves it unchanged.
	SaveSteps *int
	// SaveFrom requests a checkpoint after the given step or, if it is too late for that, after the next step to begin.
	SaveFrom uint64
	// SaveNow requests an immediate checkpoint of the last completed step, without waiting for the running one. Its
	// value is the earliest step whose checkpoint satisfies the request.
	SaveNow uint64
	// TestThrough tells the node to check its devices with the test batch, if it has worked on the given step or an
	// earlier one since its last test.
	TestThrough uint64
	// Saved is the step of the newest committed checkpoint. A checkpoint of a step with an evaluation counts only
	// once the result of that evaluation is recorded.
	Saved uint64
	// Best is the best of the evaluations that the coordinators have recorded.
	Best checkpoint.BestSoFar
	// Final is the job's last step, which early stopping lowers. Zero leaves it unchanged.
	Final uint64
	// Released means that the node has left the job, and may exit.
	Released bool
	// Follow tells the node to keep up with the members' steps, so that it can join.
	Follow bool
	// StepTime is the duration of a recent step on any node, or 0 if it is unknown.
	StepTime time.Duration
	// ContinueAfter is for drills, the scripted tests in which rank 0 waits after a step for a new node to join. The
	// leader ends the wait by setting it to that step, once the new node is in the newest roster or has become a spare.
	ContinueAfter uint64
}

// SetOrders passes the leader's orders to the trainer. Only rank 0 acts on SaveFrom: it
// announces the checkpoint to all members.
func (t *Trainer) SetOrders(o Orders) {
	t.engine.Expect(o.StepTime)
	t.saving.setOrders(o) // This comes first, because the order to stop overrides the others.
	t.health.setOrders(o)
	t.membership.setOrders(o)
	t.drill.setOrders(o)
}

// LastSave returns the last step whose state was passed to the Saver, or 0.
func (t *Trainer) LastSave() uint64 { return t.saving.current().savedLocally }

// ExpectCommit says whether the checkpoints through a step are likely to be committed. The trainer assumes so until it is told
// otherwise, and waits for each one of save_steps before it saves the next.
func (t *Trainer) ExpectCommit(step uint64, isExpected bool) {
	t.saving.mark(func(m *saveMarks) {
		m.stalled = step
		if isExpected {
			m.stalled = 0
		}
	})
}

// Offer passes a roster from the ledger to the trainer, which ignores old and repeated
// ones. A forced roster cancels the current all-reduce.
func (t *Trainer) Offer(r roster.Roster) {
	isNew := t.membership.roster().Number.Less(r.Number)
	if isNew && r.Has(t.cfg.Self) {
		// The roster may arrive before Orders.Saved, so take the step of the newest checkpoint from it.
		t.saving.learn(0, r.Saved)
	}

	t.membership.offer(r)
}

// Status is what a node reports in its heartbeats.
type Status struct {
	Roster job.RosterNumber
	Step   uint64
	Digest [32]byte

	// Failed means that an all-reduce has failed on this node while it was on Roster. If the node is not a member of
	// Roster, the failure happened on the preceding roster.
	Failed bool
	// Stalled means that the all-reduce failed because the suspects made no progress.
	Stalled bool
	// Suspects are the members that may have caused the failure.
	Suspects []job.NodeID

	// Finished means that the job's last step is done, evaluated and passed to the Saver.
	Finished bool
	// AwaitsSave means that the job cannot continue until the checkpoint of Step is stored.
	AwaitsSave bool
	// Untested is the first step that the node has worked on since its devices last passed their test, or 0.
	Untested uint64
	// Pace is the node's speed, or zero until it has been measured.
	Pace roster.Pace
	// Stopped means that the node has obeyed Orders.Stop, and passed the state of Step to the Saver.
	Stopped bool
	// Holding is the step after which rank 0 is waiting for a node that a drill adds, or 0.
	Holding uint64
	// Eval is the last finished evaluation.
	Eval checkpoint.Eval

	// Placement says where the optimizer state is, and why. It is "" if the node has no choice.
	Placement string
	// Activity describes what the node is doing besides training steps.
	Activity string
	// Following is set only while the node is not a member.
	Following Following
}

// Status returns the node's status.
func (t *Trainer) Status() Status {
	status := Status{Activity: t.activity.String(), Holding: t.drill.holding.Load(), Placement: t.placement.describe()}
	if pace := t.pace.Load(); pace != nil {
		status.Pace = *pace
	}

	// The node keeps training during these reads, so their order matters: first Roster, then Step, then Untested.
	// If Untested were read before Step, a step that ran in between would look to the leader as if it were tested.
	t.membership.describe(&status)
	t.saving.describe(&status)
	status.Untested = t.health.untested.Load()
	status.Following.NeedsPause = time.Duration(t.catchUp.fetcher.needsPause.Load())

	return status
}
