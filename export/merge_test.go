package export

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/internal/safetensors"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model/precision"
)

// tensorsOfDir reads a model directory's weights by name.
func tensorsOfDir(t *testing.T, dir string) map[string]safetensors.Tensor {
	t.Helper()
	d, err := safetensors.OpenDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()

	all := map[string]safetensors.Tensor{}
	for _, info := range d.Tensors() {
		x := safetensors.Tensor{Name: info.Name, Shape: info.Shape, Data: make([]float32, info.Size())}
		if err := d.Float32(info.Name, x.Data); err != nil {
			t.Fatal(err)
		}
		all[x.Name] = x
	}
	return all
}

// checkMerged compares two directories' weights. within is the largest difference that is
// allowed, relative to the largest value of each tensor.
func checkMerged(t *testing.T, got, want map[string]safetensors.Tensor, within float64) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("%d tensors, want %d", len(got), len(want))
	}

	for name, x := range want {
		y := got[name]
		top := 0.0
		if !slices.Equal(x.Shape, y.Shape) {
			t.Errorf("%s has shape %v, want %v", name, y.Shape, x.Shape)
			continue
		}

		for _, v := range x.Data {
			top = max(top, math.Abs(float64(v)))
		}
		for i, v := range x.Data {
			if d := math.Abs(float64(v) - float64(y.Data[i])); !(d <= within*top) {
				t.Errorf("%s: element %d is %v, want %v", name, i, y.Data[i], v)
				break
			}
		}
	}
}

func modelDir(name string) string { return "../model/testdata/" + name }

// PEFT merged the expected weights in float64.
func TestMergedWeightsAreThoseOfPEFT(t *testing.T) {
	for _, name := range []string{"dora-gpt2", "ia3-gpt2", "lora-embed-llama", "dora-llama"} {
		base := modelDir(name[strings.LastIndex(name, "-")+1:])
		one := filepath.Join(t.TempDir(), "one")
		several := filepath.Join(t.TempDir(), "several")
		sum, err := mergeFully(one, base, "testdata/"+name)
		if err != nil {
			t.Fatal(err)
		}

		got := tensorsOfDir(t, one)
		checkMerged(t, got, tensorsOfDir(t, "testdata/merged/"+name), 1e-7)
		if again, err := mergeFully(one, base, "testdata/"+name); err != nil || again != sum {
			t.Errorf("%s: merged again %s (%v), want %s", name, again, err, sum)
		}

		info, tensors, err := Open("testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := mergeWeights(several, base, info.Settings, tensors, 40_000, nil); err != nil {
			t.Fatal(err)
		}
		names := testtool.NamesIn(t, several)
		firstShard := fmt.Sprintf("model-00001-of-%05d.safetensors", len(names)-countOthers(names))
		if !slices.Contains(names, safetensors.IndexFile) || !slices.Contains(names, firstShard) {
			t.Errorf("%s: files %q", name, names)
		}
		checkMerged(t, tensorsOfDir(t, several), got, 0)
	}
}

// countOthers counts the files that are not weights.
func countOthers(names []string) (n int) {
	for _, name := range names {
		if !strings.HasSuffix(name, ".safetensors") {
			n++
		}
	}
	return n
}

// A base in bfloat16 is merged in float32 and rounded once.
func TestAHalfBaseIsMergedInFull(t *testing.T) {
	full := filepath.Join(t.TempDir(), "full")
	half := filepath.Join(t.TempDir(), "half")
	for out, base := range map[string]string{full: "llama", half: "llama-bf16"} {
		if _, err := mergeFully(out, modelDir(base), "testdata/lora-llama"); err != nil {
			t.Fatal(err)
		}
	}

	checkMerged(t, tensorsOfDir(t, half), tensorsOfDir(t, full), 1.0/128)
	d, err := safetensors.OpenDir(half)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for _, info := range d.Tensors() {
		if info.DType != safetensors.BF16 {
			t.Errorf("%s is stored as %s, want BF16", info.Name, info.DType)
		}
	}
	if got := keysOf(t, filepath.Join(half, configFile))["torch_dtype"]; got != "bfloat16" {
		t.Errorf("torch_dtype is %v, want bfloat16", got)
	}
}

// Trained biases, parameters, modules that are saved whole and heads replace the base's
// own.
func TestWhatIsTrainedWholeReplacesTheBase(t *testing.T) {
	const bias, head = "transformer.h.0.ln_1.bias", "score.weight"
	base := tensorsOfDir(t, modelDir("gpt2"))
	trained := safetensors.Tensor{Name: bias, Shape: []int{32}, Data: slices.Repeat([]float32{3}, 32)}
	score := safetensors.Tensor{Name: head, Shape: []int{2, 32}, Data: slices.Repeat([]float32{5}, 64)}

	for _, tt := range []struct {
		spec    Settings
		trained []safetensors.Tensor
		changed []string
	}{
		{Settings{Method: "bitfit"}, []safetensors.Tensor{trained}, []string{bias}},
		{Settings{
			Tuning: job.Tuning{Method: "full", UnfrozenParameters: []string{bias}},
		}, []safetensors.Tensor{trained}, []string{bias}},
		{
			Settings{
				TaskType: tasks.SeqCls, Labels: []string{"a", "b"},
				Tuning: job.Tuning{Method: "bitfit"},
			}, []safetensors.Tensor{trained, score},
			[]string{bias, head},
		},
	} {
		out := filepath.Join(t.TempDir(), "out")
		if _, err := mergeWeights(out, modelDir("gpt2"), tt.spec, tt.trained, shardSize, nil); err != nil {
			t.Fatal(err)
		}

		var changed []string
		for name, x := range tensorsOfDir(t, out) {
			if !slices.Equal(x.Data, base[name].Data) {
				changed = append(changed, name)
			}
		}
		slices.Sort(changed)
		slices.Sort(tt.changed)
		if !slices.Equal(changed, tt.changed) {
			t.Errorf("%v: %q changed, want %q", tt.spec.Method, changed, tt.changed)
		}
	}
}

func TestWhatCannotBeMergedIsRefused(t *testing.T) {
	for _, tt := range []struct{ base, adapter, want string }{
		{"gpt2", "prompt-gpt2", "method prompt"},
		{"gpt2", "lora-llama", "belongs to no parameter of the base model"},
		{"qwen3", "lora-llama", "the adapter is for another base model"},
		{"none", "lora-gpt2", "no such file"},
	} {
		if _, err := os.Stat("testdata/" + tt.adapter); err != nil {
			t.Fatal(err)
		}

		parent := t.TempDir()
		_, err := mergeFully(filepath.Join(parent, "out"), modelDir(tt.base), "testdata/"+tt.adapter)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s into %s: %v, want %q", tt.adapter, tt.base, err, tt.want)
		}
		if left := testtool.NamesIn(t, parent); len(left) > 0 {
			t.Errorf("%q is left", left)
		}
	}
}

// Files may hold the embeddings only under the name of a copy.
func TestABaseWithACopyOfItsEmbeddingsIsMerged(t *testing.T) {
	base := t.TempDir()
	out := filepath.Join(t.TempDir(), "out")
	want := filepath.Join(t.TempDir(), "want")
	if err := os.CopyFS(base, os.DirFS(modelDir("t5"))); err != nil {
		t.Fatal(err)
	}

	var tensors []safetensors.Tensor
	for name, x := range tensorsOfDir(t, base) {
		x.Name = strings.Replace(name, "shared.", "decoder.embed_tokens.", 1)
		tensors = append(tensors, x)
	}
	f, err := os.Create(filepath.Join(base, safetensors.SingleFile))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(safetensors.Write(f, safetensors.F32, tensors), f.Close()); err != nil {
		t.Fatal(err)
	}

	info, trained, err := Open("testdata/lora-t5")
	if err != nil {
		t.Fatal(err)
	}
	for dir, from := range map[string]string{out: base, want: modelDir("t5")} {
		if _, err := mergeWeights(dir, from, info.Settings, trained, shardSize, nil); err != nil {
			t.Fatal(err)
		}
	}
	checkMerged(t, tensorsOfDir(t, out), tensorsOfDir(t, want), 0)
}

// The adapter adds the same update to a quantized base model as to an unquantized one.
func TestMergeIntoAQuantizedBase(t *testing.T) {
	info, trained, err := Open("testdata/lora-embed-llama")
	if err != nil {
		t.Fatal(err)
	}
	merged := func(bits int) map[string]safetensors.Tensor {
		dir := filepath.Join(t.TempDir(), "merged")
		info.BaseBits = bits
		if _, err := mergeWeights(dir, modelDir("llama"), info.Settings, trained, shardSize, nil); err != nil {
			t.Fatal(err)
		}
		return tensorsOfDir(t, dir)
	}

	want := merged(0)
	for name, base := range tensorsOfDir(t, modelDir("llama")) {
		rounded := slices.Clone(base.Data)
		if strings.HasSuffix(name, "_proj.weight") {
			precision.NF4.Round(rounded)
		}
		for i := range rounded {
			want[name].Data[i] += rounded[i] - base.Data[i]
		}
	}
	checkMerged(t, merged(4), want, 1e-6)
}

// mergeFully merges at the scale 1, and returns the SHA-256 of the weights.
func mergeFully(dir, baseDir, adapterDir string) (sum string, err error) {
	out, err := MergeScaled(dir, baseDir, adapterDir, 1, MergeOptions{})
	return out.SHA256, err
}

func TestEquallyCommonTypesAlwaysGiveTheSameName(t *testing.T) {
	infos := []safetensors.Info{{DType: safetensors.F16, Shape: []int{2}}, {DType: safetensors.BF16, Shape: []int{2}}}
	for range 100 {
		if got := dtypeName(infos); got != "bfloat16" {
			t.Fatalf("got %s; want bfloat16", got)
		}
	}
}
