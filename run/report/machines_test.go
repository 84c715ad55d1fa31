package report

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"carillon/job"
	"carillon/run"
)

func TestNodesAreDrawnOverTheStepsThatTheyTrained(t *testing.T) {
	// The leader announces this roster after step 5, and its first step is 8.
	planned := job.RosterNumber{Count: 3}

	curve := make(run.Curve, 10)
	for i := range curve {
		curve[i].Step = uint64(i + 1)
		if curve[i].Step >= 8 {
			curve[i].Roster = planned
		}
	}

	chart := Curve(curve).WithMachines(curve, run.Timeline{
		{Kind: run.NodeJoined, Node: "a", Name: "n1"},
		{Kind: run.NodeJoined, Node: "b", Name: "<n2>"},
		{Kind: run.NodeLost, Step: 3, Node: "b", Name: "<n2>"},
		{Kind: run.CheckpointSaved, Step: 4},
		{Kind: run.NodeJoined, Step: 5, Node: "c", Name: "<n2>", Roster: planned},
	})

	var got []string
	for _, row := range chart.machines.rows {
		got = append(got, fmt.Sprintf("%s %v %d", row.name, row.spans, len(row.marks)))
	}
	if want := []string{"n1 [{0 10}] 0", "<n2> [{0 3} {7 10}] 2", "checkpoints [] 1"}; !slices.Equal(got, want) {
		t.Errorf("the rows are %q, want %q", got, want)
	}

	svg, err := chart.svg()
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{">&lt;n2&gt;<": true, ">lost<": true, ">joined<": true, ">saved<": true, ">left<": false} {
		if strings.Contains(string(svg), text) != want {
			t.Errorf("the chart has %q: %v, want %v", text, !want, want)
		}
	}
}

func TestManyNodesShareTheLastRow(t *testing.T) {
	var timeline run.Timeline
	for i := range maxNodeRows + 5 {
		name := fmt.Sprint("n", i)
		timeline = append(timeline, run.TimelineEvent{Kind: run.NodeJoined, Node: job.NodeID(name), Name: name})
	}

	rows := newMachinePanel(timeline, 1).rows
	if last := rows[len(rows)-1]; last.name != "other nodes" || len(last.spans) != 5 {
		t.Errorf("the last of %d rows is %+v, want one with 5 other nodes", len(rows), last)
	}
}
