package api

import (
	"time"

	"carillon/job"
)

// Machine is a machine that offers its devices to the cluster.
type Machine struct {
	Name    string       `json:"name"`
	Host    string       `json:"host"`
	State   string       `json:"state"`
	Kind    string       `json:"kind"` // of its devices, for a recipe's device_kind; "": not open yet
	Devices []string     `json:"devices"`
	Silent  float64      `json:"silent_seconds"`
	Error   string       `json:"error,omitempty"`  // why it cannot run its job
	Health  string       `json:"health,omitempty"` // its quarantine, or its repeated failures in any jobs
	Nodes   []NodeStatus `json:"nodes"`            // its job's nodes on this machine

	Job     job.ID       `json:"job,omitempty"`
	History []Assignment `json:"history"` // its last jobs under this leader, oldest first

	Program string    `json:"program"`                      // the version of its program
	Expires time.Time `json:"certificate_expires,omitzero"` // zero: it has no certificate, or renews it by itself
}

// States of machines, besides those that they report themselves.
const (
	StateLeft        = "left"
	StateLost        = "lost"
	StateDraining    = "draining"
	StateQuarantined = "quarantined" // all its devices are; Health says why
	StateFailing     = "failing"     // Error says why
)

// MachinesRequest asks for the machines whose names come after one.
type MachinesRequest struct {
	After string `json:"after"`
}

// Assignment says that a machine works for a job from some time on.
type Assignment struct {
	Job   job.ID    `json:"job"` // "": it is idle
	Since time.Time `json:"since"`
}

// LostLog is the end of the nodes' log on a machine that was lost during a job.
type LostLog struct {
	Job     job.ID     `json:"job"`
	Machine job.NodeID `json:"machine"`
	Time    time.Time  `json:"time"` // of its last heartbeat
	Text    string     `json:"text"`
}
