package launch_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/export/infertest"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/launch"
	planning "carillon/plan"
	"carillon/run"
)

// tinyRecipe returns a job on a tiny model. Its processes run a shell script, not Carillon.
func tinyRecipe(t *testing.T, script string, changes ...string) recipe.Recipe {
	t.Helper()
	t.Setenv(launch.ScriptVariable, script)

	dir := t.TempDir()
	base := filepath.Join(dir, "base")
	data := filepath.Join(dir, "data.jsonl")
	defaults := []string{"sequence_len=32", "max_steps=4", "output_dir=" + filepath.Join(dir, "out")}
	r, err := recipe.New(base, job.Dataset{Path: data}).With(append(defaults, changes...)...)
	if err != nil {
		t.Fatal(err)
	}

	if err := infertest.Base(backendtest.Go(t), base); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(data, []byte(`{"prompt": "the bell", "completion": " rings"}`+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	return r
}

// train plans and trains on this machine, and returns the notes.
func train(ctx context.Context, r recipe.Recipe) (notes string, err error) {
	env := run.Env{Backend: backend.Go, OnEvent: func(e run.Event) {
		if note, ok := e.(run.Note); ok {
			notes += note.Text + "\n"
		}
	}}

	p, err := planning.Make(ctx, env, r)
	if err == nil {
		_, err = launch.Train(ctx, env, p, launch.Options{})
	}
	return notes, err
}

// If a coordinator cannot start, for instance because its port is taken, the run ends at
// once with the coordinator's error, and its record has it.
func TestCoordinatorStartErrorIsOneLine(t *testing.T) {
	r := tinyRecipe(t, "echo started >&2; echo 'carillon: listen on 127.0.0.1:1: address already in use' >&2; exit 1")
	want := "submit the job: coordinator c1 has ended: listen on 127.0.0.1:1: address already in use"
	if _, err := train(t.Context(), r); err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
	if got, err := run.Open(r.Spec().OutputDir); err != nil || got.State != job.Failed || got.Error != want {
		t.Errorf("the record is %+v, %v", got, err)
	}
}

func TestMistakesAreRefusedBeforeAnythingIsWritten(t *testing.T) {
	for _, tt := range []struct{ set, remove, want string }{
		{"sequence_len=65", "", "sequence_len: 65; the base model"},
		{"sequence_len=60 method=prompt prompt.num_virtual_tokens=5", "", "takes at most 64 tokens, of which method prompt takes 5"},
		{"lanes=64 nodes=64 micro_batch_size=65536 neftune_noise_alpha=1", "", "activations of 1 x "},
		{"min_nodes=2", "", "min_nodes: 2 is above nodes 1"},
		{"nodes=3 max_nodes=2", "", "max_nodes: 2 is below nodes 3"},
		{"", "tokenizer.json", "tokenizer.json"},
		{"", "model.safetensors", "model.safetensors"},
	} {
		r := tinyRecipe(t, "exit 1", strings.Fields(tt.set)...)
		if tt.remove != "" {
			os.Remove(filepath.Join(r.Spec().BaseModel, tt.remove))
		}

		if _, err := train(t.Context(), r); err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%v, want one line with %q", err, tt.want)
		}
		if _, err := os.Stat(r.Spec().OutputDir); !os.IsNotExist(err) {
			t.Errorf("%s: something was written to the output directory: %v", tt.want, err)
		}
	}
}

func TestNothingToResume(t *testing.T) {
	if _, err := launch.Resume(t.Context(), run.Env{}, tinyRecipe(t, "exit 1"), nil); !errors.Is(err, launch.ErrNoRun) {
		t.Errorf("%v, want %v", err, launch.ErrNoRun)
	}
}

// Ctrl-C before anything has started ends Train at once.
func TestInterruptedBeforeTheStart(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := train(ctx, tinyRecipe(t, "cat")); !errors.Is(err, context.Canceled) {
		t.Errorf("%v, want %v", err, context.Canceled)
	}
}

func TestSurplusNodesAreAnnounced(t *testing.T) {
	notes, _ := train(t.Context(), tinyRecipe(t, "exit 1", "nodes=3", "lanes=2"))
	if !strings.Contains(notes, "3 nodes for 2 lanes: 1 will be warm spares") {
		t.Errorf("notes:\n%s", notes)
	}
}
