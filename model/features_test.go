package model

import (
	"math"
	"slices"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/nn"
	"carillon/shard"
)

// features returns the vectors of a batch.
func features(t *testing.T, m *Model, pooling string, in shard.Batch) []float32 {
	t.Helper()
	e, err := m.Encoder(pooling, job.InputFormat{})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()

	x, err := e.Features(in)
	if err != nil {
		t.Fatal(err)
	}
	return x
}

// The vectors equal the inputs of transformers' classifiers.
func TestFeaturesMatchTheReference_XLA(t *testing.T) {
	for name, pooling := range map[string]string{"gpt2-cls": "last", "roberta-cls": "cls", "distilbert-cls": "cls", "bert-cls": "cls"} {
		t.Run(name, func(t *testing.T) {
			if name != "bert-cls" {
				checkFeatures(t, backendtest.Go(t), name, pooling)
				return
			}
			backendtest.Each(t, func(t *testing.T, be *backend.Backend) { checkFeatures(t, be, name, pooling) })
		})
	}
}

func checkFeatures(t *testing.T, be *backend.Backend, name, pooling string) {
	t.Helper()
	m := openModel(t, be, name)
	want := openFixture(t, name+"/feature")
	got := features(t, m, pooling, want.batch())
	ref := want.floats("features")

	if name == "bert-cls" {
		got = bertPooler(t, m, got)
	}
	if d := furthest(got, ref) / largest(ref); d > logitsTolerance {
		t.Errorf("features differ by %.2g of the largest, want at most %g", d, logitsTolerance)
	}
}

// bertPooler applies BERT's pooler to rows: the fixture's features are its outputs.
func bertPooler(t *testing.T, m *Model, rows []float32) (y []float32) {
	t.Helper()
	w, err := baseValues{m}.Weight("bert.pooler.dense.weight") // [out, in]
	if err != nil {
		t.Fatal(err)
	}
	b, err := baseValues{m}.Weight("bert.pooler.dense.bias")
	if err != nil {
		t.Fatal(err)
	}

	for row := range slices.Chunk(rows, len(b)) {
		for o := range b {
			sum := float64(b[o])
			for i, x := range row {
				sum += float64(w[o*len(b)+i]) * float64(x)
			}
			y = append(y, float32(math.Tanh(sum)))
		}
	}
	return y
}

// Padding, other rows and a longer batch change only the last bits of a text's mean.
func TestMeanIgnoresPadding(t *testing.T) {
	m := openModel(t, backendtest.Go(t), "bert-cls")
	short := shard.Batch{Rows: 1, Len: 3, Tokens: []int32{5, 6, 7}, Mask: []int32{1, 1, 2}}
	long := shard.Batch{Rows: 2, Len: 5, Tokens: []int32{5, 6, 7, 9, 9, 0, 0, 0, 0, 0}, Mask: []int32{1, 1, 2, 0, 0, 0, 0, 0, 0, 0}}

	a := features(t, m, "mean", short)
	b := features(t, m, "mean", long)
	if d := furthest(a, b[:len(a)]); d > 1e-5 {
		t.Errorf("with padding the mean is off by %.2g", d)
	}
	if again := features(t, m, "mean", long); !slices.Equal(b, again) {
		t.Error("the same batch gives other bits")
	}
	if slices.ContainsFunc(b[len(a):], func(x float32) bool { return x-x != 0 }) {
		t.Error("a row without tokens is not finite")
	}
}

func TestBadEncoderInputsAreRefused(t *testing.T) {
	m := openModel(t, backendtest.Go(t), "bert-cls")
	if _, err := m.Encoder("min", job.InputFormat{}); !errorMatches(err, `pooling "min" is unknown`) {
		t.Errorf("pooling min: error %v", err)
	}

	e, err := m.Encoder("mean", job.InputFormat{})
	if err != nil {
		t.Fatal(err)
	}

	for want, in := range map[string]shard.Batch{
		"not in the vocabulary":      {Rows: 1, Len: 1, Tokens: []int32{nn.IgnoreIndex}, Mask: []int32{1}},
		"1 mask entries":             {Rows: 1, Len: 2, Tokens: []int32{1, 1}, Mask: []int32{1}},
		"exceed the model's context": {Rows: 1, Len: 5000, Tokens: make([]int32, 5000), Mask: make([]int32, 5000)},
		"is empty":                   {},
	} {
		if _, err := e.Features(in); !errorMatches(err, want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}
