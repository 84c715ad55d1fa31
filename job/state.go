package job

// State is the stage of a job's life cycle. run.json, the ledger, the `carillon jobs` commands and the server all
// use these names. Not every state occurs everywhere: for example, a run on one machine is never queued.
type State string

// The states of a job that has not ended, in their usual order.
const (
	Queued    State = "queued"    // other jobs run first, or no machine fits
	Held      State = "held"      // the job gets no machines until it is released
	Preparing State = "preparing" // the data is being read and checked
	Waiting   State = "waiting"   // the job is scheduled, and waits for nodes
	Running   State = "running"   // the job trains; also left in run.json if the launching process dies or detaches
	Stopping  State = "stopping"  // the last finished step is being saved
)

// The states of a job that has ended.
const (
	Stopped   State = "stopped"   // the user stopped the job, which can be resumed from its last finished step
	Paused    State = "paused"    // the job reached PauseAfter; that step is its result until it is resumed
	Cancelled State = "cancelled" // the user cancelled the job, which cannot be resumed
	Finished  State = "finished"  // the job ran its last step, or ended by early stopping
	Failed    State = "failed"
)

// States lists all states, for tables that need a row for each.
var States = []State{Queued, Held, Preparing, Waiting, Running, Stopping, Stopped, Paused, Cancelled, Finished, Failed}

// HasEnded reports whether the job runs no more steps, unless somebody resumes it.
func (s State) HasEnded() bool {
	return s == Stopped || s == Paused || s == Cancelled || s == Finished || s == Failed
}

// IsInQueue reports whether the job is queued or held.
func (s State) IsInQueue() bool { return s == Queued || s == Held }
