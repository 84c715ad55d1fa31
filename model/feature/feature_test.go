package feature

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"gonum.org/v1/gonum/floats"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/data"
	"carillon/export/infertest"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model"
	"carillon/shard"
)

// must returns value, or panics if a step of the test's setup has failed.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// tinyBase makes a GPT-2, and returns its directory.
func tinyBase(t *testing.T, be *backend.Backend) string {
	t.Helper()
	dir := t.TempDir()
	if err := infertest.Base(be, dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

// newJob returns a job on n records, of which 12 form the validation set. keys is appended to its recipe.
func newJob(t *testing.T, base string, n int, record func(i int) string, keys string) Job {
	t.Helper()
	var lines strings.Builder
	for i := range n {
		fmt.Fprintln(&lines, record(i))
	}

	dir := t.TempDir()
	path := filepath.Join(dir, "data.jsonl")
	if err := os.WriteFile(path, []byte(lines.String()), 0o644); err != nil {
		t.Fatal(err)
	}

	r := must(recipe.Parse("tiny.yaml",
		fmt.Appendf(nil, "base_model: %s\nmethod: feature\ndatasets: [{path: %s}]\nval_set_size: 12\nsequence_len: 48\n%s\n",
			base, path, keys)))
	facts := &recipe.Facts{Base: recipe.Base{Dir: base}}
	corpus := must(data.Open(t.Context(), r, facts, tasks.Decoder, nil))
	spec := must(corpus.Resolve(t.Context(), r, facts, must(model.KindOf(base)) == tasks.EncoderDecoder))

	vocabulary := data.Model{Tokenizer: must(tokenizer.Open(base, "")), VocabSize: infertest.Vocab}
	tokenized := must(corpus.Tokenize(t.Context(), spec, vocabulary))
	must(tokenized.Write(t.Context(), path+".shard"))

	return Job{
		Settings: model.SettingsOf(spec),
		Base:     must(model.Inspect(model.SettingsOf(spec))),
		Data:     openSet(t, path+".shard"),
		Cache:    filepath.Join(dir, "cache"),
		Out:      filepath.Join(dir, "out"),
		Progress: func(string, int, int) {},
	}
}

func openSet(t *testing.T, path string) *shard.Set {
	set := must(shard.Open(path))
	t.Cleanup(func() { set.Close() })
	return set
}

// class is a record with a text of one of three kinds.
func class(i int) string {
	word := []string{"ring", "bell", "morning"}[i%3]
	return fmt.Sprintf(`{"text": "%s", "label": "%s"}`, strings.Repeat(word+" ", 1+i%7), word)
}

// train trains, and also returns the number of batches that the base model has read.
func train(t *testing.T, be *backend.Backend, j Job) (r Result, batches int) {
	t.Helper()
	j.Progress = func(what string, _, _ int) {
		if what == "encoding" {
			batches++
		}
	}

	r, err := Train(t.Context(), be, j)
	if err != nil {
		t.Fatal(err)
	}
	return r, batches
}

// examplesOf returns the training examples and the validation examples.
func examplesOf(set *shard.Set) (training, validation []shard.Example) {
	for i := range set.Len() {
		training = append(training, set.Example(i))
	}
	for i := range set.ValidationLen() {
		validation = append(validation, set.Validation(i))
	}
	return training, validation
}

// score returns the mean loss and the accuracy of a job's saved classifier on some examples.
func score(be *backend.Backend, j Job, examples []shard.Example) (loss, accuracy float64) {
	c := must(Load(j.Out))
	m := must(model.Load(be, j.Settings.BaseModel, model.Options{}))
	defer m.Close()
	encoder := must(m.Encoder(c.Pooling, job.InputFormat{}))
	defer encoder.Close()

	for batch, in := range shard.Batches(examples, j.Base.Context, math.MaxInt) {
		vectors := must(encoder.Features(in))
		for r, i := range batch {
			outputs := c.Outputs(vectors[r*c.Width():][:c.Width()])
			target := float64(examples[i].Labels[0])
			if c.Task == tasks.Regression {
				target = float64(math.Float32frombits(uint32(examples[i].Labels[0])))
			} else if floats.MaxIdx(outputs) == int(target) {
				accuracy++
			}
			loss += metrics.ExampleLoss(outputs, target)
		}
	}
	return loss / float64(len(examples)), accuracy / float64(len(examples))
}

func validationAccuracy(be *backend.Backend, j Job) float64 {
	_, validation := examplesOf(j.Data)
	_, accuracy := score(be, j, validation)
	return accuracy
}

func TestASecondRunReadsNothing(t *testing.T) {
	be := backendtest.Go(t)
	j := newJob(t, tinyBase(t, be), 72, class, "")
	first, batches := train(t, be, j)
	if accuracy := validationAccuracy(be, j); batches == 0 || first.Speed == 0 || accuracy < 0.9 {
		t.Fatalf("%d batches, accuracy %v, %+v; want the examples read, and most told right", batches, accuracy, first)
	}

	if again, batches := train(t, be, j); batches != 0 || again.Speed != 0 || again.SHA256 != first.SHA256 {
		t.Errorf("again: %d batches, %+v; want none, and the same weights", batches, again)
	}

	j.Settings.Seed++
	if _, batches := train(t, be, j); batches != 0 {
		t.Errorf("with another seed: %d batches; want none", batches)
	}

	j.Settings.Pooling = "last"
	if _, batches := train(t, be, j); batches == 0 {
		t.Error("another pooling took the vectors of the first")
	}
}

func TestDamagedVectorsAreComputedAgain(t *testing.T) {
	be := backendtest.Go(t)
	j := newJob(t, tinyBase(t, be), 72, class, "")
	first, _ := train(t, be, j)

	path := must(filepath.Glob(filepath.Join(j.Cache, "*", "*.features")))[0]
	flipped := must(os.ReadFile(path))
	flipped[5] ^= 1
	for _, damaged := range [][]byte{flipped, flipped[:100], nil} {
		if err := os.WriteFile(path, damaged, 0o644); err != nil {
			t.Fatal(err)
		}
		if again, batches := train(t, be, j); batches == 0 || again.SHA256 != first.SHA256 {
			t.Errorf("a file of %d bytes: %d batches, %+v; want the texts read, and the same weights", len(damaged), batches, again)
		}
	}
}

// The weights are the same in another directory, and without the validation examples.
func TestOnlyTheTrainingExamplesDecideTheBits(t *testing.T) {
	be := backendtest.Go(t)
	base := tinyBase(t, be)
	for _, j := range []Job{newJob(t, base, 72, class, ""), newJob(t, base, 72, number, "task_type: regression")} {
		first, _ := train(t, be, j)

		training, validation := examplesOf(j.Data)
		dir := t.TempDir()
		must(shard.Build(filepath.Join(dir, "shard"), j.Data.Info(), training))
		j.Data = openSet(t, filepath.Join(dir, "shard"))
		j.Cache = filepath.Join(dir, "cache")
		j.Out = filepath.Join(dir, "out")

		if r, _ := train(t, be, j); len(validation) == 0 || r.SHA256 != first.SHA256 || r.Summary != first.Summary {
			t.Errorf("%s: %+v with %d validation examples, %+v without", j.Settings.TaskType, first, len(validation), r)
		}
	}
}

// A saved classifier has the loss that was reported.
func TestAClassifierIsReadBack(t *testing.T) {
	be := backendtest.Go(t)
	j := newJob(t, tinyBase(t, be), 72, class, "pooling: cls")
	r, _ := train(t, be, j)

	// The losses may differ slightly, because score uses batches of other shapes.
	training, _ := examplesOf(j.Data)
	if loss, _ := score(be, j, training); !(math.Abs(loss-r.Loss) < 1e-6) {
		t.Errorf("the loss is %v, reported was %v", loss, r.Loss)
	}

	c := must(Load(j.Out))
	if r.Trainable != 3*(c.Width()+1) || c.BaseHash != fmt.Sprintf("%x", must(j.Base.Hash())) ||
		!slices.Equal(c.Labels, []string{"bell", "morning", "ring"}) {
		t.Errorf("%+v with %d trained numbers", c, r.Trainable)
	}
}

func TestLoadRefuses(t *testing.T) {
	for info, want := range map[string]string{
		`{"format": 9}`: "format 9", `{"format": 1, "classifier": "mlp"}`: `classifier "mlp"`,
		`{"format": 1, "classifier": "ridge", "task_type": "seq_cls"}`: "does not fit task_type",
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, infoFile), []byte(info), 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := Load(dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: err = %v; want %q", info, err, want)
		}
	}
}

func TestATaskWithoutALinearModelIsRefused(t *testing.T) {
	_, err := Train(t.Context(), nil, Job{Settings: model.Settings{Objective: job.Objective{TaskType: tasks.MaskedLM}}})
	if err == nil || !strings.Contains(err.Error(), "no linear model with the loss of task_type masked_lm") {
		t.Error(err)
	}
}

func TestTrainingEndsWithItsContext(t *testing.T) {
	be := backendtest.Go(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, record := range []func(int) string{class, number} {
		if _, err := Train(ctx, be, newJob(t, tinyBase(t, be), 36, record, "")); !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", record(0), err)
		}
	}
}

// A class that weighs next to nothing is not worth predicting.
func TestClassWeightsCount(t *testing.T) {
	be := backendtest.Go(t)
	j := newJob(t, tinyBase(t, be), 72, class, "class_weights: [1, 1e-9, 1e-9]")
	train(t, be, j)
	if accuracy := validationAccuracy(be, j); accuracy > 0.6 {
		t.Errorf("accuracy %.2f; want only one of three classes right", accuracy)
	}
}
