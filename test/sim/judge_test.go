package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/internal/cluster/wire"
	"carillon/internal/errcode"
	"carillon/job"
	"carillon/objstore"
	"carillon/train"
)

// judge compares all that happens with the undisturbed runs.
type judge struct {
	w     *world
	specs specCache // used only by watchProgress

	mu                          sync.Mutex // guards the fields below
	reported                    map[uint64]train.Record
	excuses                     map[job.ID][]string // parts of the reasons with which a job may end early
	damaged                     map[job.ID]bool     // a user has removed objects
	complete                    map[state]bool      // a ledger has this checkpoint
	committed                   map[state]checkpoint.Manifest
	wrongSteps, wrongCheckpoint bool            // a machine may compute wrongly, and an emergency checkpoint may have its steps
	quarantined                 map[string]bool // by machine
	shares                      shares
	progressAt                  map[job.ID]time.Time // of the last step, or the last change of a job's phase
	ends                        map[string]int
}

// state names a state of a job.
type state struct {
	job      job.ID
	identity string
	step     uint64
}

// The reasons with which a job may end early, if the script has given cause.
const cancelled = "cancelled by a user"

var sharedName = []string{"another run has claimed", "holds another job"}

func newJudge(w *world) *judge {
	return &judge{
		w: w, reported: map[uint64]train.Record{}, excuses: map[job.ID][]string{}, damaged: map[job.ID]bool{},
		complete: map[state]bool{}, committed: map[state]checkpoint.Manifest{}, ends: map[string]int{},
		quarantined: map[string]bool{},
		specs:       specCache{}, progressAt: map[job.ID]time.Time{}, shares: shares{devices: map[string]int{}},
	}
}

func (j *judge) locked(change func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	change()
}

// excuse lets a job end early for some reasons; the name "" stands for all jobs.
func (j *judge) excuse(name job.ID, reasons ...string) {
	j.locked(func() { j.excuses[name] = append(j.excuses[name], reasons...) })
}

// forgetExcuses demands that all jobs end well from now on.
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
		if r != nil && hb.Fingerprint == usualBackend && !j.wrongSteps && !isSameStep(got, r.records[got.Step]) {
			j.w.errorf("%s of job %s made step %d to digest %.8s, expected %.8s, with the same losses",
				hb.ID, hb.Job, got.Step, got.Digest, r.records[got.Step].Digest)
		}
	}
}

// isSameStep compares two reports of a step, and their evaluations if both have one.
func isSameStep(a, b train.Record) bool {
	return a.Digest == b.Digest && a.Counters == b.Counters &&
		(a.EvalCounters == nil || b.EvalCounters == nil || *a.EvalCounters == *b.EvalCounters)
}

// sawEntry looks at an entry that a ledger has applied. before may be nil.
func (j *judge) sawEntry(e ledger.Entry, before, after *ledger.Job) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.checkHealth(e, before)
	if e.Submit != nil || e.Suspend != nil || e.End != nil || e.Claim != nil {
		j.progressAt[e.Job] = time.Now()
	}
	switch {
	case e.Checkpoint != nil:
		j.complete[state{e.Job, after.Info.Identity, e.Checkpoint.Step}] = true
	case after != nil && after.End != nil && (before == nil || before.End == nil):
		j.checkEnd(after)
	}
}

// checkHealth fails the test if a machine that has computed wrongly joins any job before an administrator has cleared it.
// j.mu is held.
func (j *judge) checkHealth(e ledger.Entry, before *ledger.Job) {
	switch {
	case e.Strike != nil && e.Strike.Code == errcode.WrongResults:
		if _, isBadJob := j.w.badJobs.Load(e.Job); !isBadJob && !strings.HasPrefix(e.Strike.Machine, "n") { // n1 is a laptop's node.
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
	r := recipeOf[ended.Info.Identity]
	if why := cmp.Or(end.Error, end.Stopped); why != "" {
		excuses := slices.Concat(j.excuses[ended.ID], j.excuses[""])
		if isOnLaptop := ended.Info.Model == ""; isOnLaptop {
			excuses = append(excuses, objstore.ErrFull.Error(), errSlowDown.Error())
		}
		if i := slices.IndexFunc(excuses, func(e string) bool { return strings.Contains(why, e) }); i < 0 {
			j.w.errorf("job %s has ended early without cause: %s", ended.ID, why)
		} else {
			j.ends[excuses[i]]++
		}
		return
	}
	j.ends["complete"]++
	if r == nil || ended.Fingerprint.Hash != usualBackend || ended.Mixed {
		return
	}
	got, ok := j.committed[state{ended.ID, ended.Info.Identity, end.Step}]
	if !ok || got.EvalDue { // a user has moved HEAD to it, just before the leader did
		got = j.w.bucket.latest(ended.ID)
	}
	if want := resultOf(r.last); !reflect.DeepEqual(resultOf(got), want) {
		j.w.errorf("job %s has ended at step %d with %+v, expected %+v", ended.ID, end.Step, resultOf(got), want)
	}
}

// result is what the export of a job depends on, and its last validation loss.
type result struct {
	Digest string
	Hashes checkpoint.Hashes
	Best   checkpoint.Eval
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
		r.IsKept = b.Name != ""
	}
	return r
}

// sawHead checks a move of HEAD by the rules for checkpoints (cluster/PROTOCOL.md#rules-for-checkpoints).
func (j *judge) sawHead(oldValue, value []byte) {
	var old, head checkpoint.Head
	_ = json.Unmarshal(oldValue, &old) // there may be none
	_ = json.Unmarshal(value, &head)
	if cmp.Or(cmp.Compare(head.Incarnation, old.Incarnation), cmp.Compare(head.Term, old.Term)) < 0 ||
		cmp.Or(cmp.Compare(head.Generation, old.Generation), cmp.Compare(head.Step, old.Step)) < 0 {
		j.w.errorf("HEAD went back from %v to %v", old, head)
	}
	if head.Manifest != old.Manifest && head.Manifest != "" && head.Generation == old.Generation {
		j.checkCommit(head.Manifest)
	}
}

// checkCommit checks a manifest that HEAD has just moved forward to.
func (j *judge) checkCommit(key string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	var m checkpoint.Manifest
	name, _, _ := strings.Cut(key, "/")
	data, _, err := objstore.ReadAll(context.Background(), j.w.bucket.Mem, key)
	if err == nil {
		err = json.Unmarshal(data, &m)
	}
	if err == nil {
		_, err = checkpoint.ReadVectors(context.Background(), j.w.bucket.Mem, m, make([]float32, size), make([]float32, size),
			make([]float32, size))
	}
	s := state{m.Job, m.Identity, m.Step}
	r := recipeOf[m.Identity]
	j.committed[s] = m
	switch {
	case err != nil && !j.damaged[job.ID(name)]:
		j.w.errorf("HEAD names %s, which is not whole: %v", key, err)
	case err == nil && !j.complete[s]:
		j.w.errorf("HEAD names %s, which no ledger has", key)
	case r != nil && m.Fingerprint == usualBackend && !m.Mixed && !j.wrongCheckpoint && m.Digest != r.records[m.Step].Digest:
		j.w.errorf("HEAD names %s with digest %.8s, expected %.8s", key, m.Digest, r.records[m.Step].Digest)
	}
}

// checkMetrics compares the lines that the coordinators have of a job with the undisturbed run.
func (j *judge) checkMetrics(of *ledger.Job) {
	for _, c := range j.w.cluster.list() {
		lines, err := c.Metrics(api.MetricsRequest{Job: of.ID})
		if err != nil {
			j.w.errorf("metrics of job %s: %v", of.ID, err)
		}
		for line := range strings.Lines(string(lines)) {
			var m train.Metrics
			if err := json.Unmarshal([]byte(line), &m); err != nil || m.Digest != recipeOf[of.Info.Identity].records[m.Step].Digest {
				j.w.errorf("the metrics of job %s have a line of another job: %s", of.ID, line)
				break
			}
		}
	}
}
