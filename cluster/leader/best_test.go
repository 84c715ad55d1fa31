package leader

import (
	"slices"
	"testing"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/cluster/ledger"
)

func TestEvaluationsAreRecordedBeforeTheirCheckpoint(t *testing.T) {
	// The best evaluation is that of step 2, and the ledger has that of step 4, too.
	best := bestIsOld(1)
	patient := func(v *view) { v.spec.EarlyStoppingPatience = 0 }
	lastStep := func(v *view) { v.job.Info.Steps = 7 }

	for _, tt := range []struct {
		name     string
		changes  []change
		step     uint64
		isDue    bool // the checkpoint lacks its evaluation
		want     []uint64
		wantBest uint64
	}{
		{name: "no best state is wanted", step: 6},
		{name: "a step outside eval_steps", changes: []change{best}, step: 5, wantBest: 2},
		{name: "an evaluation that is in the ledger", changes: []change{best}, step: 4, wantBest: 2},
		{name: "a new one", changes: []change{best}, step: 6, want: []uint64{6}, wantBest: 6},
		{name: "that of the last step", changes: []change{best, patient, lastStep}, step: 7, want: []uint64{6, 7}, wantBest: 7},
		{name: "those without a checkpoint", changes: []change{best, patient}, step: 11, want: []uint64{6, 8, 10}, wantBest: 2},
		{name: "not one that is due", changes: []change{best, patient}, step: 10, isDue: true, want: []uint64{6, 8}, wantBest: 2},
		{name: "none after an early stop", changes: []change{bestIsOld(2)}, step: 6, wantBest: 2},
	} {
		v := newView(tt.changes...)
		c := &ledger.Checkpoint{Generation: v.job.Generation, Step: tt.step, EvalDue: tt.isDue}
		if !tt.isDue {
			c.Eval = &checkpoint.Eval{Step: tt.step}
			c.Eval.Counters[allreduce.Loss] = -1
		}

		var got []uint64
		for e := nextEvaluation(v.job, v.spec, c); e != nil; e = nextEvaluation(v.job, v.spec, c) {
			got = append(got, e.Step)
			v.job.BestSoFar = v.job.BestSoFar.After(*e)
		}

		if gotBest := v.job.BestSoFar.Best.Step; !slices.Equal(got, tt.want) || gotBest != tt.wantBest {
			t.Errorf("%s: %v are recorded, and %d is the best; want %v and %d", tt.name, got, gotBest, tt.want, tt.wantBest)
		}
	}
}
