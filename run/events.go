package run

import (
	"carillon/job"
	"carillon/train"
)

// Event reports the progress of a plan, a run or an evaluation. It is a Note, Warning, Progress, Started, Status,
// Saved, RosterChanged or Stopping.
type Event interface{ isEvent() }

// Note is a human-readable message: a line, or a table.
type Note struct {
	Text     string
	IsDetail bool   // whether Text is only for logs and verbose output
	Summary  string // what normal output shows instead of Text if IsDetail is set; may be empty
}

// Warning says that the result may not be what the user wants. A run keeps its warnings in its Record.
type Warning struct{ Text string }

// Progress says how far a long activity is. Total is 0 if it is unknown.
type Progress struct {
	What        string
	Done, Total int
}

// Started says that a run's directory exists, and that training begins.
type Started struct {
	Job job.ID
	Dir string
}

// Status is the state of a run that trains on nodes. It is emitted several times a second, even without a change.
type Status struct {
	State              job.State
	Waiting            string         // what the job is waiting for
	Steps              uint64         // total number of steps of the job
	Step               *train.Metrics // the newest step; nil before the first
	ValidationLoss     *float64       // loss of the newest evaluation
	ValidationAccuracy *float64       // a single-label classifier's accuracy in the newest evaluation
	ValidationStep     uint64         // step of the newest evaluation
	Unit               string         // the unit of Step.Tokens: "tokens", or "examples" if each example has one label
	Members            []string       // the nodes that train
	Nodes              []string       // name and state of each node, or only the state if there is one node
	Activities         []string       // a progress text for each node that is evaluating, saving, or fetching the training state
}

// Saved says that a checkpoint is complete.
type Saved struct{ Step uint64 }

// RosterChanged says that a new roster of nodes trains from now on, and why.
type RosterChanged struct {
	Number job.RosterNumber
	Nodes  int
	Reason string
}

// Stopping says that the run abandons the current step, and saves a checkpoint of the last finished step.
type Stopping struct{ Reason string }

func (Note) isEvent()          {}
func (Warning) isEvent()       {}
func (Progress) isEvent()      {}
func (Started) isEvent()       {}
func (Status) isEvent()        {}
func (Saved) isEvent()         {}
func (RosterChanged) isEvent() {}
func (Stopping) isEvent()      {}
