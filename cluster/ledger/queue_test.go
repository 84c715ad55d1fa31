package ledger

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/train/roster"
)

func mustApply(t *testing.T, s *State, id job.ID, entries ...Entry) {
	t.Helper()
	for _, e := range entries {
		e.Job = id
		if err := s.Apply(e); err != nil {
			t.Fatal(err)
		}
	}
}

// The ledger of a cluster that has run 100,000 jobs is as large as after 500. A run of 2,000 shows
// that it has stopped growing.
func TestEndedJobsLeaveTheLedger(t *testing.T) {
	var s State
	var sizes []int
	for i := range 4 * MaxEndedJobs {
		mustApply(t, &s, job.ID(fmt.Sprintf("job-%06d", i)), Entry{Submit: &Submit{ID: "l"}}, Entry{End: &End{}})
		if (i+1)%MaxEndedJobs == 0 {
			snapshot, _ := s.Encode()
			sizes = append(sizes, len(snapshot))
		}
	}

	if sizes[3] != sizes[1] || len(s.Order) != MaxEndedJobs || s.Oldest().ID != "job-001999" {
		t.Errorf("its snapshots have %d bytes; it lists %d jobs, up to %s", sizes, len(s.Order), s.Oldest().ID)
	}
}

func TestTheQueueHasABound(t *testing.T) {
	var s State
	for i := range MaxOpenJobs {
		mustApply(t, &s, job.ID(fmt.Sprint(i)), Entry{Admin: true, Submit: &Submit{}})
	}
	if err := s.Apply(Entry{Job: "more", Admin: true, Submit: &Submit{}}); !errors.Is(err, ErrVoid) {
		t.Errorf("one more job: %v", err)
	}
	mustApply(t, &s, "7", Entry{Submit: &Submit{Steps: 5}}) // A listed job can still be submitted again.
}

// The leader decides on a state that may be old when raft applies the entry.
func TestLateDecisionsAreVoid(t *testing.T) {
	cancel := Entry{Stop: &Stop{Reason: "cancelled"}}
	allLeave := Entry{Stop: &Stop{Reason: AllLeave}}
	restore := Entry{Claim: &Claim{Incarnation: 2, Generation: 1, Moved: true}}

	for name, tt := range map[string]struct {
		before []Entry
		late   Entry
	}{
		"all nodes leave after a cancel": {[]Entry{cancel}, allLeave},
		"a suspension after a cancel":    {[]Entry{allLeave, cancel}, Entry{Suspend: &Suspend{}}},
		"an evaluation after a restore":  {[]Entry{restore}, Entry{Submission: "first", Eval: &checkpoint.Eval{Step: 9}}},
		"an end after a restore":         {[]Entry{restore}, Entry{Submission: "first", End: &End{}}},
		"the end of an old submission": {
			[]Entry{{End: &End{}}, {Submit: &Submit{ID: "second"}}}, Entry{Submission: "first", End: &End{}},
		},
		"a checkpoint of an old job": {
			[]Entry{{End: &End{}}, {Forget: &Forget{}}, {Submit: &Submit{ID: "second"}}},
			Entry{Submission: "first", Checkpoint: &Checkpoint{Step: 9}},
		},
	} {
		var s State
		mustApply(t, &s, "j", append([]Entry{{Submit: &Submit{ID: "first"}}, {Claim: &Claim{Incarnation: 1}}}, tt.before...)...)
		tt.late.Job = "j"
		if !errors.Is(s.Apply(tt.late), ErrVoid) {
			t.Errorf("%s is applied", name)
		}
	}
}

func TestEmptiedRosterHasNoJoiners(t *testing.T) {
	joined := Entry{
		Roster: &roster.Roster{
			Number: job.RosterNumber{Incarnation: 1, Count: 1}, Kind: roster.Planned, Joiners: 1, Members: make([]roster.Member, 2),
		},
	}
	for name, then := range map[string][]Entry{
		"all machines leave": {{Suspend: &Suspend{}}},
		"the job is resumed": {{End: &End{}}, {Submit: &Submit{}}},
	} {
		var s State
		mustApply(t, &s, "j", append([]Entry{{Submit: &Submit{}}, {Claim: &Claim{Incarnation: 1}}, joined}, then...)...)
		if r := s.Jobs["j"].Roster; len(r.Members) > 0 || r.Joiners > 0 {
			t.Errorf("%s: the roster is %+v", name, r)
		}
	}
}

func TestStateOfAJob(t *testing.T) {
	for want, j := range map[job.State]Job{
		job.Queued:   {ID: "b"},
		job.Held:     {ID: "b", Scheduling: job.Scheduling{Held: true}},
		job.Waiting:  {ID: "a"},
		job.Running:  {ID: "a", Roster: *aRoster(1, "n1")},
		job.Stopping: {ID: "a", Roster: *aRoster(1, "n1"), Stop: &Stop{}},
		job.Stopped:  {ID: "a", Stop: &Stop{}, End: &End{Stopped: "asked"}},
		job.Paused:   {ID: "a", End: &End{Paused: true}},
		job.Finished: {ID: "b", End: &End{}},
		job.Failed:   {ID: "a", Stop: &Stop{}, End: &End{Error: "no driver"}},
	} {
		if got := j.State(j.ID == "a"); got != want || got.HasEnded() != (j.End != nil) {
			t.Errorf("the job is %s (ended: %v), want %s", got, got.HasEnded(), want)
		}
	}
}

// A job that has been claimed may have steps to save, wherever it is in the queue.
func TestStopDoesNotEndAClaimedJob(t *testing.T) {
	var s State
	mustApply(t, &s, "a", Entry{Submit: &Submit{}})
	mustApply(t, &s, "b", Entry{Submit: &Submit{}}, Entry{Claim: &Claim{Incarnation: 1}}, Entry{Stop: &Stop{}})

	if end := s.Jobs["b"].End; end != nil {
		t.Errorf("the job has ended: %+v", end)
	}
}

func TestNobodyFlushesTheActionsOfOthers(t *testing.T) {
	s := State{Audit: append([]Action{{User: "ann"}}, slices.Repeat([]Action{{User: "bob"}}, maxActions-1)...)}
	mustApply(t, &s, "tune@cem", Entry{User: "bob", Action: "submit", Submit: &Submit{}})
	if owner := s.Jobs["tune@cem"].Owner; len(s.Audit) != maxActions || s.Audit[0].User != "ann" || owner != "cem" {
		t.Errorf("%d actions, the first of %s; the job belongs to %s", len(s.Audit), s.Audit[0].User, owner)
	}
}
