package system

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/export/infertest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/run"
	"carillon/study/reproduce"
)

// forkOf prepares a fork of a run, as carillon train --fork does.
func forkOf(t *testing.T, parent *run.Run, step uint64, nodes int, drills string, set ...string) *testRun {
	t.Helper()
	saved, err := parent.Settings()
	if err != nil {
		t.Fatal(err)
	}

	r := newRun(t, job.Spec{}, nodes, drills)
	place := []string{"fork_from=" + job.ForkPoint(parent.Dir, step), "output_dir=" + r.Spec.OutputDir, fmt.Sprint("nodes=", nodes)}
	r.recipe = new(with(t, saved, append(place, set...)...))
	r.recipe.Name = job.IDFor(fmt.Sprint("fork-", step))
	return r
}

func TestAForkWithoutChangesHasTheBitsOfItsParent(t *testing.T) {
	t.Parallel()

	for _, set := range firstUnlessLong([][]string{
		{"method=lora"},
		{"method=full"},
		{"num_epochs=1.1", "warmup_ratio=0.3"},
		// The loss is lowest before the fork.
		{"method=full", "learning_rate=1", "lr_scheduler=constant", "warmup_steps=11", "eval_steps=2", "load_best_model_at_end=true"},
	}) {
		t.Run(strings.Join(set, " "), func(t *testing.T) {
			parent, want := newRun(t, spec(t, append(set, "save_total_limit=0")...), 1, "").runToEnd(t)
			inheritsBest := 0 < parent.BestStep && parent.BestStep < 8
			if slices.Contains(set, "load_best_model_at_end=true") && !inheritsBest {
				t.Fatalf("the best step is %d, so the fork has nothing to inherit", parent.BestStep)
			}
			forkOf(t, parent, 8, 2, "").checkBits(t, want)
		})
	}
}

func moreData(t *testing.T, s job.Spec) string {
	var data strings.Builder
	for i := range 20 {
		fmt.Fprintf(&data, "{\"prompt\": \"the thing %d \", \"completion\": \"is rung again\"}\n", i)
	}

	file := filepath.Join(t.TempDir(), "more.jsonl")
	write(t, file, data.String())
	return fmt.Sprintf("datasets=[{path: %q}, {path: %q}]", s.Datasets[0].Path, file)
}

func TestAChainOfForksHasOneHash(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	s := spec(t, "save_total_limit=0")
	otherRate := []string{"learning_rate=3e-3", "max_steps=20"}
	otherData := []string{moreData(t, s), "max_steps=28"}

	first, _ := newRun(t, s, 1, "").runToEnd(t)
	second, _ := forkOf(t, first, 8, 1, "", otherRate...).runToEnd(t)
	last, want := forkOf(t, second, 16, 1, "", otherData...).runToEnd(t)

	disturbed, _ := newRun(t, s, 3, "kill=n2@3,join=n4@6").runToEnd(t)
	disturbed, _ = forkOf(t, disturbed, 8, 3, "kill=n1@9,join=n4@13", otherRate...).runToEnd(t)
	forkOf(t, disturbed, 16, 3, "kill=n3@19,join=n4@23", otherData...).checkBits(t, want)

	if forks := last.Lineage.Forks; len(forks) != 2 || forks[0].OtherData || !forks[1].OtherData {
		t.Errorf("the forks are %+v", forks)
	}

	// The chain is trained again from step 0, so it needs none of the ancestors' checkpoints.
	for _, r := range []*run.Run{first, second} {
		if err := os.RemoveAll(r.Path(run.StoreDir)); err != nil {
			t.Fatal(err)
		}
	}

	env := carillon.Env{Backend: backend.Go, Offline: true}
	got, err := reproduce.Run(testtool.Context(t), env, last.Dir, reproduce.Options{Out: t.TempDir()})
	if err != nil || !got.Equal || got.Compared != 28 || got.AdapterSHA256 != want.adapter {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestALongerForkDrawsTheExamplesThatTheLastBatchLacked(t *testing.T) {
	t.Parallel()

	parent, _ := newRun(t, spec(t, "val_set_size=0", "eval_steps=0", "num_epochs=1", "lanes=7", "micro_batch_size=2"), 1, "").runToEnd(t)
	fork, _ := forkOf(t, parent, 5, 1, "", "num_epochs=1.3").runToEnd(t)

	// 18 of the 78 examples are left, and a batch has 14.
	if fork.Steps != 7 {
		t.Errorf("the fork ends with step %d; want 7", fork.Steps)
	}
}

// Two forks begin at one step if the first step of a fork must be skipped.
func TestTwoForksAtOneStepAreReproduced(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	first, _ := newRun(t, spec(t, "save_total_limit=0"), 1, "").runToEnd(t)
	second, _ := forkOf(t, first, 8, 1, "", "learning_rate=3e-3").runToEnd(t)
	last, want := forkOf(t, second, 8, 1, "", "skip_steps=[9]").runToEnd(t)

	env := carillon.Env{Backend: backend.Go, Offline: true}
	got, err := reproduce.Run(testtool.Context(t), env, last.Dir, reproduce.Options{Out: t.TempDir()})
	if err != nil || !got.Equal || got.AdapterSHA256 != want.adapter {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestAForkNeedsOnlyTheCandidatesOfItsValidationSet(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	s := spec(t, "save_total_limit=0", "eval_steps=4", "load_best_model_at_end=true", "metric_for_best_model=rougeL")
	first, _ := newRun(t, s, 1, "").runToEnd(t)
	second, _ := forkOf(t, first, 8, 1, "", "val_set_size=9", "max_steps=20").runToEnd(t)
	last, _ := forkOf(t, second, 16, 1, "", "learning_rate=3e-3").runToEnd(t)

	var scored []uint64
	for _, state := range last.Choice.States {
		scored = append(scored, state.Step)
	}
	if !slices.Equal(scored, []uint64{12, 16, 20}) {
		t.Errorf("the steps %v are scored; want those since the validation set has changed", scored)
	}
}

func TestAForkThatCannotWorkIsRefused(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	s := spec(t, "method=full", "learning_rate=1", "lr_scheduler=constant", "warmup_steps=11", "max_steps=30", "eval_steps=2",
		"load_best_model_at_end=true", "early_stopping_patience=1")
	parent, _ := newRun(t, s, 1, "").runToEnd(t)

	for change, want := range map[string]string{
		"learning_rate=1e-3":       "raise early_stopping_patience",
		"output_dir=" + parent.Dir: "is the run that is forked",
	} {
		_, err := forkOf(t, parent, parent.Steps, 1, "", change).train(testtool.Context(t))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", change, err, want)
		}
	}
}

func TestAForkRunsInACluster(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	s := spec(t, "save_total_limit=0")
	changes := []string{"batch_size=10", "skip_steps=[10]"}

	local, _ := newRun(t, s, 1, "").runToEnd(t)
	_, want := forkOf(t, local, 8, 1, "", changes...).runToEnd(t)

	c := startCluster(t)
	c.machine("m1", "go")
	c.machine("m2", "go")

	for _, parent := range []*run.Run{<-c.submit("parent", s), local} {
		r := forkOf(t, parent, 8, 1, "", changes...)
		r.recipe.Name = "of-" + job.IDFor(filepath.Base(parent.Dir))
		r.runner = carillon.Cluster{Client: c.user}
		r.checkBits(t, want)
	}
}

// poisonedSpec returns a job in which line 17 alone has a token whose embedding overflows in the model.
func poisonedSpec(t *testing.T, set ...string) job.Spec {
	dir := t.TempDir()
	if err := infertest.Poisoned(backendtest.Go(t), dir); err != nil {
		t.Fatal(err)
	}

	s := spec(t, append([]string{"base_model=" + dir, "val_set_size=0", "eval_steps=0", "num_epochs=3", "save_steps=0"}, set...)...)
	text, err := os.ReadFile(s.Datasets[0].Path)
	if err != nil {
		t.Fatal(err)
	}

	write(t, s.Datasets[0].Path, strings.Replace(string(text), "number 16 ", "number "+infertest.Poison, 1))
	return s
}

// Rounding to integers must not hide a value that is not finite.
func TestAPoisonedRecordStopsAJobInIntegers_XLA(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	be := backendtest.XLA(t)
	if !be.AddsInOrder() {
		t.Skipf("this test needs the CPU with AVX2 or NEON; the backend is %s", be.Why())
	}

	r := newRun(t, poisonedSpec(t, "int16=true"), 1, "")
	r.Backend = be.Kind()
	r.refused(t, "not finite", "the record data.jsonl:17 causes")
}

func TestAPoisonedRecordIsNamedAndSkipped(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	s := poisonedSpec(t, "lanes=3", "micro_batch_size=2")
	c := startCluster(t)
	c.machine("m1", "go")
	c.machine("m2", "go")

	var first *carillon.ForkableError
	var want outcome

	for i, runner := range []carillon.Runner{nil, nil, carillon.Cluster{Client: c.user}} {
		r := newRun(t, s, 1+2*(i%2), "")
		r.runner = runner
		_, err := r.train(testtool.Context(t))

		got, ok := errors.AsType[*carillon.ForkableError](err)
		if !ok || !errors.Is(err, carillon.ErrNotFinite) || !strings.Contains(err.Error(), "the record data.jsonl:17 causes") {
			t.Fatalf("%T: %v", runner, err)
		}

		fork := forkOf(t, got.Run, got.Step, 1, "", got.Set...)
		fork.runner = runner
		if first != nil {
			if got.Step != first.Step || !reflect.DeepEqual(got.Set, first.Set) {
				t.Errorf("the advice is %+v, and was %+v", got, first)
			}
			fork.checkBits(t, want)
			continue
		}

		first = got
		_, want = fork.runToEnd(t)

		// A job that skips these steps from its start trains the same weights.
		skipped := fork.recipe.Spec().SkipSteps
		if len(skipped) != 3 || slices.Min(skipped) != got.Step+1 {
			t.Errorf("step %d is saved, and the steps %v are skipped; want the next one, and one in each later epoch", got.Step, skipped)
		}

		whole := s
		whole.SkipSteps = skipped
		res, _ := newRun(t, whole, 1, "").runToEnd(t)
		want.check(t, res)
	}
}
