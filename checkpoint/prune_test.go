package checkpoint

import (
	"slices"
	"testing"

	"carillon/job"
	"carillon/job/tasks"
	"carillon/objstore"
)

func TestPruneKeepsWhatTheJobNeeds(t *testing.T) {
	scored := job.Spec{TaskType: tasks.CausalLM, EvalSteps: 2, LoadBestModelAtEnd: true, MetricForBestModel: "exact_match"}
	watched := job.Spec{TaskType: tasks.CausalLM, Method: "prefix", Watch: "w.txt", WatchPoints: 4}

	for _, tt := range []struct {
		name     string
		spec     job.Spec
		steps    uint64
		untested bool
		want     []uint64
	}{
		{name: "only the newest", want: []uint64{7}},
		{name: "the one before an untested checkpoint", untested: true, want: []uint64{6, 7}},
		{name: "those that are scored", spec: scored, want: []uint64{2, 4, 6, 7}},
		{name: "those that measure forgetting", spec: watched, steps: 12, want: []uint64{3, 6, 7}},
		{name: "all that may measure it", spec: watched, want: []uint64{1, 2, 3, 4, 5, 6, 7}},
		{name: "the start of a fork", spec: job.Spec{Fork: job.Fork{Step: 3}}, want: []uint64{3, 7}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			store := &objstore.Mem{}
			for step := uint64(1); step <= 7; step++ {
				c := newCheckpoint(0, step)
				c.Spec = tt.spec.Encode()
				c.Steps = tt.steps
				mustSave(t, store, Head{Incarnation: 1, Untested: tt.untested}, c)
			}

			if err := Prune(t.Context(), store, id, KeepPolicy{Last: 1}, func([]string) error { return nil }); err != nil {
				t.Fatal(err)
			}

			kept, err := List(t.Context(), store, id)
			var got []uint64
			for _, m := range kept {
				got = append(got, m.Step)
			}
			if err != nil || !slices.Equal(got, tt.want) {
				t.Errorf("the steps %v are kept (%v), want %v", got, err, tt.want)
			}
		})
	}
}
