package wire

import (
	"encoding/json"
	"strings"
	"time"

	"carillon/checkpoint"
	"carillon/internal/errcode"
	"carillon/job"
	"carillon/train"
	"carillon/train/roster"
)

// Version is the version of all messages between nodes and coordinators, and of frames.
// Processes with different versions refuse each other.
const Version = 9

// FullState is the Index of a StoredChunk that is not a chunk. It says that the sender
// has a copy of the full state, of Size bytes, and can store any chunk of it.
const FullState = -1

// StoredChunk is a chunk of a checkpoint that a node has stored.
type StoredChunk struct {
	checkpoint.Chunk        // its Index may be FullState
	Generation       uint64 `json:"generation"`
	Step             uint64 `json:"step"`
	Digest           string `json:"digest"` // the state's digest, in hex

	// Only with FullState:
	Hashes  checkpoint.Hashes `json:"hashes,omitzero"`
	Storing bool              `json:"storing,omitempty"`        // the sender is storing chunks of it now
	Eval    *checkpoint.Eval  `json:"eval,omitempty"`           // this state's evaluation
	EvalDue bool              `json:"evaluation_due,omitempty"` // the sender was stopped before this state's evaluation had finished
}

// NodeHeartbeat is a node's report to the coordinators. Each is complete but for acknowledged chunks, so a lost one
// does no harm, and a new leader needs only the next ones.
type NodeHeartbeat struct {
	Version    int              `json:"version"` // Version
	Job        job.ID           `json:"job"`
	Submission string           `json:"submission,omitempty"` // the job submission that the sender works on; "": not known yet
	ID         job.NodeID       `json:"id"`
	Name       string           `json:"name"`
	Addr       string           `json:"addr"` // from Links.Addr
	Host       string           `json:"host"`
	PID        int              `json:"pid"`
	Roster     job.RosterNumber `json:"roster"`            // the roster that the node is on
	Step       uint64           `json:"step"`              // the last finished step
	Digest     string           `json:"digest"`            // digest of the state after Step, in hex
	Failed     bool             `json:"failed,omitempty"`  // a sum of Roster failed
	Stalled    bool             `json:"stalled,omitempty"` // with Failed: the suspects made no progress
	Ready      bool             `json:"ready,omitempty"`   // the node can train
	Leaving    bool             `json:"leaving,omitempty"`
	// with Leaving: nobody asked the node to leave; it cannot continue
	GaveUp      bool             `json:"gave_up,omitempty"`
	Finished    bool             `json:"finished,omitempty"`    // the job's last step is done and evaluated
	AwaitsSave  bool             `json:"awaits_save,omitempty"` // the job cannot continue until the checkpoint of Step is stored
	Untested    uint64           `json:"untested,omitempty"`    // the first step that it has computed for since its test batch passed
	Pace        roster.Pace      `json:"pace,omitzero"`
	Stopped     bool             `json:"stopped,omitempty"`      // it has obeyed NodeReply.Stop: Step is its last one
	Holding     uint64           `json:"holding,omitempty"`      // drill: rank 0 waits after this step for a joiner
	JoinAfter   uint64           `json:"join_after,omitempty"`   // drill: this node joins after this step
	Suspects    []job.NodeID     `json:"suspects,omitempty"`     // with Failed: the nodes that it suspects
	Following   job.RosterNumber `json:"following,omitzero"`     // the roster that a joining node has (nearly) caught up with
	Unreachable []job.NodeID     `json:"unreachable,omitempty"`  // members that do not answer this node, if it follows a roster
	NeedsPause  time.Duration    `json:"needs_pause,omitempty"`  // see train.Following
	Fingerprint string           `json:"fingerprint,omitempty"`  // the compute backend's fingerprint, in hex
	XLAFlags    string           `json:"xla_flags,omitempty"`    // the user's, which are part of the fingerprint
	Identity    string           `json:"identity,omitempty"`     // the job's identity, in hex
	Records     []train.Record   `json:"records,omitempty"`      // the records after NodeReply.Recorded
	Eval        *checkpoint.Eval `json:"eval,omitempty"`         // the last finished one
	Chunks      []StoredChunk    `json:"chunks,omitempty"`       // the states that it has, and stored chunks until they are acknowledged
	Generation  uint64           `json:"generation,omitempty"`   // the job's generation when this node loaded its state
	DamagedStep uint64           `json:"damaged_step,omitempty"` // step of the newest checkpoint, if this node cannot read it
	// last step whose checkpoint was skipped, because earlier ones were still being stored
	SkippedCheckpoint uint64        `json:"skipped_checkpoint,omitempty"`
	StoreError        string        `json:"store_error,omitempty"`    // why it cannot store its checkpoint
	StoreFull         bool          `json:"store_full,omitempty"`     // with StoreError: the store is full
	LargeState        bool          `json:"large_state,omitempty"`    // its state is too large for a copy
	DeviceCount       uint8         `json:"device_count,omitempty"`   // the GPUs or TPU chips that work
	FailedDevices     uint8         `json:"failed_devices,omitempty"` // those that it continues without
	Working           []int         `json:"working,omitempty"`        // with FailedDevices: the numbers of the others
	BadDevices        []int         `json:"bad_devices,omitempty"`    // the devices that Error is about; nil: all
	Kind              string        `json:"kind,omitempty"`           // backend.Choice.DeviceKind; "": not known yet
	State             string        `json:"state,omitempty"`          // one word for display: installing, compiling, ready, …
	Activity          string        `json:"activity,omitempty"`       // for display: what it does besides steps, and its progress
	Error             string        `json:"error,omitempty"`          // the error that ended this node
	ErrorCode         errcode.Code  `json:"error_code,omitempty"`     // of Error
	RefusedCount      uint64        `json:"refused_count,omitempty"`  // connections and messages that this node has refused
	Startup           time.Duration `json:"startup,omitempty"`        // how long the node took to become ready
}

// A coordinator keeps the strings of a node's last heartbeat, and sends them to users.
const (
	maxErrorSize = 8 << 10
	maxTextSize  = 4 * maxErrorSize
)

// Shorten returns the beginning and the end of a text that has more than size bytes; size is at
// least 16.
func Shorten(text string, size int) string {
	if len(text) <= size {
		return text
	}
	half := size/2 - 8
	return strings.ToValidUTF8(text[:half]+" [...] "+text[len(text)-half:], "")
}

// textSize returns the size of the strings that a coordinator keeps, in bytes.
func (hb NodeHeartbeat) textSize() int {
	n := len(hb.ErrorCode) + 8*(len(hb.BadDevices)+len(hb.Working))
	texts := []string{
		string(hb.Job), string(hb.ID), hb.Submission, hb.Name, hb.Addr, hb.Host, hb.Digest, hb.Fingerprint, hb.Identity,
		hb.State, hb.Activity, hb.Error, hb.StoreError, hb.Kind, hb.XLAFlags,
	}
	for _, s := range texts {
		n += len(s)
	}
	return n
}

// NodeReply is a coordinator's reply to a heartbeat. If it is not the leader, it
// names the leader and the newest roster that it knows.
type NodeReply struct {
	Version    int            `json:"version"`
	Leader     bool           `json:"leader"`
	LeaderAddr string         `json:"leader_addr,omitempty"` // "" if it is not known
	Job        *JobInfo       `json:"job,omitempty"`
	Roster     *roster.Roster `json:"roster,omitempty"`    // set if it is newer than the heartbeat's
	Foreign    bool           `json:"foreign,omitempty"`   // the leader's ledger never issued the heartbeat's roster
	Recorded   uint64         `json:"recorded"`            // metrics.jsonl is complete through this step
	Released   bool           `json:"released,omitempty"`  // a leaving node may exit
	Over       bool           `json:"over,omitempty"`      // the job has ended or was suspended: the node must exit now
	Follow     bool           `json:"follow,omitempty"`    // keep up with the members' steps, to join them
	SavedStep  uint64         `json:"saved_step"`          // step of the newest checkpoint that lacks no evaluation
	LastStep   uint64         `json:"last_step,omitempty"` // the job is complete after this step; early stopping lowers it
	WantStep   uint64         `json:"want_step,omitempty"` // the step of WantChunks
	// chunks of a checkpoint that the node must store now, also if it has reported them
	WantChunks []int `json:"want_chunks,omitempty"`
	// the time of a recent step, from which a node takes the time limit for its first one
	StepSeconds float64 `json:"step_seconds,omitempty"`
	// acknowledges the heartbeat's chunks, unless it is 0. If it changes, the leader has forgotten the earlier ones
	ChunkEpoch uint64 `json:"chunk_list,omitempty"`
	// a checkpoint of this step waits for the node's test batch, if Untested is not later
	TestThrough uint64 `json:"test_through,omitempty"`
	Stop        bool   `json:"stop,omitempty"` // drop the step or evaluation, and save the last finished state
	// rank 0 must announce a checkpoint, unless it has one of this step or a later one
	SaveFrom    uint64       `json:"save_from,omitempty"`
	SaveNow     uint64       `json:"save_now,omitempty"`     // see train.Orders
	HoldAfter   uint64       `json:"hold_after,omitempty"`   // drill: while Hold is set, rank 0 starts no step after this one
	Hold        bool         `json:"hold,omitempty"`         // the joining node is not ready yet
	Refused     string       `json:"refused,omitempty"`      // why this node can never take part
	RefusedCode errcode.Code `json:"refused_code,omitempty"` // of Refused
	KeptOut     string       `json:"kept_out,omitempty"`     // which members this node cannot reach, or cannot be reached by
	Revoked     []string     `json:"revoked,omitempty"`      // revoked certificates, as role/name
}

// JobInfo submits a job, and tells the nodes about it. Fields are set as they become known:
// a node compiles the model from Spec while the data is still being tokenized. Nodes get DataHash
// only when the leader has checked the job's checkpoints.
type JobInfo struct {
	ID          job.ID          `json:"id"`
	Submission  string          `json:"submission,omitempty"` // the leader sets it: a job that is resumed has a new one, and new nodes
	Spec        json.RawMessage `json:"spec,omitempty"`       // job.Spec
	Identity    string          `json:"identity,omitempty"`
	DataHash    string          `json:"data_hash,omitempty"`
	Steps       uint64          `json:"steps,omitempty"` // the job's total steps
	Store       string          `json:"store,omitempty"` // address of the object store
	Model       string          `json:"model,omitempty"` // hash of the base model in the store; "": use the directory that Spec names
	BaseHash    string          `json:"base_hash,omitempty"`
	Generation  uint64          `json:"generation,omitempty"`
	Fingerprint string          `json:"fingerprint,omitempty"` // for a node: that of the job's backend, once it is known
	LeftOut     []int           `json:"left_out,omitempty"`    // for a node: its devices that must not be used

	// The coordinators need these; they do not tell the nodes.
	Params     json.RawMessage `json:"params,omitempty"` // []checkpoint.Param: the trainable parameters in flat order
	Drills     []job.Drill     `json:"drills,omitempty"`
	Scheduling job.Scheduling  `json:"scheduling,omitzero"`
}
