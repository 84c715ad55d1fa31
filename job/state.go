package job

// State says how far a job is. The same words are in run.json, the ledger, carillon jobs status and carillon jobs list, and the
// server's records and pages. Not every place has every state: a run on one machine is never queued, for instance.
type State string

// The states of a job that has not ended, in their usual order.
const (
	Queued    State = "queued"    // other jobs run first, or no machine fits
	Held      State = "held"      // it gets no machines until it is released
	Preparing State = "preparing" // its data is being read and checked
	Waiting   State = "waiting"   // it is its turn, and it waits for nodes
	Running   State = "running"   // in run.json also if its process was killed, or a cluster continues without that
	Stopping  State = "stopping"  // its last finished step is being saved
)

// The states of a job that has ended.
const (
	Stopped   State = "stopped"   // on request; its last finished step is saved, and it can be resumed
	Paused    State = "paused"    // after the step of PauseAfter, which is its result until it is resumed
	Cancelled State = "cancelled" // on request, and it cannot be resumed
	Finished  State = "finished"  // after its last step, or by early stopping
	Failed    State = "failed"
)

// States lists all states, for tables that need a row for each.
var States = []State{Queued, Held, Preparing, Waiting, Running, Stopping, Stopped, Paused, Cancelled, Finished, Failed}

// HasEnded reports whether the job runs no more steps, unless somebody resumes it.
func (s State) HasEnded() bool {
	return s == Stopped || s == Paused || s == Cancelled || s == Finished || s == Failed
}

// IsInQueue reports whether the job is open, and has no machines.
func (s State) IsInQueue() bool { return s == Queued || s == Held }
