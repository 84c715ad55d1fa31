package wire

import (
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
const Version = 12

// FullState is a special value of StoredChunk.Index. Such an entry does not report a chunk. It tells the leader that
// the sender holds the whole training state, of Size bytes, and can upload any chunk of it on request.
const FullState = -1

// StoredChunk is a chunk of a checkpoint that a node has stored.
type StoredChunk struct {
	checkpoint.Chunk        // its Index may be FullState
	Generation       uint64 `json:"generation"`
	Step             uint64 `json:"step"`
	Digest           string `json:"digest"` // the state's digest, in hex

	// These fields are set only if Index is FullState.
	Hashes  checkpoint.Hashes `json:"hashes,omitzero"`
	Storing bool              `json:"storing,omitempty"`        // the sender is storing chunks of this state now
	Eval    *checkpoint.Eval  `json:"eval,omitempty"`           // this state's evaluation
	EvalDue bool              `json:"evaluation_due,omitempty"` // the sender was stopped before this state's evaluation had finished
}

// NodeHeartbeat is a node's report to the coordinators. Each heartbeat repeats the node's whole status, and omits only
// the uploaded chunks that the leader has acknowledged. So a lost heartbeat does no harm, and a new leader needs no
// earlier heartbeats.
type NodeHeartbeat struct {
	Version    int        `json:"version"` // the sender's protocol version
	Job        job.ID     `json:"job"`
	Submission string     `json:"submission,omitempty"` // the job submission that the sender works on; "": not known yet
	ID         job.NodeID `json:"id"`
	Name       string     `json:"name"`
	Addr       string     `json:"addr"` // the address at which other nodes reach this one
	Host       string     `json:"host"`
	PID        int        `json:"pid"`

	Roster  job.RosterNumber `json:"roster"`            // the roster that the node is on
	Step    uint64           `json:"step"`              // the last finished step
	Digest  string           `json:"digest"`            // digest of the state after Step, in hex
	Failed  bool             `json:"failed,omitempty"`  // an all-reduce on Roster has failed
	Stalled bool             `json:"stalled,omitempty"` // that all-reduce has failed because the Suspects made no progress
	Ready   bool             `json:"ready,omitempty"`   // the node can train
	Leaving bool             `json:"leaving,omitempty"`

	// GaveUp is set with Leaving if nobody asked the node to leave, but it cannot continue.
	GaveUp bool `json:"gave_up,omitempty"`

	Finished   bool        `json:"finished,omitempty"`    // the job's last step is done and evaluated
	AwaitsSave bool        `json:"awaits_save,omitempty"` // the job cannot continue until the checkpoint of Step is stored
	Untested   uint64      `json:"untested,omitempty"`    // the first step computed since the node last passed its test batch
	Pace       roster.Pace `json:"pace,omitzero"`
	Stopped    bool        `json:"stopped,omitempty"` // the node has obeyed NodeReply.Stop, and Step is its last step

	// These two fields are used in a drill, a fault-tolerance test in which the user has scripted when a node joins.
	Holding   uint64 `json:"holding,omitempty"`    // the step after which rank 0 is waiting for a joining node
	JoinAfter uint64 `json:"join_after,omitempty"` // the step after which this node joins

	Suspects        []job.NodeID     `json:"suspects,omitempty"`         // the nodes that the sender blames for Failed
	Following       job.RosterNumber `json:"following,omitzero"`         // the roster that a joining node has (nearly) caught up with
	Unreachable     []job.NodeID     `json:"unreachable,omitempty"`      // the members that a joining node cannot reach
	UnreachableFrom []job.NodeID     `json:"unreachable_from,omitempty"` // the members that cannot reach a joining node
	NeedsPause      time.Duration    `json:"needs_pause,omitempty"`      // how long the members must pause so that this node can catch up

	Fingerprint string `json:"fingerprint,omitempty"` // the compute backend's fingerprint, in hex
	XLAFlags    string `json:"xla_flags,omitempty"`   // the user's XLA flags, which are part of the fingerprint
	Identity    string `json:"identity,omitempty"`    // the job's identity, in hex

	// FlashFailure is a warning if the job's flash attention has failed its test on the node's devices.
	FlashFailure string `json:"flash_failure,omitempty"`

	// DeviceSettings are those with which the fingerprint was computed, and nil on a CPU.
	DeviceSettings *job.DeviceSettings `json:"device_settings,omitempty"`

	Records     []train.Record   `json:"records,omitempty"`      // the step metrics after step NodeReply.Recorded
	Eval        *checkpoint.Eval `json:"eval,omitempty"`         // the last finished evaluation
	Chunks      []StoredChunk    `json:"chunks,omitempty"`       // FullState entries, and uploaded chunks not yet acknowledged
	Generation  uint64           `json:"generation,omitempty"`   // the job's generation when this node loaded its state
	DamagedStep uint64           `json:"damaged_step,omitempty"` // step of the newest checkpoint, if this node cannot read it

	// SkippedCheckpoint is the last step whose checkpoint was skipped, because earlier ones were still being stored.
	SkippedCheckpoint uint64 `json:"skipped_checkpoint,omitempty"`
	StoreError        string `json:"store_error,omitempty"` // why the node cannot store its checkpoint
	StoreFull         bool   `json:"store_full,omitempty"`  // the reason for StoreError is that the store is full
	LargeState        bool   `json:"large_state,omitempty"` // the state is too large to copy in memory for an upload

	DeviceCount   uint8  `json:"device_count,omitempty"`   // number of GPUs or TPU chips that work
	FailedDevices uint8  `json:"failed_devices,omitempty"` // number of failed devices that the node continues without
	Working       []int  `json:"working,omitempty"`        // the devices that still work, if any have failed
	BadDevices    []int  `json:"bad_devices,omitempty"`    // the devices that Error is about; nil: all
	Kind          string `json:"kind,omitempty"`           // the model of the GPUs, TPU chips or CPU; "": not known yet

	Placement    string        `json:"placement,omitempty"`     // for display: where the optimizer state is, and why
	State        string        `json:"state,omitempty"`         // one word for display: installing, compiling, ready, …
	Activity     string        `json:"activity,omitempty"`      // for display: what the node does besides steps, and its progress
	Error        string        `json:"error,omitempty"`         // the error that ended this node
	ErrorCode    errcode.Code  `json:"error_code,omitempty"`    // the code of Error
	RefusedCount uint64        `json:"refused_count,omitempty"` // number of connections and messages that this node has refused
	Startup      time.Duration `json:"startup,omitempty"`       // how long the node took to become ready
}

// These sizes limit the strings of a heartbeat, in bytes. A coordinator keeps the strings of each node's last
// heartbeat, and sends them to users.
const (
	maxErrorSize = 8 << 10
	maxTextSize  = 4 * maxErrorSize
)

// Shorten cuts out the middle of a text that has more than size bytes. size must be at least 16.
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
		hb.State, hb.Activity, hb.Error, hb.StoreError, hb.Kind, hb.XLAFlags, hb.FlashFailure, hb.Placement,
	}
	for _, s := range texts {
		n += len(s)
	}
	return n
}

// NodeReply is a coordinator's reply to a heartbeat. A follower's reply has no instructions: it only
// lists the revoked certificates.
type NodeReply struct {
	Version   int            `json:"version"`
	Leader    bool           `json:"leader"`
	Job       *JobInfo       `json:"job,omitempty"`
	Roster    *roster.Roster `json:"roster,omitempty"`    // set if it is newer than the heartbeat's
	Foreign   bool           `json:"foreign,omitempty"`   // the leader's ledger never issued the heartbeat's roster
	Recorded  uint64         `json:"recorded"`            // metrics.jsonl is complete through this step
	Released  bool           `json:"released,omitempty"`  // a leaving node may exit
	Over      bool           `json:"over,omitempty"`      // the job has ended or was suspended: the node must exit now
	Follow    bool           `json:"follow,omitempty"`    // the node must keep up with the members' steps, to join them
	SavedStep uint64         `json:"saved_step"`          // step of the newest checkpoint whose evaluation, if due, is recorded
	LastStep  uint64         `json:"last_step,omitempty"` // the job is complete after this step; early stopping lowers it
	WantStep  uint64         `json:"want_step,omitempty"` // the step of the checkpoint that WantChunks refers to

	// Best is the best evaluation in the ledger. A node saves the state of an evaluation that is better.
	Best checkpoint.BestSoFar `json:"best_so_far,omitzero"`

	// Interval is the time until the next heartbeat, which grows with the cluster.
	Interval time.Duration `json:"interval,omitempty"`

	// WantChunks lists the chunks of a checkpoint that the node must store now, even if it has reported them.
	WantChunks []int `json:"want_chunks,omitempty"`

	// StepSeconds is the duration of a recent step. A node derives the time limit of its first step from it.
	StepSeconds float64 `json:"step_seconds,omitempty"`

	// A nonzero ChunkEpoch acknowledges the chunks listed in the heartbeat. A change of its value means that the leader
	// has forgotten the earlier chunks, so the node must report them again.
	ChunkEpoch uint64 `json:"chunk_list,omitempty"`

	// TestThrough is the step of a checkpoint that the leader will commit once all members have passed their test batch,
	// a self-test of their devices. The node must run the test if it has any untested step up to this one.
	TestThrough uint64 `json:"test_through,omitempty"`

	// Saving says that a checkpoint is on its way to being committed. If it is false, the node must not wait for those that it
	// had begun to save when it sent the heartbeat.
	Saving bool `json:"saving,omitempty"`

	// Stop tells the node to drop its step or evaluation, and to save the last finished state.
	Stop bool `json:"stop,omitempty"`

	// SaveSteps is that of the job's latest submission. All members must save the same steps, because each stores only a share.
	SaveSteps *int `json:"save_steps,omitempty"`

	// SaveFrom asks for a checkpoint of a step >= SaveFrom. Rank 0 schedules one, unless it already has.
	SaveFrom uint64 `json:"save_from,omitempty"`

	// SaveNow tells the node to save the state of a step >= SaveNow, without waiting for the step under way.
	SaveNow uint64 `json:"save_now,omitempty"`

	// Hold tells rank 0 to start no step after the step HoldAfter. It is set in a drill, while the members wait for the
	// node that is scripted to join there.
	HoldAfter uint64 `json:"hold_after,omitempty"`
	Hold      bool   `json:"hold,omitempty"`

	Refused     string       `json:"refused,omitempty"`      // why this node can never take part
	RefusedCode errcode.Code `json:"refused_code,omitempty"` // the code of Refused
	KeptOut     string       `json:"kept_out,omitempty"`     // why the node is kept out of the roster: which connections fail
	Revoked     []string     `json:"revoked,omitempty"`      // revoked certificates, as role/name
}
