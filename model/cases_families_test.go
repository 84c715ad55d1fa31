package model

import (
	"encoding/json"
	"errors"
	"flag"
	"maps"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gomlx/gomlx/core/graph"
	"gonum.org/v1/gonum/stat"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/families"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/model/decoding"
	"carillon/nn"
	"carillon/shard"
)

var familyFixtures = flag.String("families", "testdata/families", "what testdata/families/generate.py has written")

// familyModels returns the names of the models in familyFixtures.
func familyModels(t *testing.T) (names []string) {
	entries, err := os.ReadDir(filepath.Join(*familyFixtures, "models"))
	if err != nil || len(entries) < 18 {
		t.Fatalf("%d models, want at least 18; %v", len(entries), err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// familyCase is a model of familyFixtures.
type familyCase struct {
	*Model
	name string
}

// openFamily opens a model with one of its configuration files.
func openFamily(t *testing.T, be *backend.Backend, name, config string) familyCase {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(*familyFixtures, "models", name))); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(dir, config), filepath.Join(dir, "config.json")); err != nil {
		t.Fatal(err)
	}

	m, err := Load(be, dir, Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })

	if name == "embeddinggemma" {
		m.arch = meanAsLogits{m.arch}
	}
	return familyCase{m, name}
}

// meanAsLogits turns an embedding model into a classifier whose logits are the mean embedding, as the fixtures do.
type meanAsLogits struct{ families.Architecture }

func (a meanAsLogits) Classes() []string  { return make([]string, a.Describe().Width) }
func (meanAsLogits) HeadTask() tasks.Task { return tasks.SeqCls }
func (meanAsLogits) Score(_ nn.Params, x *graph.Node, s nn.Sequence, _ int) *graph.Node {
	return nn.Poolings["mean"](x, s)
}

// fixture opens a case, and renames its tensors to the model's parameter names.
func (c familyCase) fixture(t *testing.T, name string) fixture {
	f := readFixture(t, filepath.Join(*familyFixtures, "cases", c.name, name))
	prefix := regexp.MustCompile(`^(grad|init)/(base_model\.model\.)?`)
	for key, values := range maps.Clone(f.tensors) {
		if start := prefix.FindString(key); start != "" {
			delete(f.tensors, key)
			param := c.arch.Describe().ParamName(key[len(start):])
			f.tensors[start+param] = values

			// The keys' bias shifts all scores of a query equally, so its gradient is zero.
			if strings.HasSuffix(param, "attn.k.bias") {
				f.facts.Zero = append(f.facts.Zero, param)
			}
		}
	}
	return f
}

// targets returns those of the fixture "lora".
func (c familyCase) targets() job.LoRA {
	if c.arch.Describe().Experts > 0 {
		return onExperts
	}
	return on(methods.AllLinear)
}

func TestFamiliesMatchTransformers5_XLA(t *testing.T) {
	for _, name := range familyModels(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if os.Getenv(allOnXLA) == "" {
				checkFamily(t, backendtest.Go(t), name)
				return
			}
			backendtest.Each(t, func(t *testing.T, be *backend.Backend) { checkFamily(t, be, name) })
		})
	}
}

func checkFamily(t *testing.T, be *backend.Backend, name string) {
	c := openFamily(t, be, name, "config.json")
	base := c.fixture(t, "base")
	tuned := c.fixture(t, "lora")
	in := base.batch()

	whole := full(name, "base")
	whole.spec.RouterAuxLossCoef = new(0.0)
	s := whole.start(t, c.Model, base)
	checkOutputs(t, s, in, base)
	checkGradient(t, s, in, base)

	adapted := lora(name, "lora", c.targets()).start(t, c.Model, tuned)
	checkOutputs(t, adapted, in, tuned)
	checkGradient(t, adapted, in, tuned)

	if _, err := os.Stat(filepath.Join(c.dir, "config-v4.json")); err == nil {
		checkOutputs(t, startSession(t, openFamily(t, be, name, "config-v4.json").Model, methods.Full{}), in, base)
	}

	if !s.Task().Generates() {
		return
	}

	c.checkGreedyTokens(t, s)
	checkSteps(t, adapted, [][]int32{{9}, {100, 3, 50, 61, 72, 83, 94, 105, 16, 27, 38}})

	// No state leaks between packed examples, and recomputed blocks lose no gradient of shared keys and values.
	c.config.Context = in.Rows * in.Len // positions start again in each segment
	recomputing := task{name: tasks.CausalLM, reading: packedTask.reading, recomputeFrom: job.AllLengths}
	checkGradient(t, startTask(t, c.Model, methods.Full{}, recomputing), packRows(in), base)
}

func (c familyCase) checkGreedyTokens(t *testing.T, s *Session) {
	var texts []struct{ Prompt, Tokens []int32 }
	data, err := os.ReadFile(filepath.Join(*familyFixtures, "cases", c.name, "generate.json"))
	if err := errors.Join(err, json.Unmarshal(data, &texts)); err != nil {
		t.Fatal(err)
	}

	var prompts, want [][]int32
	for _, text := range texts {
		prompts = append(prompts, text.Prompt)
		want = append(want, text.Tokens)
	}

	if got, err := s.Generate(prompts, decoding.Config{MaxNewTokens: 12, StopToken: -1}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("greedy tokens %v (%v), want %v", got, err, want)
	}
}

// A chunked loss still applies the model's scale and soft cap to the logits.
func TestPartsOfTheLossScaleTheLogits(t *testing.T) {
	override(t, &logitsLimit, 256*20)
	for _, name := range []string{"granite", "gemma2"} {
		c := openFamily(t, backendtest.Go(t), name, "config.json")
		want := c.fixture(t, "base")
		checkGradient(t, startSession(t, c.Model, methods.Full{}), want.batch(), want)
	}
}

// Frozen per-layer embeddings take no memory of the device, however many there are.
func TestPerLayerEmbeddingsStayOnTheHost(t *testing.T) {
	config, err := os.ReadFile("testdata/families/models/gemma4-e/config.json")
	if err != nil {
		t.Fatal(err)
	}

	memory := func(rows string) Memory {
		fields := nn.FieldsOf(json.RawMessage(config))
		spec := lora("", "", on(methods.AllLinear)).spec
		fields["vocab_size_per_layer_input"] = json.RawMessage(rows)
		spec.BaseModel = t.TempDir()
		spec.ReinitWeights = true
		spec.MicroBatchSize = 1
		spec.SequenceLen = 16
		if err := os.WriteFile(filepath.Join(spec.BaseModel, "config.json"), fields.JSON(), 0o644); err != nil {
			t.Fatal(err)
		}

		m, err := MemoryOn(backend.CUDA, spec)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}

	small := memory("256")
	large := memory("16000000")
	if !reflect.DeepEqual(small, large) {
		t.Errorf("memory %+v with a large table, want %+v", large, small)
	}
}

// openSmooth opens a model whose gradient changes little with rounding.
//
// A head of a delta net that forgets at once returns (q·k)·v, which its norm turns into sign(q·k)·v. With random weights, the few
// tokens with q·k near 0 dominate the gradient, and any rounding changes it by tens of percent. A larger epsilon smooths that step.
func openSmooth(t *testing.T, be *backend.Backend, name string) familyCase {
	t.Helper()
	if name != "qwen3_5" {
		return openFamily(t, be, name, "config.json")
	}

	m, err := Load(be, changedCopy(t, "families/models/"+name, `{"rms_norm_eps": 0.01}`), Options{})
	check(t, err)
	t.Cleanup(func() { m.Close() })
	return familyCase{Model: m, name: name}
}

// With bf16 on a device, LoRA's gradient has nearly the same direction as in float32. With a base model in 8 or
// 4 bits, it equals the gradient for the dequantized weights exactly.
func TestFamiliesInLowerPrecision(t *testing.T) {
	testtool.Long(t)
	for _, name := range familyModels(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run := func(c familyCase, bf16 bool) (all []float64, loss float32) {
				adapter := lora(name, "lora", c.targets())
				adapter.spec.BF16 = new(bf16)
				f := c.fixture(t, "lora")
				s := adapter.start(t, c.Model, f)

				grad := make([]float32, s.Size())
				loss, err := s.Gradient(f.batch(), rng.Key{}, grad)
				check(t, err)

				for _, x := range grad {
					all = append(all, float64(x))
				}
				return all, loss
			}
			gradient := func(bf16 bool) []float64 {
				all, _ := run(openSmooth(t, backendtest.FakeGPUOnGo(t, 0), name), bf16)
				return all
			}

			if r := stat.Correlation(gradient(true), gradient(false), nil); !(0.95 < r && r < 1) {
				t.Errorf("correlation %.4f with bf16, want above 0.95, and below 1 because of rounding", r)
			}

			// The loss is smooth, so it is compared with the model's own configuration.
			loss := func(bf16 bool) float64 {
				_, loss := run(openFamily(t, backendtest.FakeGPUOnGo(t, 0), name, "config.json"), bf16)
				return float64(loss)
			}
			if half, full := loss(true), loss(false); !(math.Abs(half-full) <= 0.02*math.Abs(full)) {
				t.Errorf("the loss is %v with bf16, want %v within 2 %%", half, full)
			}

			for _, bits := range []int{8, 4} {
				wantExpandedBits(t, backendtest.Go(t), filepath.Join(*familyFixtures, "models", name), bits)
			}
		})
	}
}

// Banded attention gives the same result as a dense mask. Padding makes the rows long enough to use the bands.
func TestLongRowsOfEncoders(t *testing.T) {
	for _, name := range []string{"modernbert-cls", "embeddinggemma"} {
		c := openFamily(t, backendtest.Go(t), name, "config.json")
		want := c.fixture(t, "base")
		short := want.batch()

		long := shard.Batch{Rows: 3, Len: short.Len + 25, Targets: short.Targets}
		padding := make([]int32, 25)
		for r := range 3 {
			long.Tokens = slices.Concat(long.Tokens, short.Tokens[r*short.Len:][:short.Len], padding)
			long.Mask = slices.Concat(long.Mask, short.Mask[r*short.Len:][:short.Len], padding)
		}

		checkGradient(t, startSession(t, c.Model, methods.Full{}), long, want)
	}
}
