package train

import (
	"cmp"
	"time"

	"carillon/checkpoint"
	"carillon/job"
)

// orderState is what the coordinators and rank 0 have ordered, and what this node has done
// about it. Trainer.mu guards it.
type orderState struct {
	last          Orders           // as they came
	stop, stopped bool             // this node has to stop, and has done so
	saveFrom      uint64           // rank 0 has to announce a checkpoint of this step or a later one
	testThrough   uint64           // a checkpoint of this step waits for the test batch
	final         uint64           // the job's last step
	saved         uint64           // step of the newest checkpoint
	released      bool             // this node has left
	follow        bool             // keep up with the members' steps, so that this node can join
	saveAfter     uint64           // rank 0 announced: save the state after this step
	savedLocally  uint64           // the last step whose state the Saver got
	evaluated     uint64           // the last step with a finished evaluation
	record        *Record          // the last step's record; nil once it is reported
	lastEval      checkpoint.Eval  // the last one that finished here
	holding       uint64           // drills: waiting after this step for a joiner; 0: not waiting
	lastAsked     job.RosterNumber // the last roster that this node asked the coordinators for
}

// Orders are what the coordinators want from a node. All but Follow, TestThrough and ContinueAfter stay in force:
// a later false does not take them back.
type Orders struct {
	Stop          bool          // drop the step or the evaluation, and save the last finished state
	SaveFrom      uint64        // save a checkpoint of this step, or of the next one that begins
	TestThrough   uint64        // run the test batch, if this node has computed for this step or an earlier one since the last time
	Saved         uint64        // step of the newest checkpoint that lacks no evaluation
	Final         uint64        // the job's last step, which early stopping lowers; 0: unchanged
	Released      bool          // this node has left: it may exit
	Follow        bool          // keep up with the members' steps, so that this node can join; false takes it back
	StepTime      time.Duration // of a recent step, on any node; 0: not known
	ContinueAfter uint64        // drills: the joiner of this step is in the newest roster, or a spare
}

// SetOrders passes the leader's orders to the trainer. Only rank 0 acts on SaveFrom: it
// announces the checkpoint to all members.
func (t *Trainer) SetOrders(o Orders) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if o == t.orders.last { // as after most heartbeats
		return
	}
	t.orders.last = o
	t.computer.watchdog.Expect(o.StepTime)
	t.orders.stop = t.orders.stop || o.Stop
	t.orders.saveFrom = max(t.orders.saveFrom, o.SaveFrom)
	t.orders.testThrough = o.TestThrough
	t.orders.final = min(t.orders.final, cmp.Or(o.Final, t.orders.final))
	t.orders.released = t.orders.released || o.Released
	t.orders.follow = o.Follow
	t.orders.saved = max(t.orders.saved, o.Saved)
	t.wake()
}
