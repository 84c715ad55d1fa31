package model

import (
	"bytes"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/families"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/rng"
	"carillon/methods"
	"carillon/shard"
)

// writeModel copies testdata/gpt2 with its configuration and tensors changed.
func writeModel(t *testing.T, config func(string) string, tensors func([]safetensors.Tensor) []safetensors.Tensor) string {
	t.Helper()
	dir := t.TempDir()
	data, err := os.ReadFile("testdata/gpt2/config.json")
	if err != nil {
		t.Fatal(err)
	}

	files, err := safetensors.OpenDir("testdata/gpt2")
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()

	var all []safetensors.Tensor
	for _, info := range files.Tensors() {
		x := safetensors.Tensor{Name: info.Name, Shape: info.Shape, Data: make([]float32, info.Size())}
		if err := files.Float32(info.Name, x.Data); err != nil {
			t.Fatal(err)
		}
		all = append(all, x)
	}

	var b bytes.Buffer
	if err := safetensors.Write(&b, safetensors.F32, tensors(all)); err != nil {
		t.Fatal(err)
	}

	for name, data := range map[string][]byte{"config.json": []byte(config(string(data))), "model.safetensors": b.Bytes()} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// withConfig copies a model's directory with another config.json.
func withConfig(t *testing.T, dir, config string) string {
	t.Helper()
	out := t.TempDir()
	for name, data := range map[string]string{
		"config.json": config, "model.safetensors": readFile(t, filepath.Join(dir, "model.safetensors")),
	} {
		if err := os.WriteFile(filepath.Join(out, name), []byte(data), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return out
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func identity[T any](x T) T { return x }

func replace(old, new string) func(string) string {
	return func(s string) string { return strings.Replace(s, old, new, 1) }
}

func TestBadDirectoriesAreRefusedByName(t *testing.T) {
	type list = []safetensors.Tensor
	const bias = "transformer.h.1.mlp.c_fc.bias"
	drop := func(x list) list {
		return slices.DeleteFunc(x, func(t safetensors.Tensor) bool { return t.Name == bias })
	}
	add := func(name string, shape ...int) func(list) list {
		size := 1
		for _, d := range shape {
			size *= d
		}
		return func(x list) list {
			return append(x, safetensors.Tensor{Name: name, Shape: shape, Data: make([]float32, size)})
		}
	}

	for _, tt := range []struct {
		name    string
		config  func(string) string
		tensors func(list) list
		want    []string
	}{
		{"unchanged", identity[string], identity[list], nil},
		{"missing tensor", identity[string], drop, []string{"tensor " + bias + " is missing"}},
		{"unknown tensor", identity[string], add("transformer.h.2.ln_1.bias", 32), []string{"transformer.h.2.ln_1.bias is unknown"}},
		{
			"missing and unknown tensor", identity[string], func(x list) list { return add("other", 1)(drop(x)) },
			[]string{"other is unknown", bias + " is missing"},
		},
		{"another width", replace(`"n_inner": null`, `"n_inner": 64`), identity[list], []string{bias, "[128]", "[64]"}},
		{
			"a head that differs", identity[string], add("lm_head.weight", 256, 32),
			[]string{"lm_head.weight differs from transformer.wte.weight"},
		},
		{"unknown family", replace(`"gpt2"`, `"gpt9"`), identity[list], []string{"config.json", `"gpt9"`, "the nearest choice"}},
		{"unknown activation", replace("gelu_new", "swash"), identity[list], []string{"activation_function", `"swash"`}},
		{
			"a classifier without its head", replace("GPT2LMHeadModel", "GPT2ForSequenceClassification"), identity[list],
			[]string{"tensor score.weight is missing"},
		},
		{"far too many layers", replace(`"n_layer": 2`, `"n_layer": 1024`), identity[list], []string{"has 1024 layers", "only 28 tensors"}},
		{"zero heads", replace(`"n_head": 4`, `"n_head": 0`), identity[list], []string{"n_head is 0"}},
		{"odd heads", replace(`"n_head": 4`, `"n_head": 5`), identity[list], []string{"n_embd 32", "n_head 5"}},
		{"wrong type", replace(`"n_embd": 32`, `"n_embd": "32"`), identity[list], []string{"config.json", "n_embd"}},
		{"invalid JSON", func(string) string { return "{" }, identity[list], []string{"config.json"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := writeModel(t, tt.config, tt.tensors)
			m, err := Load(backendtest.Go(t), dir, Options{})
			if tt.want == nil {
				if err != nil {
					t.Fatal(err)
				}
				if err := m.Close(); err != nil {
					t.Error(err)
				}
				return
			}

			if err == nil {
				t.Fatal("the directory was loaded")
			}
			for _, want := range append(tt.want, dir) {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("error %q does not say %q", err, want)
				}
			}
		})
	}
}

// A configuration of a few bytes must not lead to a graph or a vector that fills the memory.
func TestHugeSizesAreRefused(t *testing.T) {
	layers := regexp.MustCompile(`"(n_layers?|num_hidden_layers|num_layers|num_decoder_layers)": *\d+`)
	configs, err := filepath.Glob("testdata/*/config.json")
	if err != nil || len(configs) == 0 {
		t.Fatal(configs, err)
	}

	for _, path := range configs {
		config := layers.ReplaceAllString(readFile(t, path), `"$1": 1000000`)
		if _, _, err := families.Parse([]byte(config)); err == nil || !strings.Contains(err.Error(), "is 1000000; it must be between") {
			t.Errorf("%s with a million layers: %v", path, err)
		}
	}

	m := openModel(t, backendtest.Go(t), "gpt2")
	tiny := job.Bottleneck{Architecture: "seq_bn", ReductionFactor: 1e-9}
	_, err = m.NewSession(Settings{Method: "adapter", Bottleneck: &tiny, LearningRate: 1})
	if err == nil || !strings.Contains(err.Error(), "the method would train") {
		t.Errorf("a tiny reduction factor: %v", err)
	}

	lora := job.LoRA{R: 1, LoraAlpha: 4, TargetModules: []string{"c_attn"}, RankPattern: map[string]int{"h.1.attn.c_attn": 1 << 30}}
	_, err = m.NewSession(Settings{Method: "lora", LoRA: &lora, LearningRate: 1})
	if err == nil || !strings.Contains(err.Error(), "expected at most 96") {
		t.Errorf("a huge rank: %v", err)
	}
}

func TestNaNInAWeightIsNamed(t *testing.T) {
	dir := writeModel(t, identity[string], identity[[]safetensors.Tensor])
	path := filepath.Join(dir, "model.safetensors")
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	bits := math.Float32bits(float32(math.NaN()))
	copy(data[len(data)-4:], []byte{byte(bits), byte(bits >> 8), byte(bits >> 16), byte(bits >> 24)})
	if err := os.WriteFile(path, data, 0o644); err != nil {
		t.Fatal(err)
	}

	m, err := Load(backendtest.Go(t), dir, Options{})
	if err != nil {
		t.Fatal(err)
	}

	for _, method := range []string{"full", "lora"} {
		spec := Settings{Method: method, LoRA: &job.LoRA{R: 2, LoraAlpha: 4, TargetModules: []string{"c_attn"}}}
		_, err := m.NewSession(spec)
		if err == nil || !strings.Contains(err.Error(), "tensor transformer.wte.weight: element 8191 is NaN") {
			t.Errorf("%s: error %v, want one that names transformer.wte.weight", method, err)
		}
	}
}

func TestBadBatchesAreRefused(t *testing.T) {
	s := startSession(t, openModel(t, backendtest.Go(t), "gpt2"), methods.Full{})
	for _, tt := range []struct {
		name   string
		change func(*shard.Batch)
		want   string
	}{
		{"a long row", func(in *shard.Batch) { in.Rows, in.Len = 1, 65 }, "exceed the model's context"},
		{"no rows", func(in *shard.Batch) { in.Rows = 0 }, "is empty"},
		{"a short mask", func(in *shard.Batch) { in.Mask = in.Mask[1:] }, "mask entries"},
		{"a token too large", func(in *shard.Batch) { in.Tokens[3] = 256 }, "token 256 in row"},
		{"a negative token", func(in *shard.Batch) { in.Tokens[3] = -1 }, "token -1 in row"},
		{"a label too large", func(in *shard.Batch) { in.Labels[3] = 256 }, "label 256 in row"},
		{"a negative label", func(in *shard.Batch) { in.Labels[3] = -1 }, "label -1 in row"},
	} {
		in := openFixture(t, "base").batch()
		tt.change(&in)

		_, err := s.Gradient(in, rng.Key{}, make([]float32, s.Size()))
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("a batch with %s: error %v, want %q", tt.name, err, tt.want)
		}
	}

	if err := s.Upload(make([]float32, 3)); err == nil {
		t.Error("three trainables were uploaded")
	}
}

func TestRandomWeightsAndHashes(t *testing.T) {
	be := backendtest.Go(t)
	dir := "testdata/gpt2"
	load := func(o Options) *Model {
		m, err := Load(be, dir, o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { m.Close() })
		return m
	}

	file := load(Options{})
	one := load(Options{ReinitWeights: true, Seed: 1})
	two := load(Options{ReinitWeights: true, Seed: 2})

	hash := func(m *Model) [32]byte {
		sum, err := m.Hash()
		if err != nil {
			t.Fatal(err)
		}
		return sum
	}

	if hash(file) != hash(load(Options{})) || hash(file) == hash(one) || hash(one) == hash(two) {
		t.Errorf("hashes %x (file), %x and %x (random)", hash(file), hash(one), hash(two))
	}

	s := startSession(t, one, methods.Full{})
	flat := s.Initial()
	for _, p := range s.Params() {
		x := flat[p.Offset:][:elements(p.Shape)]
		want := 0.02
		switch {
		case strings.HasSuffix(p.Name, "c_proj.weight"):
			want = 0.01 // 0.02/√(2·layers)
		case strings.HasSuffix(p.Name, "bias"):
			want = 0
		case strings.Contains(p.Name, "ln_"):
			want = 1
		}

		if got := rms(x); math.Abs(got-want) > 0.05*want {
			t.Errorf("%s: root mean square %v, want %v", p.Name, got, want)
		}
	}
}

// A clone of a repository may have weight files that the hub's cache lacks. Both are the same base model.
func TestUnreadWeightsDoNotChangeTheHash(t *testing.T) {
	dir := withConfig(t, "testdata/gpt2", readFile(t, "testdata/gpt2/config.json"))
	want, err := HashDir(dir, Options{})
	if err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(filepath.Join(dir, "model.fp16.safetensors"), []byte("other"), 0o644); err != nil {
		t.Fatal(err)
	}
	if got, err := HashDir(dir, Options{}); err != nil || got != want {
		t.Errorf("%x, %v; want %x", got, err, want)
	}
}

func elements(shape []int) int {
	n := 1
	for _, d := range shape {
		n *= d
	}
	return n
}

func rms(x []float32) float64 {
	sum := 0.0
	for _, v := range x {
		sum += float64(v) * float64(v)
	}
	return math.Sqrt(sum / float64(len(x)))
}
