package ledger

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/train/roster"
)

var noon = time.Date(2026, 11, 25, 12, 0, 0, 0, time.UTC)

func number(count uint32) job.RosterNumber { return job.RosterNumber{Incarnation: 1, Count: count} }

func aRoster(count uint32, names ...string) *roster.Roster {
	r := roster.Roster{Number: number(count), Kind: roster.Forced, Reason: "a test"}
	if count > 1 {
		r.Base = number(count - 1)
	}
	for _, n := range names {
		r.Members = append(r.Members, roster.Member{ID: job.NodeID(n + "-1"), Name: n})
	}
	return &r
}

// planned returns a planned roster. If its base is older than the preceding roster, it replaces that roster.
func planned(count, base uint32, names ...string) *roster.Roster {
	r := aRoster(count, names...)
	r.Kind = roster.Planned
	r.Base = number(base)
	r.Replaces = base+1 < count
	return r
}

func checkpointAt(generation, step uint64) *Checkpoint {
	return &Checkpoint{
		Name: fmt.Sprintf("%d-%d", generation, step), Generation: generation, Step: step, Digest: "d", Size: 3,
		Chunks: []checkpoint.Chunk{{SHA256: "c", Size: 3}},
	}
}

// initialEntries returns the entries that start a job.
func initialEntries() []Entry {
	return []Entry{
		{Submit: &Submit{Spec: json.RawMessage(`{"lanes":8}`)}},
		{Submit: &Submit{Identity: "i", DataHash: "d", BaseHash: "b", Steps: 20}},
		{Claim: &Claim{Incarnation: 1}},
		{Fingerprint: &Fingerprint{Hash: "p", Node: "a-1", Host: "here"}},
		{Roster: aRoster(1, "a", "b")},
		{Checkpoint: checkpointAt(0, 10)},
	}
}

func applyAll(t *testing.T, entries ...Entry) (s State) {
	t.Helper()
	for i, e := range entries {
		if err := s.Apply(complete(e)); err != nil {
			t.Fatalf("entry %d: %v", i, err)
		}
	}
	return s
}

func complete(e Entry) Entry {
	e.Version = Version
	e.Time = noon
	e.Job = "j"
	return e
}

func TestEntryThatFitsIsAppliedAndAnotherIsVoid(t *testing.T) {
	drill := &job.Drill{Kind: job.DrillKill, Target: job.DrillCoordinator, Step: 4}
	for _, tt := range []struct {
		name   string
		before []Entry // after initialEntries
		entry  Entry
		void   bool
	}{
		{"the same submission again", nil, Entry{Submit: &Submit{Spec: json.RawMessage(`{"lanes":8}`), Steps: 20}}, false},
		{
			"a submission with another spec of the same identity", nil,
			Entry{Submit: &Submit{Spec: json.RawMessage(`{"nodes":4}`), Identity: "i"}}, false,
		},
		{"a submission with another identity", nil, Entry{Submit: &Submit{Identity: "k"}}, true},
		{"a submission with other data", nil, Entry{Submit: &Submit{DataHash: "other"}}, true},
		{"a submission with other steps", nil, Entry{Submit: &Submit{Steps: 21}}, true},
		{"more steps after the end", []Entry{{End: &End{Step: 20}}}, Entry{Submit: &Submit{Steps: 30, NewSteps: true}}, false},
		{"fewer steps after the end", []Entry{{End: &End{Step: 12}}}, Entry{Submit: &Submit{Steps: 14, NewSteps: true}}, false},
		{"fewer steps than are saved", []Entry{{End: &End{Step: 12}}}, Entry{Submit: &Submit{Steps: 9, NewSteps: true}}, true},
		{"more steps before the end", nil, Entry{Submit: &Submit{Steps: 30, NewSteps: true}}, true},
		{"a second claim, because HEAD was moved", nil, Entry{Claim: &Claim{Incarnation: 2, Generation: 1, Moved: true}}, false},
		{"a second first claim", nil, Entry{Claim: &Claim{Incarnation: 2}}, true},
		{
			"a claim of an older incarnation", []Entry{{Claim: &Claim{Incarnation: 3, Moved: true}}},
			Entry{Claim: &Claim{Incarnation: 2, Moved: true}}, true,
		},
		{"a claim after the end", []Entry{{End: &End{Step: 12}}}, Entry{Claim: &Claim{Incarnation: 2, Moved: true}}, false},
		{"a second fingerprint", nil, Entry{Fingerprint: &Fingerprint{Hash: "q"}}, true},
		{"the next roster", nil, Entry{Roster: aRoster(2, "a")}, false},
		{"the same roster again", nil, Entry{Roster: aRoster(1, "a", "b")}, true},
		{"a roster that skips a number", nil, Entry{Roster: aRoster(3, "a")}, true},
		{"a roster decided on an older base", []Entry{{Roster: aRoster(2, "a")}}, Entry{Roster: aRoster(2, "b")}, true},
		{"a planned roster that replaces another one", []Entry{{Roster: planned(2, 1, "a")}}, Entry{Roster: planned(3, 1, "b")}, false},
		{"a planned roster that replaces a forced one", []Entry{{Roster: aRoster(2, "a")}}, Entry{Roster: planned(3, 1, "b")}, true},
		{"a planned roster decided before the last one", []Entry{{Roster: planned(2, 1, "a")}}, Entry{Roster: planned(2, 1, "b")}, true},
		{"a roster of nobody", nil, Entry{Roster: aRoster(2)}, true},
		{"a later checkpoint", nil, Entry{Checkpoint: checkpointAt(0, 12)}, false},
		{"an earlier checkpoint", nil, Entry{Checkpoint: checkpointAt(0, 8)}, true},
		{
			"the same state in other chunks", nil,
			Entry{
				Checkpoint: &Checkpoint{
					Name: "0-10", Step: 10, Digest: "d", Size: 3, Replaces: true, Chunks: []checkpoint.Chunk{{SHA256: "other", Size: 3}},
				},
			}, false,
		},
		{
			"another state of the same step", nil,
			Entry{Checkpoint: &Checkpoint{Name: "0-10", Step: 10, Digest: "e", Size: 3, Replaces: true}}, true,
		},
		{
			"an older checkpoint after a claim of an older one",
			[]Entry{{Claim: &Claim{Incarnation: 1, Name: "0-5", Step: 5, Moved: true}}}, Entry{Checkpoint: checkpointAt(0, 8)}, false,
		},
		{
			"a checkpoint that HEAD names already", []Entry{{Claim: &Claim{Incarnation: 1, Name: "0-5", Step: 5, Moved: true}}},
			Entry{Checkpoint: checkpointAt(0, 5)}, true,
		},
		{"the same checkpoint again", nil, Entry{Checkpoint: checkpointAt(0, 10)}, true},
		{"a checkpoint of another generation", nil, Entry{Checkpoint: checkpointAt(1, 12)}, true},
		{"an evaluation", nil, Entry{Eval: &checkpoint.Eval{Step: 12}}, false},
		{"the same evaluation again", []Entry{{Eval: &checkpoint.Eval{Step: 12}}}, Entry{Eval: &checkpoint.Eval{Step: 12}}, true},
		{
			"a removal of the best checkpoint",
			[]Entry{{Eval: &checkpoint.Eval{Step: 12}}, {Checkpoint: checkpointAt(0, 12)}, {Checkpoint: checkpointAt(0, 14)}},
			Entry{Remove: &Remove{[]string{"0-12"}}}, true,
		},
		{"a removal", nil, Entry{Remove: &Remove{[]string{"0-5"}}}, false},
		{"a removal of the newest checkpoint", nil, Entry{Remove: &Remove{[]string{"0-10"}}}, true},
		{"a drill", nil, Entry{Drill: drill}, false},
		{"a drill a second time", []Entry{{Drill: drill}}, Entry{Drill: drill}, true},
		{"a stop", nil, Entry{Stop: &Stop{"asked"}}, false},
		{"an end", nil, Entry{End: &End{Step: 20}}, false},
		{
			"a roster of a job that was reopened",
			[]Entry{{End: &End{Step: 12}}, {Submit: &Submit{Steps: 20, ID: "l"}}, {Claim: &Claim{Incarnation: 1}}},
			Entry{Roster: aRoster(2, "c")}, false,
		},
		{
			"a roster before the reopened job has claimed HEAD again",
			[]Entry{{End: &End{Step: 12}}, {Submit: &Submit{Steps: 20, ID: "l"}}}, Entry{Roster: aRoster(2, "c")}, true,
		},
		{"a roster after the end", []Entry{{End: &End{Step: 20}}}, Entry{Roster: aRoster(2, "a")}, true},
		{"a running job is forgotten", nil, Entry{Forget: &Forget{}}, true},
		{"a job that has ended is forgotten", []Entry{{End: &End{Step: 20}}}, Entry{Forget: &Forget{}}, false},
		{
			"a job of another identity after that", []Entry{{End: &End{Step: 20}}, {Forget: &Forget{}}},
			Entry{Submit: &Submit{Identity: "k"}}, false,
		},
		{"nothing", nil, Entry{}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := applyAll(t, append(initialEntries(), tt.before...)...)
			was, err := s.Encode()
			if err != nil {
				t.Fatal(err)
			}

			err = s.Apply(complete(tt.entry))
			is, _ := s.Encode()
			if errors.Is(err, ErrVoid) != tt.void || (err != nil && !tt.void) {
				t.Fatalf("err = %v, want void: %v", err, tt.void)
			}
			if tt.void && string(is) != string(was) {
				t.Errorf("a void entry changed\n%s\nto\n%s", was, is)
			}
		})
	}
}

func TestEntryOfAnotherJobIsVoid(t *testing.T) {
	for name, e := range map[string]Entry{
		"no job":  {Version: Version, Submit: &Submit{}},
		"unknown": {Version: Version, Job: "k", Stop: &Stop{}},
	} {
		s := applyAll(t, initialEntries()...)
		if err := s.Apply(e); !errors.Is(err, ErrVoid) {
			t.Errorf("%s: err = %v, want void", name, err)
		}
	}
}

// A reopened job starts with whatever nodes come, from its last checkpoint.
func TestSubmissionReopensAJobThatEnded(t *testing.T) {
	s := applyAll(t, append(initialEntries(), Entry{Stop: &Stop{"asked"}}, Entry{End: &End{Step: 12}}, Entry{Submit: &Submit{}})...)
	j := s.Jobs["j"]
	if j.End != nil || j.Stop != nil || len(j.Roster.Members) != 0 || j.Roster.Number != number(1) || j.LastCheckpoint == nil {
		t.Errorf("the job is %+v", j)
	}
}

// The job continues from what HEAD names, and tells how many steps are lost.
func TestClaimFollowsHead(t *testing.T) {
	best := checkpoint.BestSoFar{Step: 4}
	s := applyAll(t, append(initialEntries(), Entry{Eval: &checkpoint.Eval{Step: 10}},
		Entry{Claim: &Claim{Incarnation: 2, Generation: 1, Name: "0-4", Step: 4, BestSoFar: &best, Moved: true, Reason: "a bad disk"}})...)
	j := s.Jobs["j"]
	if j.Generation != 1 || j.LastCheckpoint.Name != "0-4" || j.LastCheckpoint.Step != 4 || !reflect.DeepEqual(j.BestSoFar, best) {
		t.Errorf("the job is %+v", j)
	}
	if !strings.Contains(j.WentBack, "a bad disk") || !strings.Contains(j.WentBack, "6 STEPS ARE LOST") {
		t.Errorf("it says %q", j.WentBack)
	}
}

// A job that has saved nothing may start on other machines than before.
func TestReopenedJobForgetsAFingerprintOnlyWithoutACheckpoint(t *testing.T) {
	again := []Entry{{End: &End{Error: "refused"}}, {Submit: &Submit{ID: "l"}}}
	saved := applyAll(t, append(initialEntries(), again...)...)
	all := initialEntries()
	unsaved := applyAll(t, append(all[:len(all)-1], again...)...)
	if saved.Jobs["j"].Fingerprint.Hash != "p" || unsaved.Jobs["j"].Fingerprint.Hash != "" {
		t.Errorf("with a checkpoint %+v, without one %+v", saved.Jobs["j"].Fingerprint, unsaved.Jobs["j"].Fingerprint)
	}
}

// The nodes that have left a roster are remembered, but not forever.
func TestFormerMembersHaveTrained(t *testing.T) {
	entries := append(initialEntries(), Entry{Roster: aRoster(2, "a")}, Entry{Roster: aRoster(3, "c")}, Entry{Roster: aRoster(4, "a")})
	s := applyAll(t, entries...)
	for name, want := range map[job.NodeID]bool{"a-1": true, "b-1": true, "c-1": true, "d-1": false} {
		if s.Jobs["j"].HasTrained(name) != want {
			t.Errorf("%s has trained: %t, want %t", name, !want, want)
		}
	}

	for i := range maxFormer {
		entries = append(entries, Entry{Roster: aRoster(uint32(i+5), fmt.Sprint("x", i))})
	}
	if j := applyAll(t, entries...).Jobs["j"]; len(j.Former) != maxFormer || j.HasTrained("b-1") || !j.HasTrained("x0-1") {
		t.Errorf("%d former members are kept, want the last %d", len(j.Former), maxFormer)
	}
}

// A copy of the struct is a snapshot: later entries do not change it.
func TestCopyOfStateIsASnapshot(t *testing.T) {
	s := applyAll(t, initialEntries()...)
	copied := s
	was, err := copied.Encode()
	if err != nil {
		t.Fatal(err)
	}

	for count := uint32(2); count < 100; count++ { // beyond maxHistory
		if err := s.Apply(complete(Entry{Roster: aRoster(count, "a")})); err != nil {
			t.Fatal(err)
		}
	}

	if is, _ := copied.Encode(); string(is) != string(was) {
		t.Errorf("the copy became\n%s\nfrom\n%s", is, was)
	}
	if h := s.Jobs["j"].History; len(h) != maxHistory || h[len(h)-1].Number != number(99) {
		t.Errorf("history has %d changes and ends with %v", len(h), h[len(h)-1].Number)
	}
}

func TestSnapshotAndEntryRoundTrip(t *testing.T) {
	var s State
	for _, e := range initialEntries() {
		data, err := complete(e).Encode()
		if err != nil {
			t.Fatal(err)
		}
		back, err := Decode(data)
		if err != nil || !reflect.DeepEqual(back, complete(e)) {
			t.Fatalf("entry came back as %+v, %v", back, err)
		}
		if err := s.Apply(back); err != nil {
			t.Fatal(err)
		}
	}

	data, err := s.Encode()
	if err != nil {
		t.Fatal(err)
	}
	back, err := DecodeState(data)
	if err != nil || !reflect.DeepEqual(back, s) {
		t.Errorf("state came back as %+v, %v", back, err)
	}
}

// Whatever is in the log, Apply returns an error or a state that can be encoded and
// decoded.
func FuzzDecodeAndApply(f *testing.F) {
	for _, e := range initialEntries() {
		data, err := complete(e).Encode()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		e, err := Decode(data)
		if err != nil {
			return
		}
		s := applyAll(t, initialEntries()...)
		if s.Apply(e) != nil {
			return
		}

		written, err := s.Encode()
		if err != nil {
			t.Skip("a raw spec that is no JSON cannot come from Decode")
		}
		if _, err := DecodeState(written); err != nil {
			t.Fatalf("%s: %v", written, err)
		}
	})
}
