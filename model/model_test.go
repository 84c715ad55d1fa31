package model

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/methods"
	"carillon/nn"
)

// The methods of the fixtures' cases.
var (
	loraCase      = loraOf(job.LoRA{R: 4, LoraAlpha: 8, TargetModules: []string{"c_attn"}})
	loraAllLinear = loraOf(job.LoRA{R: 4, LoraAlpha: 8, TargetModules: []string{methods.AllLinear}})
)

// loraOf returns method lora with valid settings.
func loraOf(l job.LoRA) nn.Method {
	m, err := methods.New(methods.Settings{Method: "lora", LoRA: &l})
	if err != nil {
		panic(err)
	}
	return m
}

// The trainable parameters are in the order in which the model reads them, so that a range of the flat vector
// corresponds to consecutive layers.
func TestFlatOrderFollowsTheModel(t *testing.T) {
	place := func(name string) int { // embeddings, layer 0, layer 1, ..., final norm
		if strings.Contains(name, "ln_f") {
			return 1000
		}
		at := strings.Index(name, ".h.")
		if at < 0 {
			return -1
		}

		var layer int
		if _, err := fmt.Sscanf(name[at:], ".h.%d.", &layer); err != nil {
			t.Fatal(err)
		}
		return layer
	}

	be := backendtest.Go(t)
	for _, method := range []nn.Method{methods.Full{}, loraAllLinear} {
		s := startSession(t, openModel(t, be, "gpt2"), method)
		offset := 0
		for i, p := range s.Params() {
			if i > 0 && place(s.Params()[i-1].Name) > place(p.Name) {
				t.Errorf("%q comes before %q", s.Params()[i-1].Name, p.Name)
			}
			if p.Offset != offset {
				t.Errorf("%s begins at %d, want %d", p.Name, p.Offset, offset)
			}
			offset += nn.Decl{Shape: p.Shape}.Size()
			if wantDecay := len(p.Shape) > 1; p.Decay != wantDecay {
				t.Errorf("%s: decay %v, want %v", p.Name, p.Decay, wantDecay)
			}
		}
		if offset != s.Size() {
			t.Errorf("the trainables have %d elements, Size is %d", offset, s.Size())
		}
	}
}

// Method full starts from the file, LoRA from values that follow from seed and name.
func TestInitialValues(t *testing.T) {
	be := backendtest.Go(t)
	m := openModel(t, be, "gpt2")
	lora := startSession(t, m, loraCase)
	flat := lora.Initial()

	for _, p := range lora.Params() {
		x := flat[p.Offset:][:p.Shape[0]*p.Shape[1]]
		switch isA := p.Shape[0] == 4; {
		case isA && (largest(x) > 1/math.Sqrt(32) || largest(x) < 0.9/math.Sqrt(32)):
			t.Errorf("%s: largest %v, want nearly 1/√32", p.Name, largest(x))
		case !isA && largest(x) != 0:
			t.Errorf("%s: largest %v, want 0", p.Name, largest(x))
		}
	}
	if !slices.Equal(flat, lora.Initial()) {
		t.Error("Initial gives other values the second time")
	}

	full := startSession(t, m, methods.Full{})
	logits, err := full.Logits(openFixture(t, "base").batch())
	if err != nil {
		t.Fatal(err)
	}
	with, err := lora.Logits(openFixture(t, "base").batch())
	if err != nil {
		t.Fatal(err)
	}
	if d := furthest(with, logits); d > 1e-5 {
		t.Errorf("with LoRA in its first state the logits differ by %g", d)
	}
}

func TestReadBack_XLA(t *testing.T) {
	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		s := startSession(t, openModel(t, be, "gpt2"), methods.Full{})
		flat := s.Initial()
		for i := range flat {
			flat[i] = float32(i)
		}
		if err := s.Upload(flat); err != nil {
			t.Fatal(err)
		}

		for _, p := range s.Params() {
			got, err := s.ReadBack(p.Name)
			if err != nil {
				t.Fatal(err)
			}
			if want := flat[p.Offset:][:nn.Decl{Shape: p.Shape}.Size()]; !slices.Equal(got, want) {
				t.Errorf("%s was read back as %v…, want %v…", p.Name, got[:1], want[:1])
			}
		}

		if _, err := s.ReadBack("no such"); err == nil {
			t.Error("a trainable that does not exist was read back")
		}
	})
}

func TestLayerLRDecay(t *testing.T) {
	for dir, want := range map[string]map[string]float64{
		"bert-cls": {
			"bert.embeddings.LayerNorm.bias": 0.125, "bert.encoder.layer.0.output.dense.bias": 0.25,
			"bert.encoder.layer.1.output.dense.bias": 0.5, "bert.pooler.dense.weight": 1, "classifier.weight": 1,
		},
		"families/models/lfm2": {"model.embed_tokens.weight": 0.0625, "model.embedding_norm.weight": 1}, // LFM2's final norm
	} {
		facts, err := Inspect(Settings{
			Model:  job.Model{BaseModel: "testdata/" + dir},
			Tuning: job.Tuning{Method: "full", LayerLRDecay: 0.5},
		})
		check(t, err)

		got := map[string]float64{}
		for _, p := range facts.Trainables {
			if want[p.Name] != 0 {
				got[p.Name] = p.Rate
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("rates %v, want %v", got, want)
		}
	}
}
