package launch

import (
	"strings"
	"testing"
	"time"

	"carillon/job"
)

// A laptop sleeps during a request for the status. That is one request without an answer, not an hour.
func TestSleepIsNotSilenceOfTheCoordinators(t *testing.T) {
	var w watcher
	if w.noteAnswer(false, time.Hour); w.unanswered > leaderTimeout {
		t.Errorf("after one request they count as silent for %v", w.unanswered)
	}
	for range leaderTimeout / statusTimeout {
		w.noteAnswer(false, statusTimeout)
	}
	if w.unanswered <= leaderTimeout {
		t.Errorf("after a minute of requests they count as silent for %v", w.unanswered)
	}
}

func TestDescribeLanes(t *testing.T) {
	for nodes, want := range map[int]string{3: "1, 2, 4 or 8 nodes", 12: "to use 12 nodes set lanes: "} {
		if got := describeLanes(job.Spec{Lanes: 8, MinNodes: 1, MaxNodes: nodes}); !strings.Contains(got, want) {
			t.Errorf("max_nodes %d: %q, want %q in it", nodes, got, want)
		}
	}
}
