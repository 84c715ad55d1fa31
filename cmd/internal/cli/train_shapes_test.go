package cli

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/export/infertest"
	"carillon/internal/testtool"
	"carillon/run"
)

// wide is the config.json of a small GPT-2 whose context is long enough for conversations.
const wide = `{"model_type": "gpt2", "architectures": ["GPT2LMHeadModel"], "vocab_size": 260, "n_embd": 16, "n_head": 2,
"n_layer": 1, "n_positions": 320, "n_inner": null, "activation_function": "gelu_new", "layer_norm_epsilon": 1e-05,
"initializer_range": 0.02, "tie_word_embeddings": true, "bos_token_id": 259, "eos_token_id": 259}`

// wideBase makes a model with the configuration wide.
func wideBase(t *testing.T) string { return randomBase(t, wide) }

// randomBase makes a model with random weights.
func randomBase(t *testing.T, config string) string {
	t.Helper()
	be, err := backend.Open(context.Background(), backend.Options{Name: backend.Go})
	if err != nil {
		t.Fatal(err)
	}
	defer be.Close()

	base := filepath.Join(t.TempDir(), "base")
	if err := infertest.Make(be, base, config, 260, 1); err != nil {
		t.Fatal(err)
	}
	return base
}

// The program trains on each type of records. TestPreviewOfEachShape has the formats of files.
func TestTrainReadsEveryShape(t *testing.T) {
	testtool.Long(t)
	base := wideBase(t)
	sameType := func(a, b shapeOf) bool { return a.guess == b.guess && a.whole == b.whole }

	for _, s := range slices.CompactFunc(slices.Clone(shapes), sameType) {
		t.Run(s.file, func(t *testing.T) {
			t.Parallel()
			checkTrained(t, recipeOf(t, base, s, "lanes: 2\nmax_steps: 2"), s)
		})
	}
}

func checkTrained(t *testing.T, recipe string, s shapeOf) {
	t.Helper()
	out := t.TempDir()
	cmd := testtool.Command(t, "carillon", "train", recipe, "--out", out, "--backend", "go", "--json")
	var errs strings.Builder
	cmd.Stderr = &errs
	text, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %s", err, errs.String())
	}

	var res run.Run
	if err := json.Unmarshal(text, &res); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	hasScores := res.Scores != nil
	wantScores := !s.whole
	if res.Steps != 2 || !(*res.Loss > 0) || hasScores != wantScores {
		t.Errorf("ended with %+v", res)
	}
	if !strings.Contains(errs.String(), s.guess) {
		t.Errorf("the output does not name the guessed type %s: %s", s.guess, errs.String())
	}
	if _, err := os.Stat(filepath.Join(res.Export, "adapter_config.json")); err != nil {
		t.Error(err)
	}
}
