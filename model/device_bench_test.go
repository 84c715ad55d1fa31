package model

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/families"
	"carillon/internal/parallel"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/job/rng"
	"carillon/train/optim"
)

// Flags of BenchmarkStep. To run it on a machine with a GPU and without Go, build the
// test's binary and copy it there:
//
//	go test -c ./model
//	CARILLON_TEST_DEVICE=cuda:/path/of/xla_cuda_plugin.so ./model.test -test.run '^$' -test.bench Step -step.shape llama1b -step.bf16
var (
	stepShape  = flag.String("step.shape", "", "gpt2, llama1b or small; empty: skip BenchmarkStep")
	stepMethod = flag.String("step.method", "lora", "lora (r 8 on c_attn, or on q_proj and v_proj) or full")
	stepBF16   = flag.Bool("step.bf16", false, "bfloat16 matrix products (on a GPU)")
	stepAgain  = flag.Bool("step.checkpointing", false, "gradient checkpointing")
	stepRows   = flag.Int("step.rows", 4, "rows of a batch")
	stepLength = flag.Int("step.length", 512, "tokens of a row")
	stepCount  = flag.Int("step.count", 10, "number of steps; the median is reported")
)

// stepShapes are config.json files of common models.
var stepShapes = map[string]map[string]any{
	"gpt2": {"model_type": "gpt2", "vocab_size": 50257, "n_positions": 1024, "n_embd": 768, "n_layer": 12, "n_head": 12},
	"llama1b": {"model_type": "llama", "vocab_size": 32000, "hidden_size": 2048, "intermediate_size": 5632, "num_hidden_layers": 22,
		"num_attention_heads": 32, "num_key_value_heads": 4, "max_position_embeddings": 2048},
	"small": {"model_type": "llama", "vocab_size": 512, "hidden_size": 64, "intermediate_size": 128, "num_hidden_layers": 2,
		"num_attention_heads": 4, "num_key_value_heads": 2, "max_position_embeddings": 2048},
}

// BenchmarkStep measures a training step of one node: upload the trainable parameters,
// fetch the gradient, update with AdamW. It reports tokens per second, the memory taken,
// and the fraction of the step in which the device does not compute. That fraction comes from a
// run of the same program that fetches only the loss.
func BenchmarkStep(b *testing.B) {
	if *stepShape == "" {
		b.Skip("no -step.shape")
	}

	be := backendtest.XLA(b)
	s := newStepSession(b, be)
	in := randomInput(s, *stepRows, *stepLength)
	flat := s.Initial()
	grad := make([]float32, s.Size())
	m := make([]float32, s.Size())
	v := make([]float32, s.Size())
	adam := optim.AdamW{Beta1: 0.9, Beta2: 0.999, Epsilon: 1e-8}
	update := uint64(0)

	step := func() {
		if err := s.Upload(flat); err != nil {
			b.Fatal(err)
		}
		if _, err := s.Gradient(in, rng.Key{1, 2}, grad); err != nil {
			b.Fatal(err)
		}

		apply := adam.Updater(flat, m, v, update, 1e-4, 1)
		parallel.Chunks(len(flat), 1<<15, func(from, to int) { apply(from, grad[from:to]) })
		update++
	}
	graph := func() {
		if _, _, err := s.Loss(in, nil); err != nil {
			b.Fatal(err)
		}
	}

	for b.Loop() {
		start := time.Now()
		step()
		compile := time.Since(start)
		whole, alone, _ := pairs(*stepCount, step, graph)
		tokens := float64(in.Rows * in.Len)

		b.ReportMetric(0, "ns/op")
		b.ReportMetric(whole.Seconds()*1e3, "ms/step")
		b.ReportMetric(alone.Seconds()*1e3, "ms/graph")
		b.ReportMetric(100*(1-alone.Seconds()/whole.Seconds()), "%outside")
		b.ReportMetric(tokens/whole.Seconds(), "tokens/s")
		b.ReportMetric(memoryTaken(be)/(1<<20), "MiB")
		b.ReportMetric(compile.Seconds(), "s-first")
	}
}

// newStepSession puts the method into a model of the shape with random weights.
func newStepSession(b *testing.B, be *backend.Backend) *Session {
	b.Helper()
	m, err := Load(be, randomDir(b, be, stepShapes[*stepShape]), Options{})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { m.Close() })

	targets := []string{"q_proj", "v_proj"}
	if *stepShape == "gpt2" {
		targets = []string{"c_attn"}
	}

	s, err := m.NewSession(Settings{
		Model:  job.Model{BF16: stepBF16, GradientCheckpointing: stepAgain},
		Tuning: job.Tuning{Method: *stepMethod, LoRA: &job.LoRA{R: 8, LoraAlpha: 16, TargetModules: targets}},
	})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { s.Close() })
	return s
}

// randomDir writes a model with random weights in bfloat16. Its numbers repeat: drawing a
// billion takes longer than the benchmark.
func randomDir(b *testing.B, be *backend.Backend, config map[string]any) string {
	b.Helper()
	if config == nil {
		b.Fatalf("-step.shape is %q", *stepShape)
	}

	dir := b.TempDir()
	text, err := json.Marshal(config)
	if err != nil {
		b.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "config.json"), text, 0o644); err != nil {
		b.Fatal(err)
	}

	_, arch, err := families.Parse(text)
	if err != nil {
		b.Fatal(err)
	}
	p, err := fileParamsOf(be.Compute(), arch)
	if err != nil {
		b.Fatal(err)
	}

	var infos []safetensors.Info
	for _, d := range p.required {
		infos = append(infos, safetensors.Info{Name: d.Name, DType: safetensors.BF16, Shape: d.Shape})
	}

	f, err := os.Create(filepath.Join(dir, "model.safetensors"))
	if err != nil {
		b.Fatal(err)
	}
	defer f.Close()

	w := bufio.NewWriterSize(f, 1<<20)
	drawn := drawNumbers(1<<20 + 7) // not a multiple of a row
	err = safetensors.WriteEach(w, infos, func(t safetensors.Info, dst []float32) error {
		if len(t.Shape) == 1 {
			for i := range dst {
				dst[i] = 1
			}
		} else if len(t.Shape) > 1 {
			for piece := range slices.Chunk(dst, len(drawn)) {
				copy(piece, drawn)
			}
		}
		return nil
	})
	if err != nil {
		b.Fatal(err)
	}
	if err := w.Flush(); err != nil {
		b.Fatal(err)
	}
	return dir
}

// drawNumbers returns n numbers between -0.03 and 0.03.
func drawNumbers(n int) []float32 {
	key := rng.NewKey(5, rng.ForInit)
	x := make([]float32, n)
	for i := range x {
		x[i] = 0.06 * (key.Uniform(uint64(i)) - 0.5)
	}
	return x
}

// memoryTaken returns the used memory of the GPU, or without one the peak memory of the
// process, in bytes. It returns 0 if the amount is unknown.
func memoryTaken(be *backend.Backend) float64 {
	if be.Kind() == backend.CUDA {
		out, err := exec.Command("nvidia-smi", "--query-gpu=memory.used", "--format=csv,noheader,nounits").Output()
		mib, bad := strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
		if err != nil || bad != nil {
			return 0
		}
		return mib * (1 << 20)
	}

	status, _ := os.ReadFile("/proc/self/status") // The status is empty on systems without /proc.
	lines := strings.Split(string(status), "\n")
	i := slices.IndexFunc(lines, func(l string) bool { return strings.HasPrefix(l, "VmHWM:") })
	if i < 0 {
		return 0
	}

	var kib float64
	fmt.Sscanf(lines[i], "VmHWM: %f kB", &kib)
	return kib * 1024
}
