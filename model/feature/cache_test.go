package feature

import (
	"slices"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/model"
	"carillon/nn"
	"carillon/shard"
)

// newCache returns an empty cache, and a counter of the texts that the model has read.
func newCache(t *testing.T, m *model.Model, kind, pooling string) (_ Cache, read *int) {
	encoder := must(m.Encoder(pooling, job.InputFormat{}))
	read = new(int)
	t.Cleanup(func() { encoder.Close() })
	features := func(in shard.Batch) ([]float32, error) {
		*read += in.Real
		return encoder.Features(in)
	}

	return Cache{
		Dir:     t.TempDir(),
		Encoder: Encoder{Config: m.Config(), Pooling: pooling, Backend: kind, Features: features},
	}, read
}

func encode(t *testing.T, c Cache, examples []shard.Example) [][]float32 {
	e := must(c.Encode(t.Context(), examples))
	t.Cleanup(func() { e.Close() })
	return e.Texts
}

func TestATextIsEncodedOnceAndWithTheSameBitsInAnyBatch_XLA(t *testing.T) {
	var examples []shard.Example
	for i := range 90 {
		x := shard.Example{Tokens: make([]int32, 1+i%20)}
		for k := range x.Tokens {
			x.Tokens[k] = int32(i + k)
		}
		examples = append(examples, x)
	}

	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		m := must(model.Load(be, tinyBase(t, backendtest.Go(t)), model.Options{}))
		t.Cleanup(func() { m.Close() })
		for _, pooling := range []string{"mean", nn.NoPooling} {
			together, _ := newCache(t, m, be.Kind(), pooling)
			want := encode(t, together, examples)

			inParts, read := newCache(t, m, be.Kind(), pooling)
			encode(t, inParts, examples[43:44])
			encode(t, inParts, slices.Concat(examples[61:], examples[25:70]))
			for i, got := range encode(t, inParts, examples) {
				if len(got) == 0 || !slices.Equal(got, want[i]) {
					t.Fatalf("pooling %s, text %d: %v, and in another batch %v", pooling, i, got, want[i])
				}
			}

			if *read != len(examples) {
				t.Errorf("pooling %s: the model has read %d texts; want %d", pooling, *read, len(examples))
			}
		}
	})
}

func TestSegmentsArePartOfAText(t *testing.T) {
	text := shard.Example{Tokens: []int32{1, 2, 1}}
	pair := shard.Example{Tokens: []int32{1, 2}, Starts: []int32{1}}
	if idOf(text) == idOf(pair) || idOf(pair) == idOf(shard.Example{Tokens: pair.Tokens}) {
		t.Error("different inputs have the same ID")
	}
}
