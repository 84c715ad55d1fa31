package model

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/rng"
	"carillon/methods"
	"carillon/model/decoding"
	"carillon/nn"
)

// longContext has room for rows that get blockwise attention.
const longContext = 1152

// openLong opens a model of familyFixtures with a context of longContext tokens.
func openLong(t *testing.T, be *backend.Backend, name string) familyCase {
	t.Helper()

	dir := t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS(filepath.Join(*familyFixtures, "models", name))))

	path := filepath.Join(dir, "config.json")
	config, err := os.ReadFile(path)
	check(t, err)
	fields := nn.FieldsOf(json.RawMessage(config))
	fields["max_position_embeddings"] = fmt.Append(nil, longContext)
	check(t, os.WriteFile(path, fields.JSON(), 0o644))

	m, err := Load(be, dir, Options{})
	check(t, err)
	t.Cleanup(func() { m.Close() })
	return familyCase{Model: m, name: name}
}

// Gemma 2 has grouped queries, capped scores, and a window in every other block.
func TestALongPackedRowMatchesTransformers_XLA(t *testing.T) {
	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		if be.Kind() != backend.Go && os.Getenv(allOnXLA) == "" {
			t.Skipf("XLA runs this case only with %s=1", allOnXLA)
		}

		c := openLong(t, be, "gemma2")
		want := c.fixture(t, "long")
		in := packRows(want.batch())
		if in.Len <= job.MaxDenseAttention {
			t.Fatalf("the row has %d tokens, want more than %d", in.Len, job.MaxDenseAttention)
		}

		checkGradient(t, startTask(t, c.Model, methods.Full{}, packedTask), in, want)
	})
}

func TestLongRowsOfModernBERTMatchTransformers(t *testing.T) {
	testtool.Long(t)

	c := openLong(t, backendtest.Go(t), "modernbert-cls")
	want := c.fixture(t, "long")
	s := startSession(t, c.Model, methods.Full{})

	checkGradient(t, s, want.batch(), want)
}

// A prompt gives the same logits and the same KV cache if it is padded so much that its prefill is blockwise.
func TestALongPrefillEqualsAShortOne(t *testing.T) {
	c := openLong(t, backendtest.Go(t), "gemma2")
	s := startSession(t, c.Model, methods.Prefix{N: 4, Init: "zero"})
	check(t, s.Upload(disturbed(s, rng.Key{1, 2})))

	// The prompt's last attention window reaches back into the first block of queries.
	prompt := c.fixture(t, "long").batch().Tokens[:130]

	twoLogits := func(length int) []float32 {
		g := generation{session: s, config: decoding.Config{MaxNewTokens: 2}, rows: 1, length: length, slots: length}
		batch := g.newTextBatch([][]int32{prompt})
		defer func() { check(t, backend.Free(slices.Concat(append(batch.cache, batch.mask)...)...)) }()

		first, err := batch.prefill()
		check(t, err)
		first = slices.Clone(first)

		second, err := batch.step([]int32{7}, []int32{0})
		check(t, err)
		return append(first, second...)
	}

	want := twoLogits(len(prompt) + 2)
	if off := furthest(twoLogits(job.MaxDenseAttention+1), want); off > logitsTolerance*largest(want) {
		t.Errorf("logits are off by %.2g of at most %.2g", off, largest(want))
	}
}

func TestMemoryIsLinearInTheLengthOfLongRows(t *testing.T) {
	for _, modelType := range []string{"llama", "modernbert"} {
		settings := lora("", "", on(methods.AllLinear)).spec
		settings.BaseModel = t.TempDir()
		settings.ReinitWeights = true
		settings.MicroBatchSize = 1
		settings.GradientCheckpointing = new(true)

		config := `{"model_type": "` + modelType + `", "vocab_size": 256, "hidden_size": 64, "intermediate_size": 64,
			"num_hidden_layers": 1, "num_attention_heads": 8, "max_position_embeddings": 32768}`
		check(t, os.WriteFile(filepath.Join(settings.BaseModel, "config.json"), []byte(config), 0o644))

		least := func(length int) float64 {
			settings.SequenceLen = length
			m, err := MemoryOn(backend.CUDA, settings)
			check(t, err)
			return float64(m.Least)
		}
		if ratio := least(32768) / least(16384); !(ratio < 2.1) {
			t.Errorf("%s: twice the tokens take %.2f times the memory, want 2", modelType, ratio)
		}
	}
}
