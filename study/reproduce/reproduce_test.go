package reproduce

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/export/infertest"
	"carillon/internal/testtool"
	"carillon/run"
	"carillon/shard"
)

func TestMain(m *testing.M) {
	carillon.RunChild()
	testtool.NoRaceExitDelay()
	m.Run()
}

var env = carillon.Env{Backend: backend.Go, Offline: true}

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// newRecipe returns a recipe for a tiny classifier, in a temporary directory.
func newRecipe(t *testing.T, changes ...string) carillon.Recipe {
	dir := t.TempDir()
	be := must(backend.Open(t.Context(), backend.Options{Name: backend.Go}))
	defer be.Close()

	base := filepath.Join(dir, "base")
	data := filepath.Join(dir, "data.csv")
	text := "text,label\n"
	for i := range 20 {
		text += fmt.Sprintf("bell %c%c,%s\n", 'a'+i, 'z'-i, []string{"dull", "sharp"}[i%2])
	}
	must(0, errors.Join(infertest.Base(be, base), os.WriteFile(data, []byte(text), 0o644)))

	usual := []string{
		"output_dir=" + filepath.Join(dir, "run"), "val_set_size=4", "lanes=2", "micro_batch_size=1", "max_steps=6", "save_steps=2",
		"save_total_limit=9",
	}
	return must(carillon.NewRecipe(base, carillon.Dataset{Path: data}).With(append(usual, changes...)...))
}

func train(t *testing.T, recipe carillon.Recipe, o carillon.TrainOptions) *run.Run {
	return must(carillon.Train(testtool.Context(t), env, must(carillon.NewPlan(t.Context(), env, recipe)), o))
}

// expect reproduces a run, and checks the verdict and that the report contains the texts.
func expect(t *testing.T, r *run.Run, o Options, equal bool, texts ...string) {
	t.Helper()
	got, err := Run(testtool.Context(t), env, r.Dir, o)
	if err != nil {
		t.Fatal(err)
	}

	all := got.Document().String()
	if got.Equal != equal || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(all, text) }) {
		t.Errorf("got %swant equal: %v, and %q", all, equal, texts)
	}
}

// replace changes a file until undo is called.
func replace(t *testing.T, path, old, new string) (undo func()) {
	t.Helper()
	text := must(os.ReadFile(path))
	if !strings.Contains(string(text), old) {
		t.Fatalf("%s lacks %q", path, old)
	}
	must(0, os.WriteFile(path, []byte(strings.Replace(string(text), old, new, 1)), 0o644))
	return func() { must(0, os.WriteFile(path, text, 0o644)) }
}

func TestChangedInputsAreNamed(t *testing.T) {
	t.Parallel()
	recipe := newRecipe(t)
	r := train(t, recipe, carillon.TrainOptions{})

	for _, c := range []struct{ file, old, new, want string }{
		{recipe.Spec().Datasets[0].Path, "bell cx", "bell cy", "data.csv:4 is new or changed"},
		{filepath.Join(recipe.Spec().BaseModel, "config.json"), "{", "{ ", "different from step 1\nbase: "},
		{r.Path(r.Files.Recipe), "max_steps: 6", "max_steps: 7", "max_steps is 7 here and 6 there"},
		{r.Path(run.RecordFile), r.Identity, strings.Repeat("0", 64), "can repeat the steps 1 to 6"},
	} {
		undo := replace(t, c.file, c.old, c.new)
		expect(t, r, Options{}, false, c.want)
		undo()
	}
}

func TestTheStoreOfAStrangersRunGetsNoRequest(t *testing.T) {
	t.Parallel()

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("the server got %s %s", r.Method, r.URL)
		w.WriteHeader(http.StatusForbidden)
	}))
	defer server.Close()

	x := &reproduction{run: &run.Run{Dir: t.TempDir()}}
	x.spec.Store = "s3://bucket/team?endpoint=" + server.URL

	_, _, err := x.checkpoints(t.Context())
	if !errors.Is(err, ErrNoStore) || !strings.Contains(err.Error(), "only if you give it yourself") {
		t.Errorf("got %v, want a refusal of the address", err)
	}
}

// The step that the report names for a changed record is the first step whose loss really differs.
func TestFirstStepOfAChangedRecord(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	recipe := newRecipe(t, "val_set_size=0", "max_steps=10")
	r := train(t, recipe, carillon.TrainOptions{})

	replace(t, recipe.Spec().Datasets[0].Path, "bell cx", "bell cy")
	then := must(r.Curve())
	now := must(train(t, must(recipe.With("output_dir="+t.TempDir())), carillon.TrainOptions{}).Curve())

	same := 0
	for then[same].Loss == now[same].Loss {
		same++
	}
	expect(t, r, Options{}, false, fmt.Sprintf("different from step %d\ndata: ", same+1))
}

func TestChangedRecordsOfTheRun(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	r := train(t, newRecipe(t, "eval_steps=2", "load_best_model_at_end=true"), carillon.TrainOptions{})
	curve := must(r.Curve())
	other := strings.Repeat("0", 64)
	metrics := r.Path(run.MetricsFile)

	undo := replace(t, metrics, curve[3].Digest, other)
	expect(t, r, Options{From: 4}, false, "record: the checkpoint of step 4")

	replace(t, r.Path(run.RecordFile), r.Origin.Fingerprint, other)
	expect(t, r, Options{}, false, "different from step 4: ", "backend: this one has the fingerprint")

	replace(t, r.Path(run.RecordFile), `"origin"`, `"not_reproducible": true, "origin"`)
	expect(t, r, Options{From: 2}, false, "different from step 4: ", "mixed: true")

	undo()
	must(0, os.Remove(metrics))
	expect(t, r, Options{Steps: 5}, true, "steps 1 to 4 ", "2 of these steps have no record", "steps 5 to 5 are not checked")
}

func TestALanguageModelIsReproducedWithItsWatchedFile(t *testing.T) {
	watched := filepath.Join(t.TempDir(), "watched.jsonl")
	must(0, os.WriteFile(watched, []byte(`{"text": "bell"}`+"\n"), 0o644))

	recipe := newRecipe(t, "task_type=causal_lm", "datasets.0.type=text", "datasets.0.input=text", "max_steps=2", "watch="+watched)
	r := train(t, recipe, carillon.TrainOptions{})

	moved := filepath.Join(t.TempDir(), "watched.jsonl")
	must(0, os.Rename(watched, moved))
	expect(t, r, Options{Changes: []string{"watch=" + moved}}, true, "the weights have the run's hash")
}

func TestEveryKindOfRunIsEqual(t *testing.T) {
	testtool.Long(t)
	best := []string{"load_best_model_at_end=true", "eval_steps=1", "learning_rate=0.3"}
	const weights = "the weights have the run's hash"

	for name, test := range map[string]func(*testing.T){
		"feature": func(t *testing.T) {
			expect(t, train(t, newRecipe(t, "method=feature"), carillon.TrainOptions{}), Options{}, true, weights)
		},
		"early stopping": func(t *testing.T) {
			r := train(t, newRecipe(t, append(best, "early_stopping_patience=2", "max_steps=40", "save_total_limit=40")...),
				carillon.TrainOptions{})
			if !r.EarlyStopped {
				t.Fatal("the run has not stopped early")
			}
			expect(t, r, Options{}, true, weights)
			expect(t, r, Options{From: (r.Steps - 1) / 2 * 2}, true)
		},
		"best by a score": func(t *testing.T) {
			r := train(t, newRecipe(t, append(best, "metric_for_best_model=accuracy")...), carillon.TrainOptions{})
			expect(t, r, Options{Nodes: 2}, true, weights)
			expect(t, r, Options{From: 3}, true, "steps 4 to 6 ")
		},
		"paused and resumed": func(t *testing.T) {
			recipe := newRecipe(t)
			expect(t, train(t, recipe, carillon.TrainOptions{PauseAfter: 3}), Options{}, true, "steps 1 to 3 ", weights)

			plan := must(carillon.Resume(t.Context(), env, recipe, nil))
			resumed := must(carillon.Train(testtool.Context(t), env, plan, carillon.TrainOptions{}))
			expect(t, resumed, Options{}, true, "steps 1 to 6 ", weights)
		},
		"stopped": func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			stopping := env
			stopping.OnEvent = func(e run.Event) {
				if s, ok := e.(run.Status); ok && s.Step != nil {
					stop()
				}
			}

			plan := must(carillon.NewPlan(ctx, env, newRecipe(t, "max_steps=9000", "save_steps=9000")))
			r, err := carillon.Train(ctx, stopping, plan, carillon.TrainOptions{})
			if !errors.Is(err, carillon.ErrStopped) {
				t.Fatal(err)
			}
			expect(t, r, Options{}, true, fmt.Sprintf("steps 1 to %d ", r.Steps))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
}

func TestBatchesDifferInTheirGroups(t *testing.T) {
	batch := func(token int32) *shard.Batch {
		row := shard.Row{Tokens: []int32{token}}
		return &shard.Batch{Groups: []shard.Group{{Rows: []shard.Row{row}}}}
	}

	if !equalBatches(batch(1), batch(1)) || equalBatches(batch(1), batch(2)) {
		t.Error("batches must be equal exactly if their groups are")
	}
}
