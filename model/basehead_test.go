package model

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/tasks"
)

// withHead copies a classifier from testdata, and replaces its head and pooler with one layer of n outputs. It
// sets the class in config.json, and appends keys to that file.
func withHead(t *testing.T, dir, class, keys, layer string, n int) string {
	t.Helper()
	out := copyModel(t, dir, func(all []safetensors.Tensor) []safetensors.Tensor {
		old := regexp.MustCompile(`classifier|score|pooler`)
		all = slices.DeleteFunc(all, func(x safetensors.Tensor) bool { return old.MatchString(x.Name) })
		if strings.HasSuffix(class, "ForTokenClassification") {
			all = append(all, safetensors.Tensor{Name: layer + ".bias", Shape: []int{n}, Data: make([]float32, n)})
		}
		return append(all, safetensors.Tensor{Name: layer + ".weight", Shape: []int{n, 32}, Data: slices.Repeat([]float32{0.5}, n*32)})
	})

	config := strings.TrimSpace(readFile(t, filepath.Join(out, "config.json")))
	config = strings.TrimSuffix(config, "}") + `, "architectures": ["` + class + `"]` + keys + "}"
	if err := os.WriteFile(filepath.Join(out, "config.json"), []byte(config), 0o644); err != nil {
		t.Fatal(err)
	}
	return out
}

func TestAnyHeadCanBeLeftOut(t *testing.T) {
	classes := Settings{TaskType: tasks.SeqCls, Labels: []string{"a", "b"}}
	for _, tt := range []struct {
		dir, class, keys, layer string
		spec                    Settings
		note                    string
	}{
		{
			"bert-cls", "BertForQuestionAnswering", "", "qa_outputs", classes,
			"BertForQuestionAnswering is replaced by a new one for seq_cls with 2 labels (a, b)",
		},
		{"bert-cls", "BertForRanking", "", "ranker.out", classes, "BertForRanking is replaced"},
		{"roberta-cls", "RobertaForMultipleChoice", "", "classifier", classes, "is replaced"},
		{"distilbert-cls", "DistilBertForQuestionAnswering", `, "sinusoidal_pos_embds": true`, "qa_outputs", classes, "is replaced"},
		{
			"bert-cls", "BertForTokenClassification", "", "classifier", classes,
			"token_cls with 3 labels (negative, neutral, positive) is replaced",
		},
		{"gpt2-cls", "GPT2ForSequenceClassification", `, "problem_type": "multi_label_classification"`, "score", classes, "is replaced"},
		{"gpt2-cls", "GPT2DoubleHeadsModel", "", "multiple_choice_head.summary", Settings{
			Objective: job.Objective{TaskType: tasks.CausalLM},
		}, "is not used"},
		{"t5", "T5ForSequenceClassification", "", "classification_head.out_proj", Settings{
			Objective: job.Objective{TaskType: tasks.Seq2SeqLM},
		}, "is not used"},
	} {
		tt.spec.Method = "full"
		tt.spec.BaseModel = withHead(t, tt.dir, tt.class, tt.keys, tt.layer, 3)
		if f, err := Inspect(tt.spec); err != nil || !strings.Contains(f.HeadNote, tt.note) || f.NewPooler != (tt.dir == "bert-cls") {
			t.Errorf("%s: %q, new pooler %v, %v; want %q", tt.class, f.HeadNote, f.NewPooler, err, tt.note)
		}
	}

	spec := Settings{
		Model:  job.Model{BaseModel: withHead(t, "gpt2-cls", "GPT2ForQuestionAnswering", "", "qa_outputs", 2)},
		Tuning: job.Tuning{Method: "full"},
	}
	if _, err := Inspect(spec); err == nil || !strings.Contains(err.Error(), "(GPT2ForQuestionAnswering) is not supported") {
		t.Errorf("as it is: %v", err)
	}

	spec.BaseModel = withHead(t, "gpt2-cls", "GPT2ForQuestionAnswering", "", "transformer.extra", 2)
	spec.TaskType = tasks.CausalLM
	if _, err := Inspect(spec); err == nil || !strings.Contains(err.Error(), "transformer.extra.weight is unknown") {
		t.Errorf("a tensor outside the head: %v", err)
	}
}

func TestAHeadIsKeptOnlyForItsClasses(t *testing.T) {
	one := withHead(t, "gpt2-cls", "GPT2ForSequenceClassification", `, "num_labels": 1, "problem_type": null`, "score", 1)
	three := withHead(t, "gpt2-cls", "GPT2ForSequenceClassification", "", "score", 3) // negative, neutral, positive
	for _, tt := range []struct {
		dir, labels string
		rows        []float32 // the value in each row of the head, or nil for a new head
		note        string
	}{
		{three, "Negative Neutral Positive", []float32{0.5, 0.5, 0.5}, "(negative, neutral, positive) is kept"},
		{three, "0 1 2", []float32{0.5, 0.5, 0.5}, "is kept, and trained further for seq_cls with 3 labels (0, 1, 2)"},
		{three, "Positive Neutral Negative", nil, "is replaced"},
		{three, "x y z", nil, "is replaced"},
		{three, "0 1", nil, "is replaced"},
		{three, "", nil, "is replaced by a new one for regression"},
		{one, "", []float32{0.5}, "is kept"},
		{one, "0 1", []float32{0, 0.5}, "the logit of class 1"},
		{one, "ham spam", nil, "is replaced"},
	} {
		spec := Settings{
			Model:     job.Model{BaseModel: tt.dir},
			Objective: job.Objective{TaskType: tasks.SeqCls, Labels: strings.Fields(tt.labels)},
			Tuning:    job.Tuning{Method: "bitfit"},
		}
		if tt.labels == "" {
			spec.TaskType = tasks.Regression
		}

		f, err := Inspect(spec)
		if err != nil || !strings.Contains(f.HeadNote, tt.note) {
			t.Fatalf("%q: %q, %v; want %q", tt.labels, f.HeadNote, err, tt.note)
		}

		head := initialValues(t, spec, "score.weight")
		var want []float32
		for _, x := range tt.rows {
			want = append(want, slices.Repeat([]float32{x}, 32)...)
		}

		asExpected := slices.Equal(head, want)
		if tt.rows == nil {
			// A new head has small random values.
			asExpected = largest(head) > 0 && largest(head) < 0.1
		}
		if !asExpected {
			t.Errorf("%q: the head starts as %v", tt.labels, head)
		}
	}
}

func TestOnlyANewHeadStartsAtTheJobsBias(t *testing.T) {
	bias := []float32{-1, -2, -3}
	for _, tt := range []struct {
		dir, name string
		task      tasks.Task
		labels    string
		isNew     bool
	}{
		{"bert-cls", "classifier.bias", tasks.SeqCls, "negative neutral positive", false},
		{"bert-cls", "classifier.bias", tasks.SeqCls, "x y z", true},
		{"roberta-cls", "classifier.out_proj.bias", tasks.MultiLabel, "x y z", true},
		{"gpt2-cls", "classifier.bias", tasks.TokenCls, "x y z", true},
	} {
		dir := filepath.Join("testdata", tt.dir)
		spec := Settings{
			Model:     job.Model{BaseModel: dir},
			Objective: job.Objective{TaskType: tt.task, Labels: strings.Fields(tt.labels), HeadBias: bias},
			Tuning:    job.Tuning{Method: "bitfit"},
		}
		if got := initialValues(t, spec, tt.name); slices.Equal(got, bias) != tt.isNew || !HeadHasBias(dir, tt.task) {
			t.Errorf("%+v: the bias starts as %v", tt, got)
		}
		if KeepsHead(spec) == tt.isNew {
			t.Errorf("%+v: KeepsHead is %v", tt, tt.isNew)
		}
	}
}

func TestOnlyTheOutputLayerHasTheHeadLearningRate(t *testing.T) {
	m, err := Load(backendtest.Go(t), "testdata/roberta-cls", Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()

	s, err := m.NewSession(Settings{
		Objective:    job.Objective{TaskType: tasks.SeqCls},
		Tuning:       job.Tuning{Method: "full", LayerLRDecay: 1},
		LearningRate: 0.25, HeadLearningRate: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	rates := map[string]float64{}
	for _, p := range s.Params() {
		if p.Rate > 1 {
			rates[p.Name] = p.Rate
		}
	}
	if want := map[string]float64{"classifier.out_proj.weight": 4, "classifier.out_proj.bias": 4}; !maps.Equal(rates, want) {
		t.Errorf("rates %v, want %v", rates, want)
	}
}

// initialValues returns the initial values of a trainable parameter.
func initialValues(t *testing.T, spec Settings, name string) []float32 {
	t.Helper()
	m, err := Load(backendtest.Go(t), spec.BaseModel, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()

	s, err := m.NewSession(spec)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	p := s.Params()[slices.IndexFunc(s.Params(), func(p Param) bool { return p.Name == name })]
	return s.Initial()[p.Offset:][:elements(p.Shape)]
}
