package system

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/run"
)

// withDefaultGuard prepares a run whose recipe leaves max_loss_increase to its default.
func withDefaultGuard(t *testing.T, s job.Spec, nodes int) *testRun {
	r := newRun(t, s, nodes, "")
	r.recipe = new(recipeOf(r.Spec).Without("max_loss_increase"))
	r.recipe.Name = r.Job
	return r
}

// The model gets worse from its first step on. The shorter run evaluates a step that the longer one does not.
func TestAConstantRunKeepsItsBestAndCanBeExtended(t *testing.T) {
	t.Parallel()

	s := spec(t, "method=full", "learning_rate=1", "lr_scheduler=constant", "warmup_steps=0", "eval_steps=2", "max_steps=84",
		"lanes=1", "val_set_size=2", "save_steps=0")
	straight, want := withDefaultGuard(t, s, 1).runToEnd(t)
	if straight.BestStep == 0 || straight.BestStep == straight.Steps {
		t.Fatalf("step %d of %d is exported, want an earlier one", straight.BestStep, straight.Steps)
	}

	s.MaxSteps = 1
	short := withDefaultGuard(t, s, 1)
	if first, _ := short.runToEnd(t); *first.ValidationLoss >= *straight.ValidationLoss {
		t.Fatalf("the loss of step 1 is %v, so it could not replace the best one, %v", *first.ValidationLoss, *straight.ValidationLoss)
	}

	short.Resume = true
	short.recipe = new(with(t, *short.recipe, "max_steps=84"))
	if got, bits := short.runToEnd(t); bits != want || got.BestStep != straight.BestStep {
		t.Errorf("the extended run exports step %d, %v; want step %d, %v", got.BestStep, bits, straight.BestStep, want)
	}
}

func TestAForkOnAGrownFileKeepsItsAncestorsSplit(t *testing.T) {
	t.Parallel()

	s := spec(t, "val_set_size=12", "max_steps=2", "warmup_steps=0", "lanes=1", "store="+t.TempDir())
	grow := func(from, to string, first int) {
		text, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		for i := first; i < first+40; i++ {
			text = fmt.Appendf(text, "{\"prompt\": \"the thing %d \", \"completion\": \"is rung again\"}\n", i)
		}
		write(t, to, string(text))
	}

	newRun(t, s, 1, "").runToEnd(t)
	path := s.Datasets[0].Path
	grow(path, path, 0)

	// Only the parent's store is left. Resuming it gives it a new directory, without the metrics of its steps.
	finish := func(r *testRun) *run.Run {
		result, err := r.train(testtool.Context(t))
		if err != nil {
			t.Fatal(err)
		}
		return result
	}

	resumed := newRun(t, s, 1, "")
	resumed.Resume = true
	parent := finish(resumed)
	child := finish(forkOf(t, parent, 2, 1, "", "max_steps=4"))

	renamed := filepath.Join(t.TempDir(), "more.jsonl")
	grow(path, renamed, 40)
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	grandchild := finish(forkOf(t, child, 4, 1, "", "max_steps=6", "datasets.0.path="+renamed))

	heldOut := func(s job.Sides) int { return len(s.HeldOut) / 2 } // An example has the hashes of its content and of its input.

	before, err := parent.Sides()
	if err != nil || heldOut(before) != 12 {
		t.Fatalf("the parent has held out %d examples, want 12: %v", heldOut(before), err)
	}

	for _, r := range []*run.Run{child, grandchild} {
		sides, err := r.Sides()
		if err != nil {
			t.Fatal(err)
		}

		isTrained := func(h uint64) bool { return slices.Contains(sides.Trained, h) }
		if slices.ContainsFunc(slices.Concat(before.HeldOut, sides.HeldOut), isTrained) || heldOut(sides) != r.Examples.Validation {
			t.Errorf("%s: examples have changed sides; %d are held out, of %d so far", r.Job, r.Examples.Validation, heldOut(sides))
		}
		if warnings := strings.Join(r.Warnings, "\n"); strings.Contains(warnings, "trained on") {
			t.Errorf("%s warns: %s", r.Job, warnings)
		}
		before = sides
	}

	if child.SplitChanges().Moved == "" || grandchild.SplitChanges().Moved == "" {
		t.Error("a fork has moved no example, so it tests nothing")
	}

	env := carillon.Env{Backend: backend.Go, Offline: true, OnEvent: func(e run.Event) {
		if w, ok := e.(run.Warning); ok && strings.Contains(w.Text, "trained on") {
			t.Errorf("the evaluation warns: %s", w.Text)
		}
	}}
	if _, err := carillon.Evaluate(testtool.Context(t), env, carillon.Evaluation{Data: grandchild.Dir}); err != nil {
		t.Error(err)
	}
}
