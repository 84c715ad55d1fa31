package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/job"
	"carillon/objstore"
	"carillon/train"
)

// judge checks the cluster's invariants, and compares every job with its undisturbed run.
type judge struct {
	w     *world
	specs specCache // used only by monitorProgress

	mu sync.Mutex // guards the fields below

	// These fields hold what the script has allowed to go wrong.
	excuses         map[job.ID][]string // substrings of the reasons for which a job may end early
	damaged         map[job.ID]bool     // jobs whose stored objects the script has changed or removed
	wrongSteps      bool                // a machine may compute wrong results
	wrongCheckpoint bool                // an emergency checkpoint may contain wrong steps

	// These fields hold what the judge has observed.
	suspectFrom map[job.ID]uint64             // the first step that a node had not tested when it failed its test
	reported    map[uint64]train.Record       // the last record of each step
	complete    map[state]bool                // checkpoints that a ledger has recorded
	committed   map[state]checkpoint.Manifest // checkpoints that HEAD has pointed to
	hasOwned    map[owner]bool                // series of ledgers from which a job was taken
	commands    map[owner]int                 // commands of users that no claim has followed yet
	quarantined map[string]bool               // names of the quarantined machines
	shares      shares
	progressAt  map[job.ID]time.Time // when each job last made a step or changed its phase
	linkBrokeAt time.Time            // when the newest random fault of the network began
	ends        map[string]int       // number of ended jobs, by excuse or "complete"
}

// state identifies the training state of a job at one step.
type state struct {
	job      job.ID
	identity string
	step     uint64
}

// cancelled is the reason with which the script cancels a job.
const cancelled = "cancelled by a user"

// sharedName lists the errors with which a job may end if another job uses its name in the store.
var sharedName = []string{"another run has claimed", "holds another job"}

func newJudge(w *world) *judge {
	return &judge{
		w:           w,
		specs:       specCache{},
		excuses:     map[job.ID][]string{},
		damaged:     map[job.ID]bool{},
		suspectFrom: map[job.ID]uint64{},
		reported:    map[uint64]train.Record{},
		complete:    map[state]bool{},
		committed:   map[state]checkpoint.Manifest{},
		hasOwned:    map[owner]bool{},
		commands:    map[owner]int{},
		quarantined: map[string]bool{},
		shares:      shares{devices: map[string]int{}},
		progressAt:  map[job.ID]time.Time{},
		ends:        map[string]int{},
	}
}

func (j *judge) locked(change func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	change()
}

// excuse allows a job to end early for the given reasons. An empty name stands for all jobs.
func (j *judge) excuse(name job.ID, reasons ...string) {
	j.locked(func() { j.excuses[name] = append(j.excuses[name], reasons...) })
}

// forgetExcuses requires all jobs to complete from now on.
func (j *judge) forgetExcuses() { j.locked(func() { clear(j.excuses) }) }

func (j *judge) sawDamage(name job.ID) { j.locked(func() { j.damaged[name] = true }) }

func (j *judge) expectWrongSteps()      { j.locked(func() { j.wrongSteps = true }) }
func (j *judge) expectWrongCheckpoint() { j.locked(func() { j.wrongCheckpoint = true }) }

// records returns the last report of each step.
func (j *judge) records() (all map[uint64]train.Record) {
	j.locked(func() { all = maps.Clone(j.reported) })
	return all
}

// sawHeartbeat compares the steps that a node reports with those of the undisturbed run.
func (j *judge) sawHeartbeat(before, hb *wire.NodeHeartbeat) {
	if hb.ErrorCode == errcode.WrongResults && hb.Untested > 0 {
		j.locked(func() { j.suspectFrom[hb.Job] = hb.Untested })
	}
	if hb.Step == before.Step && len(hb.Records) == 0 {
		return
	}

	j.mu.Lock()
	defer j.mu.Unlock()

	if hb.Step > before.Step && before.Ready {
		j.progressAt[hb.Job] = time.Now()
	}

	for _, got := range hb.Records {
		j.reported[got.Step] = got

		r := recipeOf[hb.Identity]
		mustMatch := r != nil && hb.Fingerprint == usualBackend && !j.wrongSteps
		if mustMatch && !isSameStep(got, r.records[got.Step]) {
			j.w.errorf("%s of job %s made step %d to digest %.8s, expected %.8s, with the same losses",
				hb.ID, hb.Job, got.Step, got.Digest, r.records[got.Step].Digest)
		}
	}
}

// isSameStep compares two reports of a step, and their evaluations if both have one.
func isSameStep(a, b train.Record) bool {
	if a.Digest != b.Digest || a.Counters != b.Counters {
		return false
	}
	return a.Eval == nil || b.Eval == nil || reflect.DeepEqual(a.Eval, b.Eval)
}

// sawEntry checks an entry that a ledger has applied. before and after are the entry's job, and may be nil.
func (j *judge) sawEntry(e ledger.Entry, before, after *ledger.Job) {
	j.mu.Lock()
	defer j.mu.Unlock()

	j.checkHealth(e, before)

	changesPhase := e.Submit != nil || e.Suspend != nil || e.End != nil || e.Claim != nil
	if changesPhase {
		j.progressAt[e.Job] = time.Now()
	}

	hadEnded := before != nil && before.End != nil
	hasEnded := after != nil && after.End != nil
	switch {
	case e.Checkpoint != nil:
		j.complete[state{job: e.Job, identity: after.Info.Identity, step: e.Checkpoint.Step}] = true
	case hasEnded && !hadEnded:
		j.checkEnd(after)
	}
}

// checkHealth fails the test if a machine that has computed wrongly joins any job before an administrator has cleared it.
// j.mu is held.
func (j *judge) checkHealth(e ledger.Entry, before *ledger.Job) {
	switch {
	case e.Strike != nil && e.Strike.Code == errcode.WrongResults:
		_, isBadJob := j.w.badJobs.Load(e.Job)
		isLaptop := strings.HasPrefix(e.Strike.Machine, "n") // trainLocally names its node n1.
		if !isBadJob && !isLaptop {
			j.quarantined[e.Strike.Machine] = true
		}

	case e.Clear != nil:
		delete(j.quarantined, e.Clear.Machine)

	case e.Roster != nil:
		for _, m := range e.Roster.Members {
			if j.quarantined[m.Name] && !before.Roster.Has(m.ID) {
				j.w.errorf("%s joins job %s, although it is quarantined", m.Name, e.Job)
			}
		}
	}
}

func (j *judge) forgetQuarantines() { j.locked(func() { clear(j.quarantined) }) }

// checkEnd checks that a job has ended with the result of the undisturbed run, or for a reason
// that the script has given. j.mu is held.
func (j *judge) checkEnd(ended *ledger.Job) {
	end := ended.End
	if why := cmp.Or(end.Error, end.Stopped); why != "" {
		j.checkEarlyEnd(ended, why)
		return
	}

	j.ends["complete"]++

	r := recipeOf[ended.Info.Identity]
	if r == nil || ended.Fingerprint.Hash != usualBackend || ended.Mixed {
		return
	}

	got, ok := j.committed[state{job: ended.ID, identity: ended.Info.Identity, step: end.Step}]
	if !ok || got.EvalDue {
		// A user has moved HEAD to the final checkpoint just before the leader could.
		got = j.w.bucket.latest(ended.ID)
	}
	if want := resultOf(r.last); !reflect.DeepEqual(resultOf(got), want) {
		j.w.errorf("job %s has ended at step %d with %+v, expected %+v", ended.ID, end.Step, resultOf(got), want)
	}
}

// checkEarlyEnd checks that the script has excused the reason why a job has ended early. j.mu is held.
func (j *judge) checkEarlyEnd(ended *ledger.Job, why string) {
	excuses := slices.Concat(j.excuses[ended.ID], j.excuses[""])
	if isOnLaptop := ended.Info.Model == ""; isOnLaptop {
		excuses = append(excuses, objstore.ErrFull.Error(), errSlowDown.Error())
	}

	if j.damaged[ended.ID] {
		excuses = append(excuses, forkHasNoStart)
	}

	for _, excuse := range excuses {
		if strings.Contains(why, excuse) {
			j.ends[excuse]++
			return
		}
	}
	j.w.errorf("job %s has ended early without cause: %s", ended.ID, why)
}

// result holds the fields of a manifest that determine the exported model, and the last validation loss.
type result struct {
	Digest string
	Hashes checkpoint.Hashes
	Best   checkpoint.Eval
	Since  int
	IsKept bool // the best state has a checkpoint
	Eval   checkpoint.Eval
}

func resultOf(m checkpoint.Manifest) result {
	r := result{Digest: m.Digest, Hashes: m.Hashes}
	if m.Eval != nil {
		r.Eval = *m.Eval
	}
	if b := m.BestSoFar; b != nil {
		r.Best = b.Best
		r.Since = b.Since
		r.IsKept = b.Name != ""
	}
	return r
}

// sawHead checks a move of HEAD by the rules for checkpoints (cluster/PROTOCOL.md#rules-for-checkpoints).
func (j *judge) sawHead(key string, oldValue, value []byte) {
	var old, head checkpoint.Head
	_ = json.Unmarshal(oldValue, &old) // oldValue is empty for a job's first HEAD.
	_ = json.Unmarshal(value, &head)

	hasOlderWriter := cmp.Or(cmp.Compare(head.Incarnation, old.Incarnation), cmp.Compare(head.Term, old.Term)) < 0
	hasOlderState := cmp.Or(cmp.Compare(head.Generation, old.Generation), cmp.Compare(head.Step, old.Step)) < 0
	if hasOlderWriter || hasOlderState {
		j.w.errorf("HEAD went back from %v to %v", old, head)
	}

	name := job.ID(path.Dir(key))
	j.checkOwner(name, old, head)

	movedForward := head.Manifest != old.Manifest && head.Manifest != "" && head.Generation == old.Generation
	if movedForward {
		j.checkCommit(head.Manifest)
		j.checkGap(name, old, head)
	}
}

// checkCommit checks a manifest that HEAD has just moved forward to.
func (j *judge) checkCommit(key string) {
	j.mu.Lock()
	defer j.mu.Unlock()

	m, err := readCheckpoint(j.w.bucket.Mem, key)
	s := state{job: m.Job, identity: m.Identity, step: m.Step}
	j.committed[s] = m

	name, _, _ := strings.Cut(key, "/")
	r := recipeOf[m.Identity]
	mustMatch := r != nil && m.Fingerprint == usualBackend && !m.Mixed && !j.wrongCheckpoint
	switch {
	case err != nil && !j.damaged[job.ID(name)]:
		j.w.errorf("HEAD names %s, which is not whole: %v", key, err)
	case err == nil && !j.complete[s]:
		j.w.errorf("HEAD names %s, which no ledger has", key)
	case mustMatch && m.Digest != r.records[m.Step].Digest:
		j.w.errorf("HEAD names %s with digest %.8s, expected %.8s", key, m.Digest, r.records[m.Step].Digest)
	case mustMatch:
		j.checkBest(r, m)
	}
}

// readCheckpoint reads a manifest and all its chunks. If a chunk is bad, it returns the manifest with the error.
func readCheckpoint(store objstore.Store, key string) (m checkpoint.Manifest, err error) {
	ctx := context.Background()
	data, _, err := objstore.ReadAll(ctx, store, key)
	if err != nil {
		return m, err
	}
	if err := json.Unmarshal(data, &m); err != nil {
		return m, err
	}

	_, err = checkpoint.ReadVectors(ctx, store, m, make([]float32, modelSize), make([]float32, modelSize), make([]float32, modelSize))
	return m, err
}

// checkMetrics compares each coordinator's metrics of a job with the undisturbed run.
func (j *judge) checkMetrics(target *ledger.Job) {
	for _, c := range j.w.cluster.list() {
		lines, err := c.Metrics(api.MetricsRequest{Job: target.ID})
		if err != nil {
			j.w.errorf("metrics of job %s: %v", target.ID, err)
		}

		for line := range strings.Lines(string(lines)) {
			var m train.Metrics
			err := json.Unmarshal([]byte(line), &m)
			matches := err == nil && m.Digest == recipeOf[target.Info.Identity].records[m.Step].Digest
			if !matches {
				j.w.errorf("the metrics of job %s have a line of another job: %s", target.ID, line)
				break
			}
		}
	}
}
