package model

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/rng"
	"carillon/methods"
	"carillon/model/precision"
	"carillon/nn"
)

// expandedCopy writes a float32 copy of the model in dir, with its weights quantized to bits and dequantized.
func expandedCopy(t *testing.T, dir string, bits int) string {
	t.Helper()
	out := t.TempDir()
	m, err := Load(backendtest.Go(t), dir, Options{})
	check(t, err)
	defer m.Close()

	files, err := safetensors.OpenDir(dir)
	check(t, err)
	defer files.Close()

	var tensors []safetensors.Tensor
	for _, info := range files.Tensors() {
		i := slices.IndexFunc(m.params, func(d nn.Decl) bool { return m.tensors[d.Name] == info.Name })
		if i < 0 {
			// The model does not use this tensor, which may belong to a vision tower.
			continue
		}

		x := make([]float32, info.Size())
		check(t, files.Float32(info.Name, x))
		if m.params[i].InBlock {
			precision.Quantized(bits).Round(x)
		}
		tensors = append(tensors, safetensors.Tensor{Name: info.Name, Shape: info.Shape, Data: x})
	}

	file, err := os.Create(filepath.Join(out, "model.safetensors"))
	check(t, err)
	check(t, safetensors.Write(file, safetensors.F32, tensors))
	check(t, file.Close())

	config, err := os.ReadFile(filepath.Join(dir, "config.json"))
	check(t, err)
	check(t, os.WriteFile(filepath.Join(out, "config.json"), config, 0o644))
	return out
}

// gradientOn returns the gradient of DoRA, whose initial values come from the base model, and the bytes of the base.
func gradientOn(t *testing.T, be *backend.Backend, dir string, bits int) ([]float32, int64) {
	t.Helper()
	m, err := Load(be, dir, Options{Bits: bits})
	check(t, err)
	t.Cleanup(func() { check(t, m.Close()) })
	s := startSession(t, m, loraOf(job.LoRA{R: 2, LoraAlpha: 4, UseDoRA: true, TargetModules: []string{methods.AllLinear}}))

	key := rng.Key{1, 2}
	grad := make([]float32, s.Size())
	check(t, s.Upload(disturbed(s, key)))
	_, err = s.Gradient(testBatch{session: s, key: key}.input(s.shapeOf(2, 16, 16)), key, grad)
	check(t, err)
	return grad, s.frozenBytes
}

func TestAQuantizedBaseGivesTheBitsOfItsExpandedCopy_XLA(t *testing.T) {
	for _, tt := range []struct {
		model string
		bits  int
		open  func(testing.TB) *backend.Backend
	}{{"llama", 4, backendtest.XLA}, {"gpt2", 8, backendtest.Go}, {"t5", 4, backendtest.Go}, {"bert-mlm", 8, backendtest.Go}} {
		t.Run(fmt.Sprint(tt.model, " in ", tt.bits), func(t *testing.T) {
			be := tt.open(t)
			longOnXLA(t, be, tt.model)
			wantExpandedBits(t, be, filepath.Join("testdata", tt.model), tt.bits)
		})
	}
}

func wantExpandedBits(t *testing.T, be *backend.Backend, dir string, bits int) {
	got, small := gradientOn(t, be, dir, bits)
	want, large := gradientOn(t, be, expandedCopy(t, dir, bits), 0)
	if !slices.Equal(got, want) || small >= large {
		t.Errorf("the gradient is off by %g, with %d bytes instead of %d; want the same bits from less", furthest(got, want), small, large)
	}
}

func TestADeviceKeepsFrozenWeightsInTheTypeOfTheirFile(t *testing.T) {
	for _, dtype := range []safetensors.DType{safetensors.BF16, safetensors.F16} {
		half := copyAs(t, "testdata/llama", dtype)
		got, small := gradientOn(t, backendtest.FakeGPUOnGo(t, 0), half, 0)
		want, large := gradientOn(t, backendtest.FakeGPUOnGo(t, 0), copyAs(t, half, safetensors.F32), 0)

		if !slices.Equal(got, want) || small > large*6/10 {
			t.Errorf("%s: the gradient is off by %g, with %d bytes instead of %d; want the same bits from about half",
				dtype, furthest(got, want), small, large)
		}
		if predicted, err := FootprintIn(half); predicted != (Footprint{OnCPU: large, OnDevice: small}) {
			t.Errorf("%s: %+v are predicted (%v); want %d and %d", dtype, predicted, err, large, small)
		}
	}
}

// copyAs copies a model, and converts its tensors.
func copyAs(t *testing.T, dir string, dtype safetensors.DType) string {
	files, err := safetensors.OpenDir(dir)
	check(t, err)
	defer files.Close()

	var tensors []safetensors.Tensor
	for _, info := range files.Tensors() {
		x := make([]float32, info.Size())
		check(t, files.Float32(info.Name, x))
		tensors = append(tensors, safetensors.Tensor{Name: info.Name, Shape: info.Shape, Data: x})
	}

	var weights bytes.Buffer
	check(t, safetensors.Write(&weights, dtype, tensors))

	out := t.TempDir()
	check(t, os.CopyFS(out, os.DirFS(dir)))
	check(t, os.WriteFile(filepath.Join(out, "model.safetensors"), weights.Bytes(), 0o644))
	return out
}

var quantizedBase = flag.String("quantized.base", "", "a published model's `directory`, for TestAQuantizedPublishedModel_XLA")

func TestAQuantizedPublishedModel_XLA(t *testing.T) {
	if *quantizedBase == "" {
		t.Skip("it needs -quantized.base")
	}
	wantExpandedBits(t, backendtest.XLA(t), *quantizedBase, 4)
	wantExpandedBits(t, backendtest.XLA(t), *quantizedBase, 8)
}
