package export

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/checkpoint"
	"carillon/families"
	"carillon/internal/safetensors"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/model"
	"carillon/shard"
)

// result is an adapter or a full model, with its logits for the tokens 5 to 16.
type result struct {
	Dir, Base, Class string
	Logits           []float32
}

// familyMethods are the methods that each family either exports or refuses with a reason.
var familyMethods = []job.Spec{
	{Tuning: job.Tuning{Method: "full"}},
	{Tuning: job.Tuning{Method: "lora", LoRA: &job.LoRA{R: 8, LoraAlpha: 8, TargetModules: []string{methods.AllLinear}}}},
	{Tuning: job.Tuning{Method: "ia3", IA3: &job.IA3{}}},
	{
		Tuning: job.Tuning{
			Method:     "adapter",
			Bottleneck: &job.Bottleneck{Architecture: "double_seq_bn", ReductionFactor: 4},
		},
	},
	{Tuning: job.Tuning{Method: "prompt", Prompt: &job.Prompt{NumVirtualTokens: 3, PromptTuningInit: "sample_vocab"}}},
	{Tuning: job.Tuning{Method: "prefix", Prefix: &job.Prefix{NumVirtualTokens: 3}}},
}

// refusals matches the models in testdata that refuse a method.
var refusals = map[string]*regexp.Regexp{
	"prefix": regexp.MustCompile(`^(qwen3_5|gemma4|lfm2|modernbert|mpnet|embeddinggemma)`),
	"prompt": regexp.MustCompile(`^gemma4-e`),
}

// modelsOf returns the directories of a model_type that match a pattern.
func modelsOf(pattern, modelType string) []string {
	dirs, _ := filepath.Glob(pattern)
	return slices.DeleteFunc(dirs, func(dir string) bool {
		config, _ := readConfig(dir)
		return string(config["model_type"]) != strconv.Quote(modelType)
	})
}

const newerModels = "../model/testdata/families/models/*"

// Each row of families.ByModelType has a model in testdata, whose results open again and give the same logits.
func TestEachFamilyIsExported(t *testing.T) {
	for modelType, family := range families.ByModelType {
		t.Run(modelType, func(t *testing.T) {
			t.Parallel()
			dirs := append(modelsOf(newerModels, modelType), modelsOf("../model/testdata/*", modelType)...)
			if len(dirs) == 0 {
				t.Fatal("model/testdata has no such model: add a small one")
			}

			specs := familyMethods[:2]
			if testtool.WithLongTests() {
				specs = familyMethods
			}
			for _, r := range exportAll(t, family, dirs[0], specs) {
				r.check(t)
			}
		})
	}
}

func TestExpertsAreWrittenAsTheyCame(t *testing.T) {
	namesIn := func(dir string) (names []string) {
		file, err := safetensors.Open(filepath.Join(dir, safetensors.SingleFile))
		require(t, err)
		defer file.Close()

		for _, tensor := range file.Tensors() {
			names = append(names, tensor.Name)
		}
		return names
	}

	for _, modelType := range []string{"mixtral", "granitemoe"} {
		base := modelsOf(newerModels, modelType)[0]
		full := exportAll(t, families.ByModelType[modelType], base, familyMethods[:1])[0]
		if got := namesIn(full.Dir); !slices.Equal(got, namesIn(base)) {
			t.Errorf("%s is written with the tensors %q", modelType, got)
		}
	}
}

// transformers and PEFT compute the same logits as Carillon, both with Carillon's exports and with their own.
func TestTheLibrariesOpenEachFamily(t *testing.T) {
	python := os.Getenv(pythonEnv)
	if python == "" {
		t.Skipf("set %s to a Python with torch, transformers and peft", pythonEnv)
	}

	var ours, theirs []result
	inPEFT := slices.DeleteFunc(slices.Clone(familyMethods), func(s job.Spec) bool { return s.Bottleneck != nil })
	for modelType, family := range families.ByModelType {
		for _, dir := range modelsOf(newerModels, modelType) {
			ours = append(ours, exportAll(t, family, dir, inPEFT)...)
		}
	}

	path := filepath.Join(t.TempDir(), "results.json")
	text, err := json.Marshal(ours)
	require(t, err, os.WriteFile(path, text, 0o644))
	output, err := testtool.Command(t, python, "testdata/families.py", path).CombinedOutput()
	t.Logf("%s", output)
	if err != nil {
		t.Error(err)
	}

	text, err = os.ReadFile(path)
	require(t, err, json.Unmarshal(text, &theirs))
	for _, r := range theirs {
		t.Run(filepath.Base(r.Dir), r.check)
	}
}

// The text is longer than ModernBERT's window.
func TestTheLibrariesGiveTheLogitsOfPublishedEncoders_XLA(t *testing.T) {
	python := os.Getenv(pythonEnv)
	if python == "" {
		t.Skipf("set %s to a Python with torch and transformers", pythonEnv)
	}

	for _, name := range []string{"answerdotai/ModernBERT-base", "FacebookAI/roberta-base"} {
		var want struct {
			Dir    string
			Tokens []int32
			Logits [][]float32
		}
		output, err := testtool.Command(t, python, "testdata/published.py", name).Output()
		require(t, err, json.Unmarshal(output, &want))

		m, err := model.Load(backendtest.XLA(t), want.Dir, model.Options{})
		require(t, err)
		s, err := m.NewSession(model.Settings{Method: "ia3", IA3: &job.IA3{}}) // IA3 starts as the identity.
		require(t, err)
		require(t, s.Upload(s.Initial()))
		got, err := s.Logits(shard.PadInputs([]shard.Example{{Tokens: want.Tokens}}, 1, len(want.Tokens)))
		require(t, err, s.Close(), m.Close())

		var difference, largest float32
		for i, row := range want.Logits {
			for k, logit := range row {
				d := got[40*i*len(row)+k] - logit
				difference = max(difference, d, -d)
				largest = max(largest, logit, -logit)
			}
		}
		t.Logf("%s: logits up to %.1f differ by at most %.1e", name, largest, difference)
		if !(difference < 1e-4*largest) {
			t.Errorf("%s: the difference is above 1e-4 of the largest logit", name)
		}
	}
}

func require(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// exportAll exports a model with each method for its first task, and with LoRA for each other task that its family has a class for.
func exportAll(t *testing.T, family families.Family, base string, specs []job.Spec) (all []result) {
	for _, task := range []tasks.Task{tasks.CausalLM, tasks.Seq2SeqLM, tasks.SeqCls, tasks.TokenCls} {
		class, err := family.ClassFor(task.HF().Class)
		if task.Generates() && task == model.OwnTask(base) {
			class = family.Class + family.Heads[0]
		} else if err != nil || task.Generates() {
			continue
		}

		for _, spec := range specs {
			if spec.LoRA != nil && task.Generates() && model.Traits(base).Experts > 0 {
				spec.LoRA = new(*spec.LoRA)
				spec.LoRA.TargetParameters = []string{"gate_up_proj", "down_proj"}
			}

			spec.TaskType = task
			spec.BaseModel = base
			if task.HasHead() {
				spec.Labels = []string{"bad", "good", "odd"}
			}
			dir := filepath.Join(t.TempDir(), fmt.Sprintf("%s-%s-%s", filepath.Base(base), task, spec.Method))
			all = append(all, result{Dir: dir, Base: base, Class: class}.export(t, spec)...)
		}
		specs = familyMethods[1:2]
	}
	return all
}

// export writes the result of a method whose parameters have changed a little, and merges it if it can.
func (r result) export(t *testing.T, spec job.Spec) []result {
	s, err := sessionOn(t, r.Base, model.SettingsOf(spec))
	if refusing := refusals[spec.Method]; refusing != nil && refusing.MatchString(filepath.Base(r.Base)) {
		if err == nil {
			t.Errorf("%s accepts method %s", r.Base, spec.Method)
		}
		return nil
	}
	require(t, err)

	flat := s.Initial()
	manifest := checkpoint.Manifest{}
	for i := range flat {
		flat[i] += 0.1 * (rng.Key{1, 2}.Uniform(uint64(i)) - 0.5)
	}
	for _, p := range s.Params() {
		manifest.Params = append(manifest.Params, checkpoint.Param{Name: p.Name, Shape: p.Shape})
	}
	r.Logits = logitsWith(t, s, flat)

	manifest.Spec, _ = json.Marshal(spec)
	_, err = Job{}.fromWeights(t.Context(), manifest, flat, r.Dir, r.Base)
	require(t, err)
	if spec.LoRA == nil && spec.IA3 == nil {
		return []result{r}
	}

	merged := r
	merged.Dir += "-merged"
	_, err = mergeFully(merged.Dir, r.Base, r.Dir)
	require(t, err)
	return []result{r, merged}
}

func sessionOn(t *testing.T, dir string, spec model.Settings) (*model.Session, error) {
	m, err := model.Load(backendtest.Go(t), dir, model.Options{})
	require(t, err)
	t.Cleanup(func() { m.Close() })
	return m.NewSession(spec)
}

// logitsWith returns the logits of a session with these trainable parameters, and closes it.
func logitsWith(t *testing.T, s *model.Session, flat []float32) (logits []float32) {
	in := shard.PadInputs([]shard.Example{{Tokens: []int32{5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}}}, 1, 12)
	in.DecoderTokens = []int32{0, 5}
	in.TargetLen = 2
	err := s.Upload(flat)
	require(t, err)

	if s.Task().HasHead() {
		_, logits, err = s.Evaluate(in, nil)
	} else {
		logits, err = s.Logits(in)
	}
	require(t, err, s.Close())
	return logits
}

// check opens the result, and compares its logits.
func (r result) check(t *testing.T) {
	info, tensors, err := OpenOn(r.Dir, r.Base)
	dir := r.Base
	if errors.Is(err, fs.ErrNotExist) {
		dir = r.Dir
		info.Settings = Settings{Method: "full"}
		err = nil
	}
	require(t, err)

	s, err := sessionOn(t, dir, info.ForSession())
	require(t, err)
	flat := s.Initial()
	for _, x := range tensors {
		i := slices.IndexFunc(s.Params(), func(p model.Param) bool { return p.Name == x.Name })
		if i < 0 {
			t.Fatalf("%s: tensor %s is not trained", r.Dir, x.Name)
		}
		copy(flat[s.Params()[i].Offset:], x.Data)
	}

	limit := 1e-4 * max(slices.Max(r.Logits), -slices.Min(r.Logits))
	if got := logitsWith(t, s, flat); !slices.EqualFunc(got, r.Logits, func(a, b float32) bool { return max(a-b, b-a) < limit }) {
		t.Errorf("%s: logits %v…, want %v…", r.Dir, got[:3], r.Logits[:3])
	}
}

// The adapter of a multimodal model names only modules of the text model, as transformers and vLLM call them. Full models keep
// the towers, even tensors with infinite values, and describe the rotary embeddings in the keys of transformers 4.
func TestMultimodalExports(t *testing.T) {
	const base = "../model/testdata/families/models/gemma"
	export := func(name string, spec job.Spec) []result {
		spec.TaskType = tasks.CausalLM
		return result{Dir: filepath.Join(t.TempDir(), "result"), Base: base + name}.export(t, spec)
	}

	tuned := export("3-wrapped", job.Spec{Tuning: adapterOf("q_proj").Tuning})
	info, _, err := Open(tuned[0].Dir)
	require(t, err)
	if got := info.LoRA.TargetModules; len(got) != 3 || got[0] != "model.language_model.layers.0.self_attn.q_proj" {
		t.Errorf("target_modules %q, want the three of the text model", got)
	}

	text := keysOf(t, filepath.Join(tuned[1].Dir, configFile))["text_config"].(map[string]any)
	got := fmt.Sprint(text["rope_theta"], text["rope_local_base_freq"], text["rope_scaling"])
	if got != "10000 100 map[factor:8 rope_type:linear]" {
		t.Errorf("the keys for transformers 4 are %s", got)
	}

	for _, r := range []result{tuned[1], export("4-wrapped", familyMethods[0])[0]} {
		got := tensorsOfDir(t, r.Dir)
		for name, want := range tensorsOfDir(t, r.Base) {
			inTower := !strings.Contains(name, "language_model")
			if got[name].Data == nil || (inTower && !slices.Equal(got[name].Data, want.Data)) {
				t.Errorf("%s: tensor %s is missing, or has changed", r.Base, name)
			}
		}
	}
}

// PEFT names the modules of a multimodal model after the class that it has wrapped.
func TestForeignAdaptersOnAMultimodalModel(t *testing.T) {
	const text, tower = "model.layers.0.self_attn.q_proj", "model.vision_tower.encoder.layers.0.self_attn.q_proj"
	for _, inTower := range []float32{0, 1} {
		var tensors []safetensors.Tensor
		for module, b := range map[string]float32{text: 1, tower: inTower} {
			tensors = append(tensors,
				safetensors.Tensor{Name: peftPrefix + module + ".lora_A.weight", Shape: []int{1, 1}, Data: []float32{1}},
				safetensors.Tensor{Name: peftPrefix + module + ".lora_B.weight", Shape: []int{1, 1}, Data: []float32{b}})
		}

		dir := filepath.Join(t.TempDir(), "adapter")
		theirs := adapterOf("q_proj")
		theirs.LoRA.R = 1
		theirs.LoRA.AlphaPattern = map[string]float64{text: 3}
		_, err := Adapter(dir, theirs, tensors)
		require(t, err)

		info, _, err := OpenOn(dir, "../model/testdata/families/models/gemma3-wrapped")
		const renamed = "model.language_model.layers.0.self_attn.q_proj"
		wantErr := inTower != 0
		if (err != nil) != wantErr || (err == nil && info.LoRA.AlphaPattern[renamed] != 3) {
			t.Errorf("with B = %v in the tower: %+v, %v", inTower, info.LoRA, err)
		}
	}
}
