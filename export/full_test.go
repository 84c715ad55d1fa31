package export

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon/checkpoint"
	"carillon/internal/safetensors"
	"carillon/internal/testtool"
	"carillon/internal/tokenizer"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/objstore"
)

func weightsOf(t *testing.T, dir string) []safetensors.Tensor {
	t.Helper()
	tensors, err := readTensors(filepath.Join(dir, safetensors.SingleFile))
	if err != nil {
		t.Fatal(err)
	}
	return tensors
}

// base copies testdata/gpt2, and adds a tokenizer and a note.
func base(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "base")
	if err := os.CopyFS(dir, os.DirFS("testdata/gpt2")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"tokenizer.json", "notes.txt"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestAFullModelIsADirectoryOfItsOwn(t *testing.T) {
	dir := base(t)
	tensors := weightsOf(t, dir)
	out := filepath.Join(t.TempDir(), "model")

	for dtype, stored := range dtypes { // Each export replaces the previous one.
		sum, err := FullModel(out, dir, Settings{SaveDtype: dtype}, tensors)
		if err != nil {
			t.Fatal(err)
		}
		data, err := os.ReadFile(filepath.Join(out, safetensors.SingleFile))
		if err != nil || sumOf(data) != sum {
			t.Errorf("%q: the hash is %s (%v), want that of the file", dtype, sum, err)
		}

		f, err := safetensors.OpenDir(out)
		if err != nil {
			t.Fatal(err)
		}
		if got := f.Tensors(); len(got) != len(tensors) || got[0].DType != stored || got[0].Name != tensors[0].Name {
			t.Errorf("%q: %d tensors, the first is %v", dtype, len(got), got[0])
		}
		if err := f.Close(); err != nil {
			t.Error(err)
		}

		const want = "config.json generation_config.json model.safetensors tokenizer.json verify.json"
		if got := strings.Join(testtool.NamesIn(t, out), " "); got != want {
			t.Errorf("%q: files %s, want %s", dtype, got, want)
		}
		checkConfig(t, out, dir, dtype)
	}

	if _, err := FullModel(out, dir, Settings{}, tensors); err != nil {
		t.Fatal(err)
	}
	if got := weightsOf(t, out); !reflect.DeepEqual(got, tensors) {
		t.Error("what is read back is not what was written")
	}
}

func checkConfig(t *testing.T, out, base, dtype string) {
	t.Helper()
	if dtype == "" {
		dtype = "float32"
	}

	got := keysOf(t, filepath.Join(out, configFile))
	want := keysOf(t, filepath.Join(base, configFile))
	want["torch_dtype"] = dtype
	want["dtype"] = dtype
	want[exportedBy] = exporterName
	delete(want, "transformers_version")
	if !reflect.DeepEqual(got, want) {
		t.Errorf("config.json says %v, want %v", got, want)
	}
}

// Our configuration for a classifier with these labels is the one that transformers
// 4.57.6 wrote.
func TestAClassifierIsReadAsTransformersReadsIt(t *testing.T) {
	for _, tt := range []struct {
		task   tasks.Task
		labels []string
		want   map[string]any
	}{
		{tasks.SeqCls, []string{"negative", "neutral", "positive"}, map[string]any{
			"architectures": []any{"GPT2ForSequenceClassification"}, "problem_type": "single_label_classification",
			"id2label": map[string]any{"0": "negative", "1": "neutral", "2": "positive"},
			"label2id": map[string]any{"negative": 0.0, "neutral": 1.0, "positive": 2.0}, "pad_token_id": 255.0,
		}},
		{tasks.Regression, nil, map[string]any{
			"architectures": []any{"GPT2ForSequenceClassification"}, "problem_type": "regression",
			"id2label": map[string]any{"0": "LABEL_0"}, "label2id": map[string]any{"LABEL_0": 0.0}, "pad_token_id": 255.0,
		}},
		{tasks.CausalLM, nil, map[string]any{
			"architectures": []any{"GPT2LMHeadModel"}, "problem_type": nil, "id2label": nil, "label2id": nil, "pad_token_id": nil,
		}},
	} {
		dir := base(t)
		out := filepath.Join(t.TempDir(), "model")
		if _, err := FullModel(out, dir, Settings{TaskType: tt.task, Labels: tt.labels}, weightsOf(t, dir)); err != nil {
			t.Fatal(err)
		}

		got := keysOf(t, filepath.Join(out, configFile))
		for key, want := range tt.want {
			if !reflect.DeepEqual(got[key], want) {
				t.Errorf("%s: %s is %v, want %v", tt.task, key, got[key], want)
			}
		}
	}
}

func TestAnUnknownFamilyBecomesNoClassifier(t *testing.T) {
	dir := base(t)
	config := `{"model_type": "gpt9", "pad_token_id": 3}`
	if err := os.WriteFile(filepath.Join(dir, configFile), []byte(config), 0o644); err != nil {
		t.Fatal(err)
	}
	_, err := FullModel(filepath.Join(t.TempDir(), "model"), dir, Settings{TaskType: tasks.Regression}, weightsOf(t, dir))
	if err == nil || !strings.Contains(err.Error(), "gpt9") {
		t.Errorf("%v, want an error that names gpt9", err)
	}
}

func TestTheBaseIsNeverReplaced(t *testing.T) {
	dir := base(t)
	tensors := weightsOf(t, dir)
	out := filepath.Join(t.TempDir(), "model")
	if _, err := FullModel(out, dir, Settings{}, tensors); err != nil {
		t.Fatal(err)
	}

	theirs := filepath.Join(t.TempDir(), "theirs")
	if err := os.CopyFS(theirs, os.DirFS("testdata/gpt2")); err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct{ out, base, dtype, want string }{
		{out, out, "", "the base model's directory"}, // The base is protected even if it is an export.
		{theirs, dir, "", "not written by an export"},
		{out, dir, "float8", "save_dtype"},
		{out, filepath.Join(dir, "none"), "", "config.json"},
	} {
		_, err := FullModel(tt.out, tt.base, Settings{SaveDtype: tt.dtype}, tensors)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

func TestNumbersThatFloat16CannotHold(t *testing.T) {
	dir := base(t)
	parent := t.TempDir()
	tensors := weightsOf(t, dir)
	tensors[0].Data[0] = 1e6

	_, err := FullModel(filepath.Join(parent, "model"), dir, Settings{SaveDtype: "float16"}, tensors)
	if err == nil || !strings.Contains(err.Error(), "F16") {
		t.Errorf("1e6 as float16: %v, want an error that names the type", err)
	}
	if left := testtool.NamesIn(t, parent); len(left) > 0 {
		t.Errorf("%q is left", left)
	}
}

// jobOf returns a job that trains an adapter.
func jobOf(a AdapterInfo) job.Spec {
	return job.Spec{
		Model:     job.Model{BaseModel: a.Base},
		Objective: job.Objective{TaskType: a.TaskType, Labels: a.Labels},
		Tuning:    a.Tuning,
	}
}

// saved returns a new store with a checkpoint of tensors.
func saved(t *testing.T, spec job.Spec, tensors []safetensors.Tensor) objstore.Store {
	t.Helper()
	store := &objstore.Mem{}
	m := checkpoint.Manifest{Job: "j1", Step: 7, Digest: sumOf(nil), Spec: spec.Encode()}
	var w []float32
	for _, x := range tensors {
		m.Params = append(m.Params, checkpoint.Param{Name: x.Name, Shape: x.Shape})
		w = append(w, x.Data...)
	}

	moments := make([]float32, len(w))
	state := checkpoint.EncodeState(nil, w, moments, moments, 7)
	m.Hashes = checkpoint.HashesOf(w, moments, moments)
	m.Size = int64(len(state))

	sum, err := checkpoint.PutChunk(t.Context(), store, m.Job, m.Generation, m.Step, state)
	if err != nil {
		t.Fatal(err)
	}
	m.Chunks = []checkpoint.Chunk{{Index: 0, SHA256: sum, Size: m.Size}}
	if _, err := checkpoint.Commit(t.Context(), store, checkpoint.Head{Incarnation: 1, Term: 1}, m); err != nil {
		t.Fatal(err)
	}
	return store
}

func TestWhatIsSavedIsExported_Race(t *testing.T) {
	dir := base(t)
	for _, tt := range []struct {
		spec    job.Spec
		tensors []safetensors.Tensor
		direct  func(out string) (string, error)
	}{
		{jobOf(adapterOf("c_attn")), fixture(t), func(out string) (string, error) { return Adapter(out, adapterOf("c_attn"), fixture(t)) }},
		{jobOf(classifierOf()), tensorsIn(t, "testdata/lora-gpt2-cls"), func(out string) (string, error) {
			return Adapter(out, classifierOf(), tensorsIn(t, "testdata/lora-gpt2-cls"))
		}},
		{job.Spec{
			Model:  job.Model{BaseModel: dir},
			Tuning: job.Tuning{Method: "full"},
			Saving: job.Saving{SaveDtype: "bfloat16"},
		}, weightsOf(t, dir), func(out string) (string, error) {
			return FullModel(out, dir, Settings{SaveDtype: "bfloat16"}, weightsOf(t, dir))
		}},
	} {
		store := saved(t, tt.spec, tt.tensors)
		out := filepath.Join(t.TempDir(), "out")
		direct := filepath.Join(t.TempDir(), "direct")
		got, err := FromStore(t.Context(), store, Job{ID: "j1"}, out, dir)
		if err != nil {
			t.Fatal(err)
		}

		want, err := tt.direct(direct)
		if err != nil || got.SHA256 != want || got.Step != 7 {
			t.Errorf("%s: exported %+v, want step 7 and %s (%v)", tt.spec.Method, got, want, err)
		}
		for _, name := range testtool.NamesIn(t, direct) {
			a, aerr := os.ReadFile(filepath.Join(out, name))
			b, berr := os.ReadFile(filepath.Join(direct, name))
			if aerr != nil || berr != nil || string(a) != string(b) {
				t.Errorf("%s: %s differs from the one written directly (%v, %v)", tt.spec.Method, name, aerr, berr)
			}
		}
	}

	_, err := FromStore(t.Context(), &objstore.Mem{}, Job{ID: "j1"}, filepath.Join(t.TempDir(), "out"), dir)
	if !errors.Is(err, objstore.ErrNotExist) {
		t.Errorf("an empty store: %v, want ErrNotExist", err)
	}
}

// The pad token is the tokenizer's, if it has one.
func TestRowsArePaddedAsTheTokenizerDoes(t *testing.T) {
	dir := base(t)
	out := filepath.Join(t.TempDir(), "model")
	tokenizerDir := t.TempDir()
	if err := tokenizertest.Write(tokenizerDir, "the bell rings", 258, "<|end|>", "<pad>"); err != nil {
		t.Fatal(err)
	}

	tok, err := tokenizer.Open(tokenizerDir, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := tok.Write(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "tokenizer_config.json"), []byte(`{"pad_token": "<pad>"}`), 0o644); err != nil {
		t.Fatal(err)
	}

	if _, err := FullModel(out, dir, Settings{TaskType: tasks.Regression}, weightsOf(t, dir)); err != nil {
		t.Fatal(err)
	}
	want, _ := tok.ID("<pad>")
	if got := keysOf(t, filepath.Join(out, configFile))["pad_token_id"]; got != float64(want) {
		t.Errorf("pad_token_id is %v, want %d", got, want)
	}
}

// Weights that exceed the size of one file are split into several with an index, and keep their values.
func TestALargeModelIsInSeveralFiles(t *testing.T) {
	dir := modelDir("gpt2")
	out := filepath.Join(t.TempDir(), "out")
	whole := filepath.Join(t.TempDir(), "whole")
	tensors := weightsOf(t, dir)
	first, err := writeFullModel(out, dir, Settings{}, tensors, 40_000)
	if err != nil {
		t.Fatal(err)
	}
	sum := first.SHA256

	again, err := writeFullModel(out, dir, Settings{}, tensors, 40_000)
	if err != nil || again.SHA256 != sum {
		t.Errorf("written again: %s, %v; want %s", again.SHA256, err, sum)
	}

	if _, err := FullModel(whole, dir, Settings{}, tensors); err != nil {
		t.Fatal(err)
	}
	if got, err := WeightsSHA256(out); err != nil || got != sum {
		t.Errorf("the files have %s, %v; want %s", got, err, sum)
	}
	if files := testtool.NamesIn(t, out); !slices.Contains(files, safetensors.IndexFile) || slices.Contains(files, safetensors.SingleFile) {
		t.Errorf("files %q", files)
	}

	want := tensorsOfDir(t, whole)
	got := tensorsOfDir(t, out)
	if len(got) != len(want) {
		t.Errorf("%d tensors, want %d", len(got), len(want))
	}
	for name, x := range want {
		if !slices.Equal(got[name].Data, x.Data) {
			t.Errorf("tensor %s is another", name)
		}
	}
}

// Job names can be reused, and HEAD can move. Only the requested job's checkpoint is exported.
func TestCheckpointOfAnotherJobIsNotExported(t *testing.T) {
	store := saved(t, jobOf(adapterOf("c_attn")), fixture(t))
	out := filepath.Join(t.TempDir(), "out")
	for why, want := range map[string]Job{"another job": {ID: "j1", Identity: "ff"}, "has been restored": {ID: "j1", Step: 8}} {
		if _, err := FromStore(t.Context(), store, want, out, ""); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%+v: the error is %v, want %q", want, err, why)
		}
	}
	if _, err := os.Stat(out); err == nil {
		t.Error("the directory was written")
	}
}
