package api

import (
	"carillon/cluster/ledger"
	"carillon/job"
	"carillon/train"
	"carillon/train/roster"
)

// Status describes a job to its users.
type Status struct {
	Version      int                   `json:"version"`
	Job          job.ID                `json:"job"`
	Owner        string                `json:"owner,omitempty"`
	Identity     string                `json:"identity,omitempty"`  // the job's identity, in hex
	State        job.State             `json:"state,omitempty"`     // "": no job was submitted
	Step         uint64                `json:"step"`                // the highest step that a node has finished
	Steps        uint64                `json:"steps"`               // the job's number of steps
	Record       *train.Record         `json:"record,omitempty"`    // metrics of the newest step
	Evaluated    *train.Record         `json:"evaluated,omitempty"` // metrics of the newest step with an evaluation
	RecordedStep uint64                `json:"recorded_step"`       // the last step in metrics.jsonl
	Roster       roster.Roster         `json:"roster"`
	Waiting      string                `json:"waiting,omitempty"` // what the job is waiting for, if anything
	Ending       bool                  `json:"ending,omitempty"`  // whether the job will end without further steps
	Advice       string                `json:"advice,omitempty"`
	Slowest      string                `json:"slowest,omitempty"`    // the member whose lanes take longest; "" with only one member
	Rosters      []ledger.RosterChange `json:"rosters"`              // the last rosters, oldest first
	Nodes        []NodeStatus          `json:"nodes"`                // members of the roster first, by rank
	MoreNodes    int                   `json:"more_nodes,omitempty"` // how many nodes do not fit into the list
	Leader       Leader                `json:"leader"`
	SavedStep    uint64                `json:"saved_step"`            // step of the checkpoint that HEAD names
	CannotSave   bool                  `json:"cannot_save,omitempty"` // whether the store refuses or does not answer; Errors says how
	Generation   uint64                `json:"generation"`
	Mixed        bool                  `json:"mixed,omitempty"` // backends that round differently took part, so it is not reproducible
	Fired        []job.Drill           `json:"fired"`           // the fault drills (coordinator kills, node joins) carried out so far
	Errors       []string              `json:"errors"`
	RunTime      float64               `json:"run_seconds"`
	OutOfTime    bool                  `json:"out_of_time,omitempty"` // whether the job's time limit has passed

	// Upgrades are the steps after which another version of Carillon has continued the job, the earliest first.
	Upgrades []job.Upgrade `json:"upgrades,omitempty"`

	// MetricsError says why steps are missing from the metrics file. Errors contains the same text.
	MetricsError string      `json:"metrics_error,omitempty"`
	End          *ledger.End `json:"end,omitempty"`
}

// NodeStatus is a node in a Status.
type NodeStatus struct {
	ID       job.NodeID       `json:"id"`
	Name     string           `json:"name"`
	Host     string           `json:"host"`
	PID      int              `json:"pid"`
	State    string           `json:"state"`              // a single word; Activity has the details
	Activity string           `json:"activity,omitempty"` // such as "saving step 100: 40 %"
	Rank     int              `json:"rank"`               // -1: not in the roster
	Lanes    []int            `json:"lanes"`
	Roster   job.RosterNumber `json:"roster"` // the roster that the node is on
	Step     uint64           `json:"step"`
	Silent   float64          `json:"silent_seconds"`            // time since the node's last heartbeat
	Compute  float64          `json:"compute_seconds,omitempty"` // measured time for the node's lanes of one step
	Error    string           `json:"error,omitempty"`

	// KeptOut is set if a network problem keeps the node out of the roster. It says which members the node cannot
	// reach, or cannot be reached by.
	KeptOut string `json:"kept_out,omitempty"`

	Devices       int   `json:"devices,omitempty"` // GPUs or TPU chips that work
	FailedDevices int   `json:"failed_devices,omitempty"`
	Working       []int `json:"working_devices,omitempty"` // indices of the working devices, if some have failed

	XLAFlags string `json:"xla_flags,omitempty"` // the user's own XLA flags on this node, from CARILLON_XLA_FLAGS

	// FlashFailure is a warning if the job's flash attention has failed its test on the node's devices.
	FlashFailure string `json:"flash_failure,omitempty"`

	// Placement says where the node keeps the optimizer state, and why. It is "" for a job with few trainable parameters, or on a CPU.
	Placement string `json:"placement,omitempty"`
}

// Leader describes the coordinator that answered.
type Leader struct {
	ID    string  `json:"id"`
	PID   int     `json:"pid"`
	NATS  string  `json:"nats"`
	Term  uint64  `json:"term"`
	Since float64 `json:"since_seconds"`
}

// AddressAdvice ends each of Status.Errors that is about a node which others cannot reach.
const AddressAdvice = "open that port or advertise another address"
