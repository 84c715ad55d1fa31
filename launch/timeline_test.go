package launch

import (
	"fmt"
	"strings"
	"testing"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/job"
	"carillon/run"
	"carillon/train/roster"
)

func TestTheTimelineHasEachIncidentOnce(t *testing.T) {
	var timeline run.Timeline
	var previous api.Status
	s := api.Status{Leader: api.Leader{ID: "c1"}}

	form := func(kind roster.Kind, step uint64, names ...string) {
		number := job.RosterNumber{Count: s.Roster.Number.Count + 1}
		s.Step = step
		s.Rosters = append(s.Rosters, ledger.RosterChange{Number: number, Kind: kind, Step: step})
		s.Roster = roster.Roster{Number: number, Step: step}
		for _, name := range names {
			s.Roster.Members = append(s.Roster.Members, roster.Member{ID: job.NodeID(name), Name: name})
		}
	}

	expect := func(want string) {
		t.Helper()

		var got []string
		for _, event := range newEvents(timeline, previous, s) {
			got = append(got, strings.TrimSpace(fmt.Sprintf("%s %s@%d", event.Name, event.Kind, event.Step)))
			timeline = append(timeline, event)
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("got %q, want %q", got, want)
		}

		if again := newEvents(timeline, api.Status{}, s); len(again) > 0 {
			t.Errorf("after %q, another process would add %v", want, again)
		}
		previous = s
	}

	form(roster.Forced, 0, "n1", "n2")
	expect("roster@0, n1 joined@0, n2 joined@0")

	// Two rosters are formed between two statuses.
	form(roster.Forced, 3, "n1")
	form(roster.Planned, 4, "n1", "n3")
	expect("roster@3, roster@4, n2 lost@4, n3 joined@4")

	s.Leader.ID = "c2"
	s.Fired = []job.Drill{{Kind: job.DrillKill, Target: job.DrillCoordinator, Step: 5}}
	s.SavedStep = 4
	expect("leader_killed@5, leader_elected@5, checkpoint@4")

	form(roster.Planned, 6, "n3")
	expect("roster@6, n1 left@6")

	// All processes are killed, and the job is resumed.
	s.Roster = s.Roster.Emptied()
	s.Rosters = nil
	expect("n3 lost@6")

	form(roster.Forced, 6, "n4")
	s.End = &ledger.End{Step: 9}
	expect("roster@6, n4 joined@6, ended@9")
}
