package ledger

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/schedule"
	"carillon/job"
	"carillon/train/roster"
)

// ErrVoid means that an entry was rejected because it conflicts with the state. The entry has had no effect, and
// never will. Apply and Propose wrap this error.
var ErrVoid = errors.New("nothing was changed")

// State is all that the coordinators agreed on.
type State struct {
	Version int             `json:"version"`
	ID      string          `json:"id,omitempty"` // a random id, which is written to a job's HEAD to mark this ledger as its owner
	Jobs    map[job.ID]*Job `json:"jobs"`
	Order   []job.ID        `json:"order"` // the jobs in the order of their submission

	Usage map[string]Usage `json:"usage,omitempty"` // by owner
	Audit []Action         `json:"audit,omitempty"`

	Tokens  map[string]UsedToken `json:"tokens,omitempty"`  // the join tokens that machines have used
	Revoked []string             `json:"revoked,omitempty"` // revoked certificates (role/name) and join tokens (token/ID)

	// Certificates lists the role/name of each certificate with which a user has changed something.
	Certificates []string `json:"certificates,omitempty"`

	ChangedLimits *Limits `json:"limits,omitempty"` // the users' limits; nil until an administrator changes the defaults

	Machines map[job.NodeID]schedule.Offer `json:"machines,omitempty"` // what each machine offers; a lost one stays for some minutes
	Strikes  map[string][]Strike           `json:"strikes,omitempty"`  // by the machine's name, oldest first

	// RecordedStrikes holds the IDs of the latest strikes, also of those that were removed. Leaders derive strikes from the
	// last heartbeats of failed nodes, and would otherwise record again what an administrator has cleared.
	RecordedStrikes []job.NodeID `json:"recorded_strikes,omitempty"`

	// Clock is the ledger's own time, at its last entry. Each leader continues it with its monotonic clock, so durations do not
	// depend on the coordinators' wall clocks. It stands still while there is no leader.
	Clock time.Time `json:"clock,omitzero"`
	// Superseded is set if this ledger was recovered from a lost one. It lists the object keys of the lost ledger's
	// backups, which this ledger's own backups make obsolete.
	Superseded []string `json:"superseded,omitempty"`
	// Revision increases with each entry that needs a prompt backup, such as a user's action or a strike. The other
	// entries can be reconstructed from checkpoints and heartbeats.
	Revision uint64 `json:"revision,omitempty"`
}

// Job is what the coordinators agreed on about a job. A Job that is part of a State is
// never modified: Apply replaces it.
type Job struct {
	ID              job.ID         `json:"id"`
	Info            Submit         `json:"info"`
	FirstSubmission string         `json:"first_submission,omitempty"` // distinguishes the job from earlier jobs of the same name
	Submission      string         `json:"submission,omitempty"`       // a random id that changes each time the job is reopened
	Submitted       time.Time      `json:"submitted"`
	Incarnation     uint32         `json:"incarnation"` // fencing token in the job's HEAD; 0 until this submission has claimed HEAD
	Generation      uint64         `json:"generation"`
	Fingerprint     Fingerprint    `json:"fingerprint"`
	Mixed           bool           `json:"mixed,omitempty"` // whether a node with a different fingerprint has trained
	Roster          roster.Roster  `json:"roster"`
	Former          []job.NodeID   `json:"former,omitempty"` // the last maxFormer members of earlier rosters
	History         []RosterChange `json:"history"`          // the last rosters of this submission, oldest first

	// RecoveredFrom is the ID of the lost ledger that had claimed HEAD for this submission, or "".
	RecoveredFrom string `json:"recovered_from,omitempty"`

	// LastCheckpoint is the newest complete checkpoint, or nil. Its Chunks are empty if the ledger knows it only from
	// reading the job's HEAD in the store.
	LastCheckpoint *Checkpoint `json:"last_checkpoint"`
	WentBack       string      `json:"went_back,omitempty"` // a message about the steps lost by going back to an older checkpoint
	Removed        []string    `json:"removed"`             // the last maxRemoved checkpoints that were pruned

	Owner      string         `json:"owner,omitempty"` // the user who first submitted the job
	Scheduling job.Scheduling `json:"scheduling,omitzero"`
	Imposed    Update         `json:"imposed,omitzero"`  // the part of Scheduling that an administrator has set
	Devices    int            `json:"devices,omitempty"` // number of devices that the owner is charged for
	Resized    time.Time      `json:"resized,omitzero"`  // State.Clock when Devices last changed, or the job was submitted
	Ran        time.Duration  `json:"ran,omitempty"`     // how long the job had run by the time in Resized

	// BestSoFar holds the job's best evaluation. It is zero unless the job tracks its best checkpoint.
	BestSoFar checkpoint.BestSoFar `json:"best_so_far,omitzero"`

	Fired []job.Drill `json:"fired"` // the drills (scripted kills and joins) that have already been triggered
	Stop  *Stop       `json:"stop"`
	End   *End        `json:"end"`
}

// RosterChange summarizes a past roster.
type RosterChange struct {
	Number job.RosterNumber `json:"number"`
	Kind   roster.Kind      `json:"kind"`
	Nodes  int              `json:"nodes"`
	Step   uint64           `json:"step"`
	Reason string           `json:"reason"`
	Time   time.Time        `json:"time"`
}

// The maximal lengths of a job's lists.
const (
	maxHistory = 64
	maxFormer  = 1024
	maxRemoved = 64
)

// HasTrained reports whether a node is or was a member of one of the job's rosters. Only such a node's reports
// about the training are trusted (cluster/PROTOCOL.md#v11-only-members-speak-for-the-job).
func (j *Job) HasTrained(id job.NodeID) bool {
	return j.Roster.Has(id) || slices.Contains(j.Former, id)
}

// Apply is the state machine's transition function. It reads no clock and no random numbers, so the same entries
// in the same order give the same State on every coordinator. Maps, slices and jobs are copied on write, so a
// shallow copy of a State is a snapshot.
func (s *State) Apply(e Entry) error {
	next := *s
	next.Version = Version
	next.ID = cmp.Or(next.ID, e.Ledger)
	if e.Clock.After(next.Clock) {
		next.Clock = e.Clock
	}
	e.Clock = next.Clock

	needsBackup := e.Action != "" || e.Redeem != nil || e.Strike != nil || e.Claim != nil || e.End != nil
	if needsBackup {
		next.Revision++
	}

	if err := next.applyEntry(e); err != nil {
		return err
	}
	next.undoLaterRules(e, s)

	*s = next
	return nil
}

// copyOf returns a copy of a map. Unlike maps.Clone, it never returns nil, so keys can be added to the copy.
func copyOf[K comparable, V any](m map[K]V) map[K]V {
	out := make(map[K]V, len(m)+1)
	maps.Copy(out, m)
	return out
}

func (s *State) applyToJob(e Entry) error {
	old := s.Jobs[e.Job]
	next, err := s.jobAfter(e, old)
	if err != nil {
		return fmt.Errorf("job %q: %w", e.Job, err)
	}

	s.Jobs = copyOf(s.Jobs)
	s.Jobs[e.Job] = next
	s.account(next, s.Clock)
	s.audit(e)

	switch {
	case e.Submit != nil:
		s.enqueue(next, old)
	case e.Forget != nil:
		s.forget(e.Job)
	case next.End != nil:
		s.removeStrikes(func(strike Strike) bool { return slices.Contains(e.Withdrawn, strike.ID) })
		s.forgetOldest(e.Job)
	}
	return nil
}

// jobAfter returns a copy of the job old with e applied. old is nil if the job does not exist yet.
func (s *State) jobAfter(e Entry, old *Job) (*Job, error) {
	if err := checkCurrent(e, old); err != nil {
		return nil, err
	}

	var next Job
	if old == nil {
		next = Job{ID: e.Job, Submitted: e.Time}
		next.beginSubmission(e)
		next.FirstSubmission = next.Submission
	} else {
		next = *old
	}

	if e.Stop != nil && next.endsAtOnce(*e.Stop) {
		e.End = &End{Step: next.SavedStep(), Stopped: e.Stop.Reason}
		e.Stop = nil
	}
	if err := next.apply(e); err != nil {
		return nil, err
	}

	if e.Submit != nil {
		if err := s.checkSize(&next); err != nil {
			return nil, err
		}
	}

	entersQueue := e.Submit != nil && (old == nil || old.End != nil)
	switch {
	case entersQueue:
		return &next, s.checkAdmission(e, &next)
	case e.Update != nil && !e.Admin:
		return &next, s.checkUpdate(*e.Update, old)
	}
	return &next, nil
}

// checkCurrent returns an error if e is about a job that does not exist, or if the leader has proposed e for an earlier
// submission or generation of the job old. old is nil if the job does not exist yet.
func checkCurrent(e Entry, old *Job) error {
	isByLeader := e.Submission != ""

	switch {
	case e.Job == "" || (old == nil && e.Submit == nil):
		return fmt.Errorf("it was never submitted: %w", ErrVoid)
	case old == nil || !isByLeader:
		return nil
	case e.Submission != old.Submission:
		return fmt.Errorf("it was submitted again since: %w", ErrVoid)
	case (e.Eval != nil || e.End != nil) && e.Generation != old.Generation:
		return fmt.Errorf("it has gone back to an older checkpoint since: %w", ErrVoid)
	}
	return nil
}

// endsAtOnce reports whether stop can end the job immediately. That is so if the job is cancelled before it has
// claimed its HEAD in the store: it has not trained, and so has nothing to save.
func (j *Job) endsAtOnce(stop Stop) bool {
	return stop.Reason != AllLeave && j.Incarnation == 0
}

// apply applies e to j, which must be a private copy. Its slices are still shared with older copies of the job, so
// their existing elements must not be modified.
func (j *Job) apply(e Entry) error {
	// Checkpoints may be removed or restored after the job has ended.
	isAllowedAfterEnd := e.Remove != nil || (e.Claim != nil && e.Claim.Moved)

	switch {
	case e.Submit != nil:
		return j.submit(e)
	case e.Forget != nil:
		if j.End == nil {
			return fmt.Errorf("it has not ended: %w", ErrVoid)
		}
		if j.IsRestricted() && !e.Admin { // The owner could otherwise resume the job as a new one.
			return fmt.Errorf("an administrator has restricted it, so only an administrator may remove it: %w", ErrVoid)
		}
	case e.Update != nil && e.Admin && j.IsRestricted():
		// A restriction outlasts the job's end, so an administrator can also lift it after the end.
		j.impose(*e.Update)
	case j.End != nil && !isAllowedAfterEnd:
		return fmt.Errorf("it has ended: %w", ErrVoid)
	case e.Update != nil:
		if e.Admin && e.User != j.Owner {
			j.impose(*e.Update)
		} else {
			j.update(*e.Update)
		}
	case e.Upgrade != nil:
		return j.upgrade(*e.Upgrade)
	case e.Claim != nil:
		return j.claim(*e.Claim)
	case e.Fingerprint != nil:
		addsKind := j.Fingerprint.Kind == "" && e.Fingerprint.Kind != "" && j.Fingerprint.Hash == e.Fingerprint.Hash
		if j.Fingerprint.Hash != "" && !addsKind {
			return fmt.Errorf("its backend fingerprint is known, from %s: %w", j.Fingerprint.Node, ErrVoid)
		}
		j.Fingerprint = *e.Fingerprint
	case e.Mix != nil:
		j.Mixed = true
	case e.Roster != nil:
		return j.setRoster(*e.Roster, e.Time)
	case e.Eval != nil:
		return j.applyEval(*e.Eval)
	case e.Checkpoint != nil:
		return j.applyCheckpoint(*e.Checkpoint)
	case e.Remove != nil:
		return j.remove(e.Remove.Names)
	case e.Drill != nil:
		if slices.Contains(j.Fired, *e.Drill) {
			return fmt.Errorf("drill %v has fired: %w", *e.Drill, ErrVoid)
		}
		j.Fired = append(slices.Clip(j.Fired), *e.Drill)
	case j.IsCancelled() && (e.Stop != nil || e.Suspend != nil):
		// The leader proposed this entry before it knew that the job was cancelled. Applying it would undo the cancellation.
		return fmt.Errorf("it is being stopped: %w", ErrVoid)
	case e.Stop != nil:
		j.Stop = e.Stop
	case e.Suspend != nil:
		// Record the members as former members before emptying the roster. One of them may come back with steps that
		// were never saved, and only the reports of current and former members are trusted.
		j.Former = formerMembers(j, roster.Roster{})
		j.Stop = nil
		j.Roster = j.Roster.Emptied()
	case e.End != nil:
		j.End = e.End
	default:
		return fmt.Errorf("an empty entry: %w", ErrVoid)
	}
	return nil
}

// IsCancelled reports whether the job is being stopped permanently. A job that stops because all its nodes are
// leaving is not cancelled: it can continue on new nodes.
func (j *Job) IsCancelled() bool { return j.Stop != nil && j.Stop.Reason != AllLeave }

// beginSubmission initializes the per-submission fields of a job that e creates or reopens.
func (j *Job) beginSubmission(e Entry) {
	j.Submission = e.Submit.ID
	j.History = nil

	_, owner := j.ID.Split()
	j.Owner = cmp.Or(j.Owner, owner, e.User)
	j.Scheduling = e.Submit.Scheduling
	j.keepImposed()

	if !j.hasImposedTimeLimit() { // An imposed time limit covers all submissions together.
		j.Ran = 0
	}
	j.Resized = e.Clock
}

// DeviceSettings returns the settings that the job's GPUs or TPUs must use, or nil if a node may choose them.
func (j *Job) DeviceSettings() *job.DeviceSettings {
	return cmp.Or(j.Fingerprint.DeviceSettings, j.Info.DeviceSettings)
}

// submit merges a submission into the job. The recipe may change only in settings that do not affect the job's
// identity hash.
func (j *Job) submit(e Entry) error {
	old := j.Info
	s := *e.Submit
	changesSteps := old.Steps > 0 && s.Steps > 0 && old.Steps != s.Steps

	switch {
	case conflicts(old.Identity, s.Identity), conflicts(old.DataHash, s.DataHash), conflicts(old.BaseHash, s.BaseHash):
		return fmt.Errorf("a job with this name already exists with a different identity (recipe, base model or data); "+
			"choose another name, or remove that job: %w", ErrVoid)
	case s.NewSteps && (j.End == nil || j.SavedStep() > s.Steps):
		return fmt.Errorf("it is running, or has run more than %d steps: %w", s.Steps, ErrVoid)
	case changesSteps && !s.NewSteps:
		return fmt.Errorf("it has %d steps, not %d: %w", old.Steps, s.Steps, ErrVoid)
	}

	if s.Upgrades {
		j.forgetFingerprint()
	}
	if len(s.Spec) > 0 {
		j.Info.Spec = s.Spec
	}
	j.Info.Identity = cmp.Or(s.Identity, j.Info.Identity)
	j.Info.DataHash = cmp.Or(s.DataHash, j.Info.DataHash)
	j.Info.BaseHash = cmp.Or(s.BaseHash, j.Info.BaseHash)
	j.Info.Store = cmp.Or(s.Store, j.Info.Store)
	j.Info.Model = cmp.Or(s.Model, j.Info.Model)
	j.Info.DeviceSettings = cmp.Or(s.DeviceSettings, j.Info.DeviceSettings)

	if s.NewSteps || j.Info.Steps == 0 {
		j.Info.Steps = s.Steps
	}
	if len(s.Params) > 0 {
		j.Info.Params = s.Params
	}
	if len(s.Drills) > 0 {
		j.Info.Drills = s.Drills
	}

	if j.End != nil {
		j.reopen(e)
	}
	return nil
}

// reopen prepares a job that has ended for new nodes.
func (j *Job) reopen(e Entry) {
	j.beginSubmission(e)
	j.End = nil
	j.Stop = nil
	j.Fired = nil
	j.Roster = j.Roster.Emptied()

	if e.Submit.ID == "" {
		return
	}

	// Another ledger may have used the store in the meantime, so HEAD must be claimed again.
	j.Incarnation = 0
	j.RecoveredFrom = ""
	j.Removed = nil
	j.WentBack = ""

	// Without a checkpoint, training starts over, so the new nodes need not match the old nodes' fingerprint.
	if j.LastCheckpoint == nil {
		j.Fingerprint = Fingerprint{}
		j.Info.DeviceSettings = e.Submit.DeviceSettings
	}
}

// conflicts reports whether two values are both set, and differ.
func conflicts(a, b string) bool { return a != "" && b != "" && a != b }

// setRoster makes r the current roster. r.Base must be the number of the current roster, which proves that r was
// not derived from an outdated one. There is one exception: a planned roster that cannot begin, for example because
// its joining node has died, may be replaced by another roster with the same Base
// (cluster/PROTOCOL.md#v10-replace-a-plan-that-cannot-begin).
func (j *Job) setRoster(r roster.Roster, at time.Time) error {
	want := job.RosterNumber{Incarnation: j.Incarnation, Count: j.Roster.Number.Count + 1}
	replaces := r.Replaces && j.Roster.Kind == roster.Planned && r.Base == j.Roster.Base
	switch {
	case j.Incarnation == 0:
		return fmt.Errorf("roster %v: the store is not claimed yet: %w", r.Number, ErrVoid)
	case r.Number != want || (r.Base != j.Roster.Number && !replaces):
		return fmt.Errorf("roster %v on base %v, the next is %v on %v: %w", r.Number, r.Base, want, j.Roster.Number, ErrVoid)
	case len(r.Members) == 0:
		return fmt.Errorf("roster %v has no members: %w", r.Number, ErrVoid)
	}

	j.Former = formerMembers(j, r)
	j.Roster = r

	from := max(0, len(j.History)+1-maxHistory)
	j.History = append(slices.Clone(j.History[from:]), RosterChange{
		Number: r.Number,
		Kind:   r.Kind,
		Nodes:  len(r.Members),
		Step:   r.Step,
		Reason: r.Reason,
		Time:   at,
	})
	return nil
}

// formerMembers returns the nodes that were members of a roster before r, but are not in r.
func formerMembers(j *Job, r roster.Roster) []job.NodeID {
	former := slices.Clone(j.Former)
	for _, m := range j.Roster.Members {
		former = append(former, m.ID)
	}
	former = slices.DeleteFunc(former, r.Has)
	return former[max(0, len(former)-maxFormer):]
}

// Encode serializes the state for a snapshot.
func (s *State) Encode() ([]byte, error) { return json.Marshal(s) }

// DecodeState parses a snapshot. It refuses unknown versions and fields.
func DecodeState(data []byte) (State, error) {
	s, err := decodeAnyState(data)
	if err != nil {
		return State{}, fmt.Errorf("ledger snapshot: %w", err)
	}
	return s, nil
}
