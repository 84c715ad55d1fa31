package model

import (
	"math"
	"slices"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/nn"
	"carillon/shard"
)

// A new head has one output for each of the job's labels, and follows from seed and name.
func TestLanguageModelGetsAClassifierHead(t *testing.T) {
	spec := Settings{
		Model:     job.Model{BaseModel: "testdata/gpt2"},
		Objective: job.Objective{TaskType: tasks.SeqCls, Labels: []string{"bad", "good"}},
		Tuning:    job.Tuning{Method: "full"},
		Batching:  job.Batching{Seed: 5},
	}

	m := openModel(t, backendtest.Go(t), "gpt2")
	heads := map[string][]float32{}
	for _, method := range []string{"full", "lora"} {
		spec.Method = method
		spec.LoRA = &job.LoRA{R: 2, LoraAlpha: 4, TargetModules: []string{methods.AllLinear}}
		s, err := m.NewSession(spec)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()

		i := slices.IndexFunc(s.Params(), func(p Param) bool { return strings.HasSuffix(p.Name, "score.weight") })
		if i < 0 {
			t.Fatalf("%s trains no head: %v", method, s.Params())
		}

		p := s.Params()[i]
		heads[p.Name] = s.Initial()[p.Offset:][:elements(p.Shape)]
		if want := []int{2, 32}; !slices.Equal(p.Shape, want) || !p.Decay || math.Abs(rms(heads[p.Name])-0.02) > 0.004 {
			t.Errorf("%s: %+v with root mean square %v, want %v and 0.02", method, p, rms(heads[p.Name]), want)
		}

		facts, err := Inspect(spec)
		samePlace := func(a, b Param) bool { return a.Name == b.Name && a.Offset == b.Offset }
		if err != nil || !slices.EqualFunc(facts.Trainables, s.Params(), samePlace) {
			t.Errorf("%s: Inspect finds %d trainable tensors (%v), the session %d", method, len(facts.Trainables), err, len(s.Params()))
		}

		total := facts.Parameters + facts.TrainableSize // the head and the adapter are added
		if method == "full" {
			total = facts.TrainableSize // All parameters are trained.
		}
		if facts.Total != total {
			t.Errorf("%s: Inspect finds %d parameters in all, want %d", method, facts.Total, total)
		}

		in := openFixture(t, "base").batch()
		in.Targets = []int32{1, 0, nn.IgnoreIndex}
		if loss, _, err := s.Loss(in, nil); err != nil || math.Abs(float64(loss)-2*math.Ln2) > 0.3 {
			t.Errorf("%s: loss %v (%v), want about that of guessing, 2·ln 2", method, loss, err)
		}
		if sum, err := s.fingerprint(2, []int{16}, 0, 1, 1); err != nil || sum == [32]byte{} {
			t.Error(err)
		}
	}
	if len(heads["score.weight"]) == 0 || len(heads["base_model.model.score.weight"]) == 0 {
		t.Errorf("the heads are %v", heads)
	}
}

func TestClassWeights(t *testing.T) {
	m := openModel(t, backendtest.Go(t), "gpt2-cls")
	in := openFixture(t, "gpt2-cls/base").batch()
	weights := []float32{0.5, 2, 3}
	s := startTask(t, m, methods.Full{}, task{name: tasks.SeqCls, labels: ownTask(m.arch).labels, outputs: 3, weights: weights})

	want := 0.0
	for r, loss := range openFixture(t, "gpt2-cls/base").facts.Losses {
		want += float64(weights[in.Targets[r]]) * loss
	}
	if loss, _, err := s.Loss(in, nil); err != nil || math.Abs(float64(loss)-want) > 1e-5*want {
		t.Errorf("loss %v (%v), want %v", loss, err, want)
	}
}

// The loss is the sum of squared errors. It is quadratic in the head's weights, so central differences give
// that gradient exactly.
func TestRegressionLossIsSquared(t *testing.T) {
	s := startTask(t, openModel(t, backendtest.Go(t), "gpt2"), loraCase, task{name: tasks.Regression, outputs: 1})
	in := openFixture(t, "base").batch()
	in.Targets = []int32{int32(math.Float32bits(1.5)), nn.IgnoreIndex, int32(math.Float32bits(-2))}

	grad := make([]float32, s.Size())
	loss, err := s.Gradient(in, rng.Key{}, grad)
	if err != nil {
		t.Fatal(err)
	}

	evaluated, outputs, err := s.Evaluate(in, nil)
	if err != nil || evaluated != loss || len(outputs) != 3 {
		t.Fatalf("%v: loss %v, evaluated %v, %d outputs", err, loss, evaluated, len(outputs))
	}

	want := math.Pow(float64(outputs[0])-1.5, 2) + math.Pow(float64(outputs[2])+2, 2)
	if math.Abs(float64(loss)-want) > 1e-5*want {
		t.Errorf("loss %v, want %v of outputs %v", loss, want, outputs)
	}
	checkHeadDerivative(t, s, in, grad)

	in.Targets[0] = int32(math.Float32bits(float32(math.Inf(1))))
	if _, _, err := s.Loss(in, nil); err == nil || !strings.Contains(err.Error(), "row 0 is +Inf") {
		t.Errorf("an infinite target: %v", err)
	}
}

func checkHeadDerivative(t *testing.T, s *Session, in shard.Batch, grad []float32) {
	t.Helper()
	p := s.Params()[slices.IndexFunc(s.Params(), func(p Param) bool { return strings.HasSuffix(p.Name, "score.weight") })]
	at := func(step float32) float64 {
		flat := s.Initial()
		for i := range elements(p.Shape) {
			flat[p.Offset+i] += step * grad[p.Offset+i]
		}
		if err := s.Upload(flat); err != nil {
			t.Fatal(err)
		}

		loss, _, err := s.Loss(in, nil)
		if err != nil {
			t.Fatal(err)
		}
		return float64(loss)
	}

	square := math.Pow(rms(grad[p.Offset:][:elements(p.Shape)]), 2) * float64(elements(p.Shape))
	step := 0.1 / math.Sqrt(square)
	if got := (at(float32(step)) - at(float32(-step))) / (2 * step); math.Abs(got-square) > 1e-3*square {
		t.Errorf("differences along the head's gradient give %v, want %v", got, square)
	}
}

func TestTasksThatDoNotFitAreRefused(t *testing.T) {
	labels := []string{"negative", "neutral", "positive"}
	for _, tt := range []struct {
		dir  string
		spec Settings
		want []string // parts of the error, or nil if the task fits
	}{
		{"gpt2-cls", Settings{}, nil},
		{"gpt2-cls", Settings{TaskType: tasks.SeqCls}, nil},
		{"gpt2-cls", Settings{TaskType: tasks.SeqCls, Labels: labels}, nil},
		{"gpt2-cls", Settings{
			Objective: job.Objective{TaskType: tasks.SeqCls, Labels: []string{"positive", "neutral", "negative"}},
		}, []string{"another order"}},
		{"bert-cls", Settings{TaskType: tasks.MaskedLM}, []string{"needs the head of a language model"}},
		{"gpt2", Settings{}, nil},
		{"gpt2", Settings{TaskType: tasks.SeqCls}, []string{"at least two labels"}},
		{"gpt2", Settings{
			Objective: job.Objective{TaskType: tasks.SeqCls, Labels: labels, ClassWeights: []float64{1, 2}},
		}, []string{"class_weights", "3 labels"}},
		{"gpt2", Settings{TaskType: tasks.Seq2SeqLM}, []string{"seq2seq_lm", "encoder"}},
	} {
		tt.spec.Method = "full"
		tt.spec.BaseModel = "testdata/" + tt.dir

		_, err := Inspect(tt.spec)
		if (err == nil) != (tt.want == nil) {
			t.Errorf("%s, %+v: error %v", tt.dir, tt.spec, err)
		}
		for _, want := range tt.want {
			if err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s: error %q does not say %q", tt.dir, err, want)
			}
		}
	}
}

// The head in the file must fit config.json.
func TestClassifierHeadMustFitTheConfig(t *testing.T) {
	for config, want := range map[string]string{
		`"2": "positive"`:     "", // unchanged
		`"7": "positive"`:     "", // the third label has no name: LABEL_2
		`"num_labels": 2`:     "score.weight has shape [3 32], expected [2 32]",
		`"problem_type": "x"`: `"x" with 3 labels`,
	} {
		data := strings.Replace(readFile(t, "testdata/gpt2-cls/config.json"), `"2": "positive"`, config, 1)
		if !strings.Contains(config, "positive") {
			data = strings.Replace(readFile(t, "testdata/gpt2-cls/config.json"), `"model_type"`, config+`, "model_type"`, 1)
		}

		_, err := Load(backendtest.Go(t), withConfig(t, "testdata/gpt2-cls", data), Options{})
		if !errorMatches(err, want) {
			t.Errorf("%s: %v, want %q", config, err, want)
		}
	}
}

func TestClassifiersCannotGenerate(t *testing.T) {
	s := startSession(t, openModel(t, backendtest.Go(t), "gpt2-cls"), methods.Full{})
	if _, err := s.GenerateGreedy([][]int32{{1, 2}}, 3, -1); err == nil || !strings.Contains(err.Error(), "seq_cls with 3 labels") {
		t.Errorf("a classifier generated text: %v", err)
	}

	in := openFixture(t, "gpt2-cls/base").batch()
	for _, targets := range [][]int32{{1, 2}, {0, 1, 3}, {0, -1, 2}} {
		in.Targets = targets
		if _, _, err := s.Loss(in, nil); err == nil {
			t.Errorf("targets %v were accepted", targets)
		}
	}
}

func TestKindOf(t *testing.T) {
	for dir, want := range map[string]tasks.Base{"gpt2": tasks.Decoder, "bert-cls": tasks.Encoder, "t5": tasks.EncoderDecoder} {
		if got, err := KindOf("testdata/" + dir); err != nil || got != want {
			t.Errorf("%s: %v, %v", dir, got, err)
		}
	}

	for config, want := range map[string]string{
		"[]": "config.json: a JSON array, expected an object",
		`{"model_type": "t5", "is_encoder_decoder": "yes"}`: "config.json: is_encoder_decoder is a JSON string, " +
			"expected true or false",
		`{"model_type": "bart", "is_encoder_decoder": true}`:        `config.json: this model (model_type "bart") is`,
		`{"model_type": "t5", "architectures": ["T5EncoderModel"]}`: "T5EncoderModel has no decoder",
	} {
		if _, err := KindOf(withConfig(t, "testdata/gpt2", config)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: err = %v; want %q", config, err, want)
		}
	}

	for _, dir := range []string{withConfig(t, "testdata/gpt2", "["), t.TempDir()} {
		if _, err := KindOf(dir); err == nil || !strings.Contains(err.Error(), dir) {
			t.Errorf("%v: want an error that names %s", err, dir)
		}
	}
}
