package run

import (
	"carillon/job"
	"carillon/train"
)

// Event reports on a plan, a run or an evaluation: one of the types in this file.
type Event interface{ isEvent() }

// Note is a human-readable message: a line, or a table.
type Note struct {
	Text     string
	IsDetail bool   // only a log, or a user who asks for details, needs Text
	Summary  string // what other users see of a detail; "": nothing
}

// Warning says that the result may not be what the user wants. A run keeps its warnings in its Record.
type Warning struct{ Text string }

// Progress says how far a long activity is. Total is 0 if it is unknown.
type Progress struct {
	What        string
	Done, Total int
}

// Started says that a run has its directory, and begins.
type Started struct {
	Job job.ID
	Dir string
}

// Status is the state of a run on nodes. It comes several times a second, also if nothing has changed.
type Status struct {
	State          job.State
	Waiting        string         // what it waits for
	Steps          uint64         // of the entire job
	Step           *train.Metrics // the newest step; nil before the first
	ValidationLoss *float64       // of the newest evaluation
	ValidationStep uint64         // after which that was
	Unit           string         // what Step counts as tokens: "tokens", or "examples" if each has one label
	Members        []string       // the nodes that train
	Nodes          []string       // all nodes, each with its state; a single one without its name
	Activities     []string       // the nodes that evaluate, save, or fetch the state, each with its progress
}

// Saved says that a checkpoint is complete.
type Saved struct{ Step uint64 }

// RosterChanged says why other nodes train from now on.
type RosterChanged struct {
	Number job.RosterNumber
	Nodes  int
	Reason string
}

// Stopping says that the run drops its step, and saves the last finished one.
type Stopping struct{ Reason string }

func (Note) isEvent()          {}
func (Warning) isEvent()       {}
func (Progress) isEvent()      {}
func (Started) isEvent()       {}
func (Status) isEvent()        {}
func (Saved) isEvent()         {}
func (RosterChanged) isEvent() {}
func (Stopping) isEvent()      {}
