package feature

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
	"carillon/model/backend/backendtest"
	"carillon/model/infer"
	"carillon/model/infer/infertest"
	"carillon/shard"
)

// pair is a record with a prompt and a completion.
func pair(i int) string {
	return fmt.Sprintf(`{"prompt": "ring %d", "completion": "%s"}`, i, strings.Repeat("bell ", 1+i%3))
}

// tinyT5 makes a model with an encoder and a decoder, and returns its directory.
func tinyT5(t *testing.T, be *backend.Backend) string {
	t.Helper()
	dir := t.TempDir()
	const config = `{"eos_token": "<|endoftext|>", "pad_token": "<|endoftext|>"}`
	if err := errors.Join(infertest.Make(be, dir, infertest.T5, infertest.Vocab, 1), os.WriteFile(filepath.Join(dir, "tokenizer_config.json"), []byte(config), 0o644)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// An output layer is trained on states that are computed once. Evaluated like any
// adapter, it has the loss that was reported.
func TestAnOutputLayerIsTrainedAndEvaluated(t *testing.T) {
	be := backendtest.Go(t)
	t.Run("one stack", func(t *testing.T) { trainAndEvaluate(t, be, newJob(t, tinyBase(t, be), 36, pair, ""), job.CausalLM) })
	t.Run("encoder and decoder", func(t *testing.T) { trainAndEvaluate(t, be, newJob(t, tinyT5(t, be), 36, pair, ""), job.Seq2SeqLM) })
}

func trainAndEvaluate(t *testing.T, be *backend.Backend, j Job, task job.Task) {
	r, _ := train(t, be, j)
	if again, batches := train(t, be, j); batches != 0 || again.SHA256 != r.SHA256 {
		t.Errorf("again: %d batches, %+v; want none, and the same weights", batches, again)
	}
	base := must(infer.OpenBase(be, j.Spec.BaseModel, 0))
	defer base.Close()
	alone, tuned := must(base.Alone("", nil)), must(base.WithAdapter("tuned", j.Out))
	if tuned.Task() != task {
		t.Errorf("its directory says task %q, want %q", tuned.Task(), task)
	}
	training, validation := examplesOf(j.Data)
	training = slices.Concat(training[:9], training[10:19], training[20:]) // without those for validation
	if got := tokenLoss(tuned, j, training); !(math.Abs(got-r.Loss) < 1e-5) {
		t.Errorf("evaluation gives a loss of %v, reported was %v", got, r.Loss)
	}
	if before, after := tokenLoss(alone, j, validation), tokenLoss(tuned, j, validation); !(after < 0.7*before) {
		t.Errorf("the validation loss is %v; want it well below the base's, %v", after, before)
	}
}

// tokenLoss returns a model's mean loss on the tokens of some examples.
func tokenLoss(m *infer.Model, j Job, examples []shard.Example) float64 {
	sum, tokens := 0.0, 0
	for batch, in := range shard.Batches(examples, j.Base.Context, len(examples)) {
		var picked []shard.Example
		for _, i := range batch {
			picked = append(picked, examples[i])
		}
		in = j.Data.Info().Pad(picked, in.Rows, in.Len, j.Data.MaxTarget())
		sum += float64(must(must(m.Session()).Loss(in)))
		tokens += len(slices.DeleteFunc(slices.Concat(in.Labels, in.Targets), func(label int32) bool { return label == shard.Ignore }))
	}
	return sum / float64(tokens)
}

// Each token with loss has one state, wherever the examples are divided into blocks.
func TestStatesDoNotDependOnTheBlocks(t *testing.T) {
	be := backendtest.Go(t)
	for _, base := range []string{tinyBase(t, be), tinyT5(t, be)} {
		tr := &training{Job: newJob(t, base, 20, pair, "")}
		m := must(model.Load(be, base, model.Options{}))
		defer m.Close()
		session := must(m.NewSession(tr.Spec))
		defer session.Close()
		states := func(from, to int) []float32 { return must(tr.states(t.Context(), session.HiddenStates, from, to)) }
		all, joined := states(0, tr.Data.Len()), append(states(0, 3), states(3, tr.Data.Len())...)
		near := func(a, b float32) bool { return math.Abs(float64(a-b)) < 1e-5 }
		if want := len(tr.lossTokens().labels) * tr.Base.Width; len(all) != want || !slices.EqualFunc(all, joined, near) {
			t.Errorf("%s: %d numbers in one block, %d in two; want the same %d", tr.Spec.TaskType, len(all), len(joined), want)
		}
	}
}

func TestWhatDoesNotFitIsRefused(t *testing.T) {
	be := backendtest.Go(t)
	j := newJob(t, tinyBase(t, be), 20, pair, "")
	j.Memory = 1 << 10
	if _, err := Train(t.Context(), be, j); err == nil || !strings.Contains(err.Error(), "output layer of 260 x 16 numbers") {
		t.Errorf("1 KiB: %v", err)
	}
	j.Memory = 1 << 40
	if err := (&training{Job: j}).checkMemory(100); err != nil {
		t.Error(err)
	}
}

// Every tenth training example is for validation, or the last of fewer.
func TestSplit(t *testing.T) {
	for n, want := range map[int][]int{20: {18, 19, 38, 39}, 3: {4, 5}} {
		examples := slices.Repeat([]shard.Example{{Tokens: []int32{1, 2, 3}}}, n)
		path := filepath.Join(t.TempDir(), "shard")
		must(shard.Build(path, shard.Info{Task: job.CausalLM, Vocab: 4, Blank: -1}, append(examples, shard.Example{Tokens: []int32{3, 2, 1}, Validation: true})))
		got := (&training{Job: Job{Data: openSet(t, path)}}).lossTokens()
		if !slices.Equal(got.validation, want) || len(got.train) != 2*n-len(want) {
			t.Errorf("%d examples: %d tokens to train on, and %v decide; want %v", n, len(got.train), got.validation, want)
		}
	}
}
