package export_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/families"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/model"
	"carillon/model/backend/backendtest"
	"carillon/model/export"
	"carillon/shard"
)

// Each row of families.ByModelType opens a directory of testdata, trains a step, and is exported
// as a model that opens again: a classifier, if the family has one.
func TestEachFamilyIsTrainedAndExported(t *testing.T) {
	for modelType, family := range families.ByModelType {
		t.Run(modelType, func(t *testing.T) {
			base := dirOf(t, modelType, family.Class+family.Heads[0])
			spec := job.Spec{Method: "full", TaskType: job.SeqCls, Labels: []string{"bad", "good", "odd"}}
			class := family.Class + "ForSequenceClassification"
			if !slices.Contains(family.Heads, "ForSequenceClassification") {
				spec, class = job.Spec{Method: "full"}, family.Class+family.Heads[0]
			}
			tensors := trainStep(t, base, spec)
			for _, x := range tensors {
				if head, _, _ := strings.Cut(x.Name, "."); !strings.HasPrefix(x.Name, family.Root) &&
					!slices.Contains([]string{"classifier", "pre_classifier", "score"}, head) {
					t.Errorf("%s does not begin with the family's root %q", x.Name, family.Root)
				}
			}
			out := filepath.Join(t.TempDir(), "model")
			if _, err := export.FullModel(out, base, spec, tensors); err != nil {
				t.Fatal(err)
			}
			if got := configOf(t, out).Architectures; !slices.Equal(got, []string{class}) {
				t.Errorf("architectures are %q, want %s", got, class)
			}
			if again := trainStep(t, out, spec); len(again) != len(tensors) {
				t.Errorf("the exported model trains %d tensors, want %d", len(again), len(tensors))
			}
		})
	}
}

type modelConfig struct {
	ModelType     string   `json:"model_type"`
	Architectures []string `json:"architectures"`
}

func configOf(t *testing.T, dir string) (c modelConfig) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(dir, "config.json"))
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// dirOf returns a model of a family and class among those of the model tests.
func dirOf(t *testing.T, modelType, class string) string {
	t.Helper()
	configs, err := filepath.Glob("../testdata/*/config.json")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range configs {
		if c := configOf(t, filepath.Dir(path)); c.ModelType == modelType && slices.Equal(c.Architectures, []string{class}) {
			return filepath.Dir(path)
		}
	}
	t.Fatalf("model/testdata has no %s: add a small one", class)
	return ""
}

// trainStep returns the trained tensors of a model after a step against the gradient.
func trainStep(t *testing.T, dir string, spec job.Spec) (tensors []safetensors.Tensor) {
	t.Helper()
	m, err := model.Load(backendtest.Go(t), dir, model.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	s, err := m.NewSession(spec)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	in := shard.Batch{
		Rows: 1, Len: 4, Tokens: []int32{5, 6, 7, 8}, Labels: []int32{5, 6, 7, 8}, Mask: []int32{1, 1, 1, 1}, Targets: []int32{1},
	}
	if spec.TaskType == "" {
		in.Targets, in.DecoderTokens, in.TargetLen = []int32{5, 6}, []int32{0, 5}, 2
	}
	flat, grad := s.Initial(), make([]float32, s.Size())
	if err := s.Upload(flat); err != nil {
		t.Fatal(err)
	}
	if loss, err := s.Gradient(in, job.RandomKey{}, grad); err != nil || !(loss > 0) {
		t.Fatalf("loss %v, %v", loss, err)
	}
	for _, p := range s.Params() {
		x := safetensors.Tensor{Name: p.Name, Shape: p.Shape}
		for i := range (safetensors.Info{Shape: p.Shape}).Size() {
			x.Data = append(x.Data, flat[p.Offset+i]-0.01*grad[p.Offset+i])
		}
		tensors = append(tensors, x)
	}
	return tensors
}
