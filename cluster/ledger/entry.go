package ledger

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"carillon/checkpoint"
	"carillon/internal/errcode"
	"carillon/job"
	"carillon/train/roster"
)

// Version is the version of entries and of the state's snapshots. Increment it with every change to either, or to Apply: all
// coordinators must derive the same state from the same log, so they refuse a later version. earlier.go converts the earlier ones.
const Version = 10

// Entry is one change that the coordinators agreed on. Exactly one of the pointers is
// set.
type Entry struct {
	Version int       `json:"version"`
	Time    time.Time `json:"time"`           // the proposer's wall clock, only for display
	Clock   time.Time `json:"clock,omitzero"` // the ledger's own monotonic time, with which durations are measured
	Job     job.ID    `json:"job"`

	// Submission is the value of Job.Submission when the leader proposed the entry. Apply rejects the entry if the
	// job has been resubmitted since. It is "" in entries that a user has requested.
	Submission string `json:"submission,omitempty"`
	// Generation is the value of Job.Generation when the leader proposed the entry. Apply rejects an Eval or an End
	// if the job has been rolled back since.
	Generation uint64 `json:"generation,omitempty"`

	// User is the user who requested this change. Action describes the change for the audit log, such as "cancel".
	User   string `json:"user,omitempty"`
	Action string `json:"action,omitempty"`
	// Certificate is the role/name of the certificate with which User has sent the request.
	Certificate string `json:"certificate,omitempty"`
	// Ledger proposes a random id for the ledger itself. Apply must be deterministic, so it cannot generate one. It takes
	// State.ID from the first entry that has this field.
	Ledger string `json:"ledger,omitempty"`
	// Admin says that User is an administrator, to whom no limit applies.
	Admin bool `json:"admin,omitempty"`

	Submit      *Submit          `json:"submit,omitempty"`
	Update      *Update          `json:"update,omitempty"`
	Upgrade     *Upgrade         `json:"upgrade,omitempty"`
	Claim       *Claim           `json:"claim,omitempty"`
	Fingerprint *Fingerprint     `json:"fingerprint,omitempty"`
	Mix         *Mix             `json:"mix,omitempty"`
	Strike      *Strike          `json:"strike,omitempty"`
	Roster      *roster.Roster   `json:"roster,omitempty"`
	Eval        *checkpoint.Eval `json:"eval,omitempty"`
	Checkpoint  *Checkpoint      `json:"checkpoint,omitempty"`
	Remove      *Remove          `json:"remove,omitempty"`
	Drill       *job.Drill       `json:"drill,omitempty"`
	Stop        *Stop            `json:"stop,omitempty"`
	Suspend     *Suspend         `json:"suspend,omitempty"`
	End         *End             `json:"end,omitempty"`
	Forget      *Forget          `json:"forget,omitempty"`

	// Withdrawn lists the IDs of strikes to delete. It is set only together with End, if failures that were counted
	// against machines have turned out to be the job's own fault.
	Withdrawn []job.NodeID `json:"withdrawn,omitempty"`

	// These entries are about the cluster, and need no Job.
	Note      *struct{}     `json:"note,omitempty"` // only advances the clock, and adds Action to the audit log
	Redeem    *Redeem       `json:"redeem,omitempty"`
	Revoke    *Revoke       `json:"revoke,omitempty"`
	Inventory *Inventory    `json:"inventory,omitempty"`
	Clear     *Clear        `json:"clear,omitempty"`
	Limits    *LimitsUpdate `json:"limits,omitempty"`
}

// Submit creates a job, or updates an existing job with the fields that are not empty. Identity, DataHash and
// BaseHash cannot change once they are set. Submitting a job that has ended reopens it.
type Submit struct {
	Spec     json.RawMessage `json:"spec,omitempty"`
	Identity string          `json:"identity,omitempty"`
	DataHash string          `json:"data_hash,omitempty"`
	BaseHash string          `json:"base_hash,omitempty"`
	Params   json.RawMessage `json:"params,omitempty"` // the trainable parameters, as manifests list them
	Steps    uint64          `json:"steps,omitempty"`
	Store    string          `json:"store,omitempty"`
	Model    string          `json:"model,omitempty"` // hash of the base model in the store
	Drills   []job.Drill     `json:"drills,omitempty"`
	ID       string          `json:"ledger,omitempty"`    // the random id of this submission, which becomes Job.Submission
	NewSteps bool            `json:"new_steps,omitempty"` // whether reopening an ended job also changes its length to Steps

	// Upgrades says that Spec hands the job to another version of Carillon, as an Upgrade does.
	Upgrades bool `json:"upgrades,omitempty"`

	// DeviceSettings are those of the run that the job resumes or reproduces.
	DeviceSettings *job.DeviceSettings `json:"device_settings,omitempty"`

	// Scheduling applies only to a new or reopened job.
	Scheduling job.Scheduling `json:"scheduling,omitzero"`
}

// Update changes a job's scheduling. Fields that are nil keep their values.
type Update struct {
	Priority  *int           `json:"priority,omitempty"`
	Held      *bool          `json:"held,omitempty"`
	TimeLimit *time.Duration `json:"time_limit,omitempty"`
}

// String lists the changes, such as "priority 5, hold".
func (u Update) String() string {
	var actions []string
	if u.Priority != nil {
		actions = append(actions, fmt.Sprint("priority ", *u.Priority))
	}
	if u.TimeLimit != nil {
		actions = append(actions, fmt.Sprint("time limit ", *u.TimeLimit))
	}
	if u.Held != nil {
		action := "release"
		if *u.Held {
			action = "hold"
		}
		actions = append(actions, action)
	}

	return strings.Join(actions, ", ")
}

// Claim records that this ledger owns a job's HEAD, the pointer to its newest checkpoint in the store. The job
// resumes from that checkpoint (cluster/PROTOCOL.md#the-ledger-follows-head).
type Claim struct {
	Incarnation uint32 `json:"incarnation"`
	Generation  uint64 `json:"generation"`
	Name        string `json:"name,omitempty"` // the checkpoint's name; "": nothing is saved
	Step        uint64 `json:"step,omitempty"`

	// These fields come from the checkpoint's manifest.
	BestSoFar   *checkpoint.BestSoFar `json:"best_so_far,omitempty"`
	EvalDue     bool                  `json:"evaluation_due,omitempty"`
	Fingerprint string                `json:"fingerprint,omitempty"`
	Mixed       bool                  `json:"mixed,omitempty"`

	DeviceSettings *job.DeviceSettings `json:"device_settings,omitempty"`

	// Moved is set if HEAD has changed since this ledger's first claim, for example by a rollback.
	Moved bool `json:"moved,omitempty"`
	// Reason explains why HEAD was rolled back. It is "" if the leader does not know.
	Reason string `json:"reason,omitempty"`
}

// Fingerprint is the backend fingerprint that all nodes of the job must have.
type Fingerprint struct {
	Hash string     `json:"hash"` // hex
	Node job.NodeID `json:"node"` // the first node that reported the fingerprint; empty if it comes from a checkpoint
	Host string     `json:"host"`
	Kind string     `json:"kind,omitempty"` // the kind of that node's devices

	// DeviceSettings are those of that node, and nil on a CPU.
	DeviceSettings *job.DeviceSettings `json:"device_settings,omitempty"`
}

// Mix records that a node with a different backend fingerprint is about to train. A recipe allows this with
// "mixed: true".
type Mix struct{}

// Checkpoint says that all chunks of a state are stored. It has all that the manifest
// needs, so that any later leader can write it.
type Checkpoint struct {
	Name       string             `json:"name"` // name in the store
	Generation uint64             `json:"generation"`
	Step       uint64             `json:"step"`
	Digest     string             `json:"digest"` // the state's digest, in hex
	Hashes     checkpoint.Hashes  `json:"hashes,omitzero"`
	Size       int64              `json:"size"`   // bytes of the state
	Chunks     []checkpoint.Chunk `json:"chunks"` // in order
	Eval       *checkpoint.Eval   `json:"eval,omitempty"`
	EvalDue    bool               `json:"evaluation_due,omitempty"` // the job was stopped before this step's evaluation had finished

	// Replaces is set if this checkpoint repairs the previous one, which holds the same state but has lost chunks.
	Replaces bool `json:"replaces,omitempty"`

	// The proposer need not set these fields: Apply fills them in with the job's current values.
	BestSoFar *checkpoint.BestSoFar `json:"best_so_far,omitempty"`
	Mixed     bool                  `json:"mixed,omitempty"`
}

// Remove lists checkpoints that will be deleted from the store. Apply rejects any later Checkpoint entry with one
// of these names.
type Remove struct {
	Names []string `json:"names"`
}

// Stop asks the nodes to drop what they are doing, and to save their last finished step.
type Stop struct {
	Reason string `json:"reason"`
}

// AllLeave is the Stop.Reason used when all nodes of a job leave. In a permanent cluster, such a job is suspended
// until it gets new nodes, instead of being ended.
const AllLeave = "every node is leaving"

// Suspend records that all of a job's nodes have left, and that its state is saved. It continues when new nodes come.
type Suspend struct{}

// End says that a job is over. At most one of Paused, Stopped and Error is set.
type End struct {
	Step      uint64       `json:"step,omitempty"`       // the last checkpoint's step
	Paused    bool         `json:"paused,omitempty"`     // the job has reached the recipe's PauseAfter before its last step
	Stopped   string       `json:"stopped,omitempty"`    // why the job was stopped before it was complete
	Error     string       `json:"error,omitempty"`      // why the job has failed
	ErrorCode errcode.Code `json:"error_code,omitempty"` // classifies Error, so that errors.Is works on other machines
}

// State returns the state in which the job has ended.
func (e End) State() job.State {
	switch {
	case e.Error != "":
		return job.Failed
	case e.Stopped != "":
		return job.Stopped
	case e.Paused:
		return job.Paused
	}
	return job.Finished
}

// Err returns why the job has failed, or nil.
func (e End) Err() error {
	if e.Error == "" {
		return nil
	}
	return errcode.New(e.ErrorCode, e.Error)
}

// Forget deletes an ended job from the ledger. A later submission with the same name creates a new job.
type Forget struct{}

// Encode returns the entry's bytes for the log.
func (e Entry) Encode() ([]byte, error) {
	e.Version = Version
	return json.Marshal(e)
}

// Decode parses an entry of the log. It refuses unknown versions and fields.
func Decode(data []byte) (e Entry, err error) {
	if err := decodeKnown(data, &e); err != nil {
		return Entry{}, fmt.Errorf("ledger entry: %w", err)
	}
	return e, nil
}

// ErrOtherVersion is in the chain of the errors about data that another version of this program wrote.
var ErrOtherVersion = errors.New("another version of carillon wrote this; install the version that the other coordinators run, " +
	"or upgrade them all as docs/cluster/setup.md#upgrading says")

// decodeKnown decodes JSON. It returns ErrOtherVersion if the version or a field is unknown.
func decodeKnown(data []byte, to any) error {
	var header struct{ Version int }
	if err := json.Unmarshal(data, &header); err != nil {
		return err
	}
	if header.Version < oldestVersion || header.Version > Version {
		return fmt.Errorf("it has version %d, and this program reads %d to %d: %w", header.Version, oldestVersion, Version, ErrOtherVersion)
	}

	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(to); err != nil {
		return fmt.Errorf("%w: %w", err, ErrOtherVersion)
	}
	return nil
}
