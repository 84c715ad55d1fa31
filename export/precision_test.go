package export

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/internal/safetensors"
	"carillon/internal/testtool"
	"carillon/job"
)

// moved returns the base model's tensors whose names end in suffix, with each value changed by a share of itself.
func moved(t *testing.T, base, suffix string, share float32) (trained []safetensors.Tensor) {
	t.Helper()
	for name, x := range tensorsOfDir(t, base) {
		if strings.HasSuffix(name, suffix) {
			for i := range x.Data {
				x.Data[i] += share * x.Data[i] * float32(i%7-3) / 3
			}
			trained = append(trained, x)
		}
	}
	return trained
}

// checkStoredAs checks the type of a model's tensors, and the one in its configuration.
func checkStoredAs(t *testing.T, dir, dtype string) {
	t.Helper()
	files, err := safetensors.OpenDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()

	isOther := func(x safetensors.Info) bool { return x.DType != dtypes[dtype] }
	if got := keysOf(t, filepath.Join(dir, configFile))["torch_dtype"]; got != dtype || slices.ContainsFunc(files.Tensors(), isOther) {
		t.Errorf("torch_dtype is %v, and the tensors are %s; want %s", got, dtypeName(files.Tensors()), dtype)
	}
}

func TestAMergeKeepsTheUpdate(t *testing.T) {
	for _, tt := range []struct {
		scale       float64
		named, want string
		warns       bool
	}{
		{1, "", "bfloat16", false},
		{0.001, "", "float32", false},
		{0, "", "bfloat16", false},
		{1, "bfloat16", "bfloat16", false},
		{0.001, "bfloat16", "bfloat16", true},
		{0.001, "float32", "float32", false},
	} {
		dir := filepath.Join(t.TempDir(), "out")
		out, err := MergeScaled(dir, modelDir("llama-bf16"), "testdata/lora-llama", tt.scale, MergeOptions{Dtype: tt.named})
		if err != nil {
			t.Fatal(err)
		}

		checkStoredAs(t, dir, tt.want)
		p := out.Precision
		saysChoice := strings.HasPrefix(p.Note(), "chose "+tt.want)
		if p.Dtype != tt.want || p.Unmeasured != nil || saysChoice != (tt.named == "") || (p.Warning() != "") != tt.warns {
			t.Errorf("%+v: %+v, with the note %q and the warning %q", tt, p, p.Note(), p.Warning())
		}
	}
}

func TestTheResultOfAJobKeepsTheUpdate(t *testing.T) {
	base := modelDir("llama-bf16")
	for _, tt := range []struct {
		method, suffix, saveDtype string
		share                     float32
		want                      string
		warns                     bool
	}{
		{"bitfit", "norm.weight", "float32", 0.001, "float32", false},
		{"bitfit", "norm.weight", "float32", 0.5, "bfloat16", false},
		{"full", "", "float32", 0.001, "float32", false},
		{"full", "", "bfloat16", 0.001, "bfloat16", true},
		{"full", "", "bfloat16", 0.5, "bfloat16", false},
	} {
		spec := job.Spec{
			Model:  job.Model{BaseModel: base},
			Tuning: job.Tuning{Method: tt.method},
			Saving: job.Saving{SaveDtype: tt.saveDtype},
		}
		dir := filepath.Join(t.TempDir(), "out")
		result, err := FromStore(t.Context(), saved(t, spec, moved(t, base, tt.suffix, tt.share)), Job{ID: "j1"}, dir, "")
		if err != nil {
			t.Fatal(err)
		}

		checkStoredAs(t, dir, tt.want)
		if p := result.Precision; p.Unmeasured != nil || (p.Warning() != "") != tt.warns {
			t.Errorf("%+v: %+v", tt, p)
		}
	}
}

func TestAScaledModelKeepsTheUpdate(t *testing.T) {
	dir := t.TempDir()
	base := modelDir("llama-bf16")
	if _, err := FullModel(dir+"/result", base, Settings{SaveDtype: "bfloat16"}, moved(t, base, "", 0.5)); err != nil {
		t.Fatal(err)
	}

	for scale, want := range map[float64]string{1: "bfloat16", 0.5: "bfloat16", 0.002: "float32"} {
		if _, err := ScaleModel(dir+"/scaled", base, dir+"/result", scale, MergeOptions{}); err != nil {
			t.Fatal(err)
		}
		checkStoredAs(t, dir+"/scaled", want)
	}
}

func TestTheSmallestGGUFTypeThatKeepsTheUpdateIsChosen(t *testing.T) {
	base := modelDir("llama-bf16")
	updateOf := func(tensors []safetensors.Tensor) update {
		u := update{baseDir: base}
		for _, x := range tensors {
			u.tensors = append(u.tensors, safetensors.Info{Name: x.Name, Shape: x.Shape, DType: safetensors.F32})
		}
		u.value = func(info safetensors.Info, dst []float32) error {
			copy(dst, tensors[slices.IndexFunc(tensors, func(x safetensors.Tensor) bool { return x.Name == info.Name })].Data)
			return nil
		}
		return u
	}

	choose := func(u update, named string) Precision {
		p, err := u.write(t.TempDir(), shardSize, ggufChoice(named))
		if err != nil {
			t.Fatal(err)
		}
		return p
	}

	for share, want := range map[float32]string{0.5: "q8_0", 0.005: "f16", 0.0001: "f32"} {
		if p := choose(updateOf(moved(t, base, "", share)), ""); p.Dtype != want || p.Warning() != "" {
			t.Errorf("an update of %g: %+v, want %s", share, p, want)
		}
	}

	small := updateOf(moved(t, base, "", 0.005))
	if p := choose(small, "q8_0"); p.Dtype != "q8_0" || p.Warning() == "" {
		t.Errorf("a named type that loses the update: %+v", p)
	}

	// One tensor with a large change does not hide what the others lose.
	mixed := updateOf(append(moved(t, base, "proj.weight", 0.005), moved(t, base, "model.norm.weight", 100)...))
	if p := choose(mixed, ""); p.Dtype != "f16" {
		t.Errorf("with one large change: %+v, want f16", p)
	}

	small.baseDir = ""
	if p := choose(small, ""); p.Dtype != "f32" || !errors.Is(p.Unmeasured, errBaseUnknown) {
		t.Errorf("without the base model: %+v, want f32", p)
	}
}

// The type may be rejected by the first tensors or only by the last, when several files of it are written already.
func TestARejectedTypeLeavesNoFile(t *testing.T) {
	base := modelDir("llama-bf16")
	for _, suffix := range []string{"proj.weight", "model.norm.weight"} {
		dir := filepath.Join(t.TempDir(), "out")
		exact := filepath.Join(t.TempDir(), "exact")
		settings := Settings{Method: "full", UnfrozenParameters: []string{suffix}}
		trained := moved(t, base, suffix, 0.001)

		out, err := mergeWeights(dir, base, settings, trained, 20_000, nil)
		if err != nil {
			t.Fatal(err)
		}
		settings.SaveDtype = "float32"
		want, err := mergeWeights(exact, base, settings, trained, 20_000, nil)
		if err != nil {
			t.Fatal(err)
		}

		checkStoredAs(t, dir, "float32")
		if p := out.Precision; p.Rejected != "bfloat16" || p.RejectedLost <= maxLost {
			t.Errorf("%s: %+v, want bfloat16 to be rejected", suffix, p)
		}
		if names := testtool.NamesIn(t, dir); out.SHA256 != want.SHA256 || !slices.Equal(names, testtool.NamesIn(t, exact)) {
			t.Errorf("%s: the files %q are not those of an export in float32", suffix, names)
		}
	}
}

func TestAValueBeyondFloat16IsWrittenInFloat32(t *testing.T) {
	dir := t.TempDir()
	if _, err := FullModel(dir+"/base", modelDir("llama"), Settings{SaveDtype: "float16"}, moved(t, modelDir("llama"), "", 0)); err != nil {
		t.Fatal(err)
	}

	trained := moved(t, dir+"/base", "layers.0.input_layernorm.weight", 0.5)
	trained[0].Data[0] = 1e5
	if _, err := mergeWeights(dir+"/out", dir+"/base", Settings{Method: "bitfit"}, trained, shardSize, nil); err != nil {
		t.Fatal(err)
	}
	checkStoredAs(t, dir+"/out", "float32")
}

func TestAFailedConversionKeepsTheEarlierExport(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "out")
	base := modelDir("llama-bf16") // It has no tokenizer, which a GGUF file needs.
	first, err := MergeScaled(dir, base, "testdata/lora-llama", 1, MergeOptions{})
	if err != nil {
		t.Fatal(err)
	}

	if _, err := MergeScaled(dir, base, "testdata/lora-llama", 0.5, MergeOptions{GGUF: true}); err == nil {
		t.Error("a GGUF file was written without a tokenizer")
	}
	if sum, err := WeightsSHA256(dir); err != nil || sum != first.SHA256 {
		t.Errorf("the weights have %s (%v), want %s", sum, err, first.SHA256)
	}
	if entries, err := os.ReadDir(filepath.Dir(dir)); err != nil || len(entries) != 1 {
		t.Errorf("%v is there (%v), want the export alone", entries, err)
	}
}
