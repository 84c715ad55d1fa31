package daemon

import (
	"time"
)

// Verb is the program's first argument in a daemon, and in the process that controls it.
const Verb = "launch-daemon"

// Instance identifies one set of coordinators, with its own ledger and certificate authority. If the coordinators lose their
// majority, launch replaces them with the next instance.
type Instance struct {
	Series string `json:"series"` // random, and the same in all instances of one launch
	Number int    `json:"number"` // counts from 1
}

// Config configures a daemon.
type Config struct {
	Machine      string        `json:"machine"`      // the host's name in the cluster
	Coordinators []string      `json:"coordinators"` // host:port of each
	MaxWait      time.Duration `json:"max_wait"`     // see leader.Config
	Spot         string        `json:"spot"`         // as in `carillon node --spot`
	Env          []string      `json:"env"`          // KEY=value, in addition to the host's own environment

	Coordinator *CoordinatorConfig `json:"coordinator,omitempty"` // nil: the host runs none
	Node        *NodeConfig        `json:"node,omitempty"`        // nil: the host does not train

	// Foreground makes the daemon a child of the process that has got the Request. It stops when that process's standard input ends.
	// Slurm needs this, because it kills the processes that a step leaves behind.
	Foreground bool `json:"attached,omitempty"`
}

// CoordinatorConfig configures a daemon's coordinator. The addresses are those of coordinator.ClusterConfig.
type CoordinatorConfig struct {
	Listen        string            `json:"listen"`
	Advertise     string            `json:"advertise"`
	AdvertiseRaft string            `json:"advertise_raft"`
	Store         string            `json:"store"`
	TLS           map[string][]byte `json:"tls"` // the files that pki.Authority.Issue writes, by name
}

// NodeConfig configures a daemon's agent, with the values of the flags of `carillon node`.
type NodeConfig struct {
	Listen        string `json:"listen"`
	Advertise     string `json:"advertise"`
	Token         string `json:"token"`
	Devices       string `json:"devices"`
	Offline       bool   `json:"offline,omitempty"`
	AllowPrograms bool   `json:"allow_programs,omitempty"`
}

// Action says what a Request wants.
type Action string

// These are the actions. Each can be repeated, and reports the Status. Each also removes what a daemon that has ended has left.
const (
	// Inspect does nothing else.
	Inspect Action = "inspect"
	// Start starts a daemon, unless one of the instance runs. It discards a daemon of an earlier instance, but keeps its cache.
	Start Action = "start"
	// Stop lets the nodes hand over or save their state, and then ends the daemon. If that takes long, Stop returns earlier. It
	// discards a daemon of an earlier instance, which can no longer save.
	Stop Action = "stop"
	// Discard ends the daemon at once.
	Discard Action = "discard"
)

// DirPrefix begins each Request.Dir.
const DirPrefix = "carillon-"

// Request is sent to a host as one line of JSON.
type Request struct {
	Action   Action   `json:"action"`
	Dir      string   `json:"dir"` // the name of the daemon's directory in the host's $TMPDIR
	Instance Instance `json:"instance"`

	// Credentials come from s3.Forward. A running daemon gets them with any action, because it may have to save before it can leave.
	Credentials []byte `json:"credentials,omitempty"`

	Config *Config `json:"config,omitempty"` // only for Start
}

// Status describes a host's daemon.
type Status struct {
	Running  bool      `json:"running"`
	Instance Instance  `json:"instance"`
	PID      int       `json:"pid"`
	Time     time.Time `json:"time"`              // the host's clock
	Leaving  bool      `json:"leaving,omitempty"` // the host has got a preemption notice or a signal

	HasJobEnded bool `json:"has_job_ended,omitempty"`

	// Silence is the time since the daemon has heard from a leader. If HasHeard is false, it never has, and that is its age.
	Silence  time.Duration `json:"silence"`
	HasHeard bool          `json:"has_heard,omitempty"`

	Failure string `json:"failure,omitempty"` // why the daemon or its agent has ended, unless it was asked to
	Log     string `json:"log,omitempty"`     // of a daemon that has ended; it is reported once
}

// ReplyPrefix begins the line with the Status, as JSON, that answers a Request. A host's login script may print other lines.
const ReplyPrefix = "carillon-status "
