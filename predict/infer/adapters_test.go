package infer_test

import (
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/export"
	"carillon/export/infertest"
	"carillon/job"
	"carillon/model"
	"carillon/predict/infer"
)

// twoAdapters makes a base, two LoRA adapters with one configuration and a prefix adapter.
func twoAdapters(t *testing.T) (be *backend.Backend, base string, adapters []string) {
	t.Helper()
	be, base, first := tiny(t)
	second := filepath.Join(t.TempDir(), "second")
	third := filepath.Join(t.TempDir(), "prefix")
	prefix := job.Spec{
		Tuning:   job.Tuning{Method: "prefix", Prefix: &job.Prefix{NumVirtualTokens: 3}},
		Batching: job.Batching{Seed: 5},
	}
	if err := errors.Join(infertest.Adapter(be, base, second, -1), infertest.Untrained(be, base, third, prefix)); err != nil {
		t.Fatal(err)
	}
	return be, base, []string{first, second, third}
}

// openAll returns a model for each directory, all over one base.
func openAll(t *testing.T, be *backend.Backend, base string, dirs ...string) (all []*infer.Model) {
	t.Helper()
	b := openBase(t, be, base)
	for _, dir := range dirs {
		all = append(all, over(t, b, dir))
	}
	return all
}

// Adapters over one base, used in turn, answer as each does alone, and so does the base.
func TestAdaptersAnswerAsEachDoesAlone(t *testing.T) {
	be, base, adapters := twoAdapters(t)
	dirs := append(adapters, "")
	models := openAll(t, be, base, dirs...)

	prompts := []string{"the bell rings", "in the morning"}
	seen := map[string]string{}
	for range 2 {
		for i, a := range models {
			got, err := complete(t.Context(), a, prompts, infer.GenerationConfig{MaxNewTokens: 6})
			if err != nil {
				t.Fatal(err)
			}
			want, err := complete(t.Context(), open(t, be, base, dirs[i]), prompts, infer.GenerationConfig{MaxNewTokens: 6})
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: %q, %v; alone %q", a.Name(), got, err, want)
			}
			seen[strings.Join(got, "|")] = a.Name()
		}
	}

	if len(seen) != len(adapters)+1 {
		t.Errorf("answers and their adapters: %v; want four different answers", seen)
	}
}

// An adapter of a model with other weights is refused, though all its shapes fit.
func TestAnAdapterOfAnotherBaseIsRefused(t *testing.T) {
	be, base, _ := tiny(t)
	other := filepath.Join(t.TempDir(), "other")
	theirs := filepath.Join(t.TempDir(), "theirs")
	if err := errors.Join(infertest.BaseWithSeed(be, other, 7), infertest.Adapter(be, other, theirs, 1)); err != nil {
		t.Fatal(err)
	}

	b := openBase(t, be, base)
	_, err := b.WithAdapter("theirs", theirs)
	for _, text := range []string{"it is for the base model " + other + " with hash ", "and " + base + " has "} {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%v; want %q in it", err, text)
		}
	}
	open(t, be, other, theirs)

	// If the adapter has its base's hash, the base may be anywhere.
	info, tensors, err := export.Open(theirs)
	if err != nil {
		t.Fatal(err)
	}
	hash, err := model.HashDir(other, model.Options{})
	if err != nil {
		t.Fatal(err)
	}

	info.Base = "elsewhere"
	info.BaseSHA256 = hex.EncodeToString(hash[:])
	info.FanInFanOut = true
	if _, err := export.Adapter(theirs, info, tensors); err != nil {
		t.Fatal(err)
	}
	open(t, be, other, theirs)

	want := fmt.Sprintf("base model elsewhere with hash %.6x…, and %s has ", hash, base)
	if _, err := b.WithAdapter("theirs", theirs); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("over another base: %v; want %q in it", err, want)
	}
}

// On each backend, adapters that use one session in turn answer the same each time, and
// differ from each other.
func TestAdaptersTakeTurns_XLA(t *testing.T) {
	_, base, adapters := twoAdapters(t)
	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		models := openAll(t, be, base, adapters[:2]...)
		var answers [4]string
		for i := range answers {
			texts, err := complete(t.Context(), models[i%2], []string{"the bell"}, infer.GenerationConfig{MaxNewTokens: 4})
			if err != nil {
				t.Fatal(err)
			}
			answers[i] = texts[0]
		}
		if answers[0] != answers[2] || answers[1] != answers[3] || answers[0] == answers[1] {
			t.Errorf("two adapters by turns: %q", answers)
		}
	})
}
