package sim

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/job/recipe"
)

// This file tests which checkpoints exist (cluster/PROTOCOL.md#pruning-has-one-rule, #no-checkpoint-is-skipped-in-silence).

// prune removes as many of a job's checkpoints as a user's command can.
func (w *world) prune(name job.ID) {
	err := checkpoint.Prune(w.ctx, w.userStore(), name, checkpoint.KeepPolicy{Last: 1}, func(names []string) error {
		w.note("prune %s: %s", name, names)
		return nil
	})
	if err != nil {
		w.note("prune %s: %v", name, err)
	}
}

// sawRemoval checks that a manifest which is about to be removed is none that its job needs for its result.
func (j *judge) sawRemoval(key string) {
	if !strings.HasPrefix(path.Base(key), "manifest-") {
		return
	}

	removed, _ := readCheckpoint(j.w.bucket.Mem, key)
	newest := j.w.bucket.latest(removed.Job)
	spec, err := recipe.DecodeSpec(newest.Spec)
	if err != nil || removed.Identity != newest.Identity {
		return // The user has deleted or damaged the job's checkpoints.
	}

	// A rollback removes the checkpoints that may be wrong, and an evaluation replaces a manifest without it.
	var mayBeWrong bool
	j.locked(func() {
		from, isSuspect := j.suspectFrom[removed.Job]
		mayBeWrong = j.wrongSteps || (isSuspect && removed.Step >= from)
	})
	if mayBeWrong || removed.Step >= newest.Step {
		return
	}

	isBest := newest.BestSoFar != nil && newest.BestSoFar.Name == removed.Name()
	isScored := spec.ChoosesByScore() && removed.Step%uint64(spec.EvalSteps) == 0
	if isBest || isScored {
		j.w.errorf("checkpoint %s of job %s is removed, although it may become the result", removed.Name(), removed.Job)
	}
}

// checkGap checks that HEAD passes over no step of save_steps, unless the store says that it is missing.
func (j *judge) checkGap(name job.ID, old, head checkpoint.Head) {
	m := j.w.bucket.latest(name)
	spec, err := recipe.DecodeSpec(m.Spec)
	if err != nil || spec.SaveSteps == 0 || old.Ledger == "" {
		return // The user has deleted or damaged the job's checkpoints.
	}

	gaps, _ := checkpoint.Gaps(j.w.ctx, j.w.bucket.Mem, name)
	stored, _ := checkpoint.List(j.w.ctx, j.w.bucket.Mem, name)
	for step := max(old.Step, spec.Fork.Step) + 1; step < head.Step; step++ {
		isExplained := slices.ContainsFunc(gaps, func(g checkpoint.Gap) bool { return g.First <= step && step <= g.Last })
		exists := slices.ContainsFunc(stored, func(m checkpoint.Manifest) bool { return m.Step == step })
		if step%uint64(spec.SaveSteps) == 0 && !isExplained && !exists {
			j.w.errorf("HEAD of %s has moved from step %d to %d, and nothing says that %d is missing", name, old.Step, head.Step, step)
		}
	}
}

// savedSteps returns the steps of a job's checkpoints.
func (w *world) savedSteps(name job.ID) (steps []uint64) {
	all, err := checkpoint.List(w.ctx, w.bucket.Mem, name)
	if err != nil {
		w.errorf("list the checkpoints: %v", err)
	}

	for _, m := range all {
		steps = append(steps, m.Step)
	}
	return steps
}

func TestPruneBesideARunningJobKeepsItsCandidates(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.train(scored, 2, "save_steps: 1\nsave_total_limit: 0\n", 1)
		w.until("the end", time.Hour, func() bool {
			w.prune("a")
			return w.cluster.end("a") != nil
		})

		w.prune("a")
		if got, want := w.savedSteps("a"), []uint64{4, 8, 12, 16, 19}; !slices.Equal(got, want) {
			w.errorf("the steps %v are kept, expected %v", got, want)
		}
	})
}

// Steps are much faster than the store, and the machines are not equally quick.
func TestEveryCheckpointOfSaveStepsExists(t *testing.T) {
	for _, large := range []bool{false, true} {
		s := usual
		s.large = large
		s.pace = time.Millisecond

		scenario(t, s, func(w *world) {
			w.bucket.delay.Store(int64(time.Second))
			w.train(plain, 3, "save_steps: 1\nsave_total_limit: 0\n", 1)
			w.awaitEnd("a", time.Hour)

			if got := w.savedSteps("a"); len(got) != int(plain.last.Step) {
				w.errorf("only the steps %v are saved", got)
			}
		})
	}
}

// If members saved different steps, they could wait for each other, and a large state would lack the others' shares.
func TestANewSaveStepsAppliesToAllMembers(t *testing.T) {
	for _, large := range []bool{false, true} {
		s := usual
		s.large = large

		scenario(t, s, func(w *world) {
			for i, saveSteps := range []int{3, 0, 10} {
				w.addMachines(1, func(m *machine) { m.devices = 1 })
				w.mustSubmit("a", long, fmt.Sprintf("min_nodes: 1\nnodes: %d\nsave_steps: %d\nsave_total_limit: 0\n", i+1, saveSteps))
				w.awaitStep(uint64(10 * (i + 1)))
			}

			w.awaitStep(65)
			later := slices.DeleteFunc(w.savedSteps("a"), func(step uint64) bool { return step <= 30 })
			if want := []uint64{40, 50, 60}; !slices.Equal(later, want) {
				w.errorf("after step 30, the steps %v are saved, want %v", later, want)
			}

			w.cancel("a")
			w.awaitEnd("a", time.Minute)
		})
	}
}

// Its nodes would not save the states that the new metric must choose among.
func TestARunningJobKeepsItsWayToChooseTheBest(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.train(best, 1, "", 2)

		err := w.submit("a", best, "nodes: 2\nmetric_for_best_model: exact_match\n")
		if err == nil || !strings.Contains(err.Error(), "stop it first") {
			w.errorf("the submission has the error %v, want the advice to stop the job first", err)
		}
		w.awaitEnd("a", time.Hour)
	})
}

func TestMissingCheckpointsAreRecordedWithTheirReason(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.train(long, 2, "save_steps: 10\nsave_total_limit: 0\n", 15)
		w.bucket.down.Store(1)
		w.awaitStep(85)
		w.bucket.down.Store(0)
		w.awaitEnd("a", time.Hour)

		gaps, err := checkpoint.Gaps(w.ctx, w.bucket.Mem, "a")
		if err != nil || len(gaps) == 0 {
			t.Fatalf("the gaps are %v: %v", gaps, err)
		}

		missing := 0
		for _, g := range gaps {
			missing += int((g.Last-g.First)/g.Every + 1)
			if !strings.Contains(g.String(), "because the store has failed") {
				w.errorf("the reason is wrong: %v", g)
			}
		}
		if saved := w.savedSteps("a"); len(saved)+missing != 20 {
			w.errorf("the steps %v are saved, and %v", saved, gaps)
		}
	})
}
