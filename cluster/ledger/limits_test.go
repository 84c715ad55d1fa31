package ledger

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"carillon/job"
)

func TestAnAdministratorBindsTheUser(t *testing.T) {
	byAdmin := func(u Update) Entry { return Entry{Admin: true, Update: &u} }
	hold := byAdmin(Update{Held: new(true)})
	release := Entry{Update: &Update{Held: new(false)}}
	end := Entry{End: &End{}}
	resume := Entry{Submit: &Submit{}}
	revoke := Entry{Revoke: &Revoke{Name: "user/bob"}}
	priority := func(n int) Entry { return Entry{Update: &Update{Priority: &n}} }
	timeLimit := func(d time.Duration) Entry { return Entry{Update: &Update{TimeLimit: &d}} }
	anHour := byAdmin(Update{TimeLimit: new(time.Hour)})

	for _, tt := range []struct {
		name    string
		before  []Entry
		request Entry
		isVoid  bool
		want    job.Scheduling
	}{
		{"his own hold", []Entry{{Update: &Update{Held: new(true)}}}, release, false, job.Scheduling{}},
		{"the administrator's hold", []Entry{hold}, release, true, job.Scheduling{Held: true}},
		{"it outlasts a cancel", []Entry{hold, end}, resume, false, job.Scheduling{Held: true}},
		{"unless it is lifted", []Entry{hold, end, byAdmin(Update{Held: new(false)})}, resume, false, job.Scheduling{}},
		{"and a removal", []Entry{hold, end}, Entry{Forget: &Forget{}}, true, job.Scheduling{Held: true}},
		{"a revocation holds", []Entry{revoke}, release, true, job.Scheduling{Held: true}},
		{"and admits no job", []Entry{end, revoke}, resume, true, job.Scheduling{}},
		{"the priority limit", nil, priority(1), true, job.Scheduling{}},
		{"it binds a submission", []Entry{end}, Entry{Submit: &Submit{Scheduling: job.Scheduling{Priority: 1}}}, true, job.Scheduling{}},
		{"a higher limit", []Entry{{Limits: &LimitsUpdate{Priority: new(5)}}}, priority(5), false, job.Scheduling{Priority: 5}},
		{"a lowered limit", []Entry{{Limits: &LimitsUpdate{Priority: new(-1)}}}, release, true, job.Scheduling{}},
		{"a lowered job", []Entry{byAdmin(Update{Priority: new(-2)}), end, resume}, priority(0), true, job.Scheduling{Priority: -2}},
		{"a time limit stays", []Entry{anHour, end, resume}, timeLimit(0), true, job.Scheduling{TimeLimit: time.Hour}},
		{"but may be shortened", []Entry{anHour}, timeLimit(time.Minute), false, job.Scheduling{TimeLimit: time.Minute}},
	} {
		var s State
		mustApply(t, &s, "j@bob", append([]Entry{resume}, tt.before...)...)

		tt.request.Job = "j@bob"
		err := s.Apply(tt.request)
		if got := s.Jobs["j@bob"].Scheduling; errors.Is(err, ErrVoid) != tt.isVoid || got != tt.want {
			t.Errorf("%s: %+v and the error %v, want %+v", tt.name, got, err, tt.want)
		}
	}
}

func TestNobodyFillsTheQueue(t *testing.T) {
	var s State
	var admitted []int
	for _, owner := range []string{"ann", "bob", "cem", "dee"} {
		n := 0
		for s.Apply(Entry{Job: job.ID(fmt.Sprintf("%d@%s", n, owner)), Submit: &Submit{}}) == nil {
			n++
		}
		admitted = append(admitted, n)
	}

	if want := []int{200, 200, 5, 5}; !slices.Equal(admitted, want) {
		t.Errorf("the owners have %v jobs, want %v", admitted, want)
	}
}

func TestNobodyFlushesTheJobsOfOthers(t *testing.T) {
	var s State
	mustApply(t, &s, "j@ann", Entry{Submit: &Submit{}}, Entry{End: &End{}})
	for i := range MaxEndedJobs + 1 {
		mustApply(t, &s, job.ID(fmt.Sprintf("%d@bob", i)), Entry{Submit: &Submit{}}, Entry{End: &End{}})
	}

	if s.Jobs["j@ann"] == nil {
		t.Error("Ann's job is gone")
	}
}

func TestResumingDoesNotRenewAnAdministratorsTimeLimit(t *testing.T) {
	spent := &Job{ID: "j", End: &End{}, Ran: time.Hour, Imposed: Update{TimeLimit: new(time.Hour)}}
	s := State{Jobs: map[job.ID]*Job{"j": spent}}
	mustApply(t, &s, "j", Entry{Submit: &Submit{}})

	if ran := s.Jobs["j"].Ran; ran != time.Hour {
		t.Errorf("it has run for %v", ran)
	}
}

func TestNobodyInflatesTheLedger(t *testing.T) {
	var s State
	large := &Submit{Params: make([]byte, 1<<20)}
	for i := range 100 {
		_ = s.Apply(Entry{Job: job.ID(fmt.Sprintf("%d@bob", i)), Submit: large})
	}
	mustApply(t, &s, "j@ann", Entry{Submit: large})

	if len(s.Jobs) != 65 {
		t.Errorf("%d jobs are listed, want 64 and Ann's", len(s.Jobs))
	}
}
