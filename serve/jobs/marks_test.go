package jobs

import (
	"testing"

	"carillon/job"
)

func TestEveryKeyHasAMark(t *testing.T) {
	for _, key := range job.Keys() {
		if marks[key] == nil {
			t.Errorf("add %s to marks: may a client of the server set it?", key)
		}
	}
	if len(marks) != len(job.Keys()) {
		t.Errorf("%d marks for %d keys", len(marks), len(job.Keys()))
	}
}
