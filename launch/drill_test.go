package launch

import (
	"strings"
	"testing"

	"carillon/job"
)

func TestDrillsThatCannotFireAreRefused(t *testing.T) {
	for _, tt := range []struct{ drills, want string }{
		{"", ""},
		{"kill=n2@7,kill=coordinator@10,join=n4@9", ""},
		{"join=n4@5,kill=n4@8", ""},
		{"kill=n4@7", "drill kill=n4@7: there is no node n4, only n1, n2, n3"},
		{"kill=n1@11", "drill kill=n1@11: it would never fire: the job has 10 steps; expected a step up to 10"},
		{"kill=coordinator@11", "expected a step up to 10"},
		{"join=n4@10", "expected a step up to 9"},
		{"join=n3@2", "n3 is in the job from the start; name a new node, such as n4"},
		{"join=n4@2,join=n4@3", "drill join=n4@2: another drill already adds n4"},
		{"kill=n1@1,join=n4@2,join=n5@2", "n5 joins after the same step"},
		{"join=n4@5,kill=n4@6", "kill=n4@6 would never fire: the first step of n4 is 7"},
		{"join=n4@2,kill=n1@3,join=n5@3,kill=n4@4", ""},
		{"join=n4@2,kill=coordinator@2,join=n5@3,kill=n1@4", "join=n5@3: it would add node number 5, but lanes and max_nodes allow 4"},
	} {
		drills, err := job.ParseDrills(tt.drills)
		if err != nil {
			t.Fatal(err)
		}
		switch err := checkDrills(job.Batching{Lanes: 8, MaxSteps: 10}, job.Placement{Nodes: 3, MaxNodes: 4}, drills); {
		case tt.want == "" && err != nil:
			t.Errorf("%s: %v", tt.drills, err)
		case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)):
			t.Errorf("%s: %v, want %q", tt.drills, err, tt.want)
		}
	}

	late := []job.Drill{{Kind: job.DrillKill, Target: "n1", Step: 99}}
	if err := checkDrills(job.Batching{}, job.Placement{Nodes: 1}, late); err != nil {
		t.Errorf("before the number of steps is known: %v", err)
	}
}
