package launch

import (
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/cluster/api"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/run"
	"carillon/train/roster"
)

// A laptop sleeps during a request for the status. That is one request without an answer, not an hour.
func TestSleepIsNotSilenceOfTheCoordinators(t *testing.T) {
	var mon monitor
	mon.noteAnswer(false, time.Hour)
	if mon.unanswered > leaderTimeout {
		t.Errorf("after one request they count as silent for %v", mon.unanswered)
	}

	for range leaderTimeout / timeouts.Network {
		mon.noteAnswer(false, timeouts.Network)
	}
	if mon.unanswered <= leaderTimeout {
		t.Errorf("after a minute of requests they count as silent for %v", mon.unanswered)
	}
}

func TestDescribeLanes(t *testing.T) {
	for nodes, want := range map[int]string{3: "1, 2, 4 or 8 nodes", 12: "to use 12 nodes set lanes: "} {
		got := describeLanes(job.Batching{Lanes: 8}, job.Placement{MinNodes: 1, MaxNodes: nodes})
		if !strings.Contains(got, want) {
			t.Errorf("max_nodes %d: %q, want %q in it", nodes, got, want)
		}
	}
}

func TestLostStepsAreReportedOnce(t *testing.T) {
	var notes []string
	mon := monitor{training: &training{env: run.Env{OnEvent: func(e run.Event) { notes = append(notes, e.(run.Note).Text) }}}}
	member := []api.NodeStatus{{Rank: 0}}

	for _, s := range []struct {
		roster uint32
		step   uint64
		nodes  []api.NodeStatus
	}{
		{1, 9, member},
		{2, 8, member}, // only the step that was under way
		{3, 5, nil},    // a new leader
		{3, 12, member},
		{4, 5, member},
		{5, 6, member},
	} {
		status := api.Status{Roster: roster.Roster{Number: job.RosterNumber{Count: s.roster}}, Step: s.step, Nodes: s.nodes}
		mon.noteLostSteps(status)
		mon.status = status
	}

	if len(notes) != 1 || !strings.Contains(notes[0], "steps 6 to 12 are lost") {
		t.Errorf("notes: %q", notes)
	}
	if tasks := mon.statusEvent(mon.status).Activities; !slices.Equal(tasks, []string{"repeating step 7"}) {
		t.Errorf("tasks: %q", tasks)
	}
}
