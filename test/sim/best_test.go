package sim

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"carillon/checkpoint"
	"carillon/job/recipe"
)

// This file tests the choice of the best checkpoint (cluster/PROTOCOL.md#only-a-new-best-is-saved).

// bestThrough returns the best of the undisturbed run's evaluations up to a step.
func (r *toyJob) bestThrough(last uint64) (best checkpoint.BestSoFar) {
	spec, err := recipe.DecodeSpec(r.last.Spec)
	if err != nil {
		panic(err)
	}

	for step := uint64(1); step <= last; step++ {
		if e := r.records[step].Eval; e != nil && spec.CountsForBest(step, r.last.Steps) {
			best = best.After(*e)
		}
	}
	return best
}

// newBests returns the steps whose evaluations are better than all earlier ones.
func (r *toyJob) newBests() (steps []uint64) {
	for step := uint64(1); step <= r.last.Step; step++ {
		if r.bestThrough(step).Best.Step == step {
			steps = append(steps, step)
		}
	}
	return steps
}

// checkBest checks that a manifest names the best of exactly the evaluations up to its step. j.mu is held.
func (j *judge) checkBest(r *toyJob, m checkpoint.Manifest) {
	var got checkpoint.BestSoFar
	if m.BestSoFar != nil {
		got = *m.BestSoFar
	}

	// If all nodes die between the ledger's entries of an evaluation and of its checkpoint, the ledger is ahead.
	evaluated := m.Step
	if m.EvalDue {
		evaluated--
	}
	want := r.bestThrough(max(evaluated, got.Step))
	want.Name = got.Name

	if !reflect.DeepEqual(got, want) {
		j.w.errorf("the checkpoint of step %d has the best evaluation %+v, expected %+v", m.Step, got, want)
	}
}

func TestOnlyANewBestIsSaved(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		scenario(t, usual, func(w *world) {
			w.train(guarded, nodes, "save_steps: 0\nsave_total_limit: 0\n", 1)
			w.awaitEnd("a", time.Hour)

			bests := guarded.newBests()
			if len(bests) < 2 || len(bests) > 9 {
				w.errorf("the steps %v are new bests; this test needs some of the 11 evaluations to be, and some not to be", bests)
			}
			if got, want := w.savedSteps("a"), append(bests, guarded.last.Step); !slices.Equal(got, want) {
				w.errorf("the steps %v are saved, expected %v", got, want)
			}
		})
	}
}
