package steptime

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"carillon/backend"
	"carillon/engine"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/model"
	"carillon/model/cost"
)

// These are about what a node would measure.
var (
	speedOfB200 = backend.Speed{BF16: 1500e12, Float32: 60e12, Float64: 30e12, Bandwidth: 6000e9, Copy: 8e9, Peer: 600e9}
	speedOfH800 = backend.Speed{BF16: 700e12, Float32: 50e12, Float64: 0.8e12, Bandwidth: 2700e9, Copy: 7e9, Peer: 150e9}
)

func TestAMeasuredKernelTakesItsMeasuredTime(t *testing.T) {
	d := l4.Measured(speedOfH800)
	for _, k := range []cost.Kernel{{FLOPs: 700e12, BF16: true}, {FLOPs: 50e12}, {Bytes: 2700e9}} {
		if got := d.KernelSeconds(k); math.Abs(got-1) > 1e-4 {
			t.Errorf("%+v takes %g s, want 1", k, got)
		}
	}
}

func TestFlashAttentionHasTheRatesOfCuDNNsBenchmarks(t *testing.T) {
	settings := model.SettingsOf(specOf(t, setting{lanes: 1}, `"head_dim": 64`))
	settings.BF16 = new(true)
	settings.FlashAttention = new(true)
	kernels, err := model.Kernels(backend.CUDA, settings)
	check(t, err)

	for name, tt := range map[string]struct {
		is        func(cost.Kernel) bool
		low, high float64
	}{
		"forward":  {func(k cost.Kernel) bool { return k.Attention }, 532e12, 657e12},
		"backward": {func(k cost.Kernel) bool { return k.AttentionGradient }, 344e12, 438e12},
	} {
		i := slices.IndexFunc(kernels, tt.is)
		if i < 0 {
			t.Fatalf("%s: no such kernel", name)
		}

		k := kernels[i]
		k.FLOPs = 1e15
		if rate := k.FLOPs / H100.KernelSeconds(k); rate < tt.low || rate > tt.high {
			t.Errorf("%s: %g FLOP/s, want %g to %g", name, rate, tt.low, tt.high)
		}
	}
}

func TestTheStateGoesWhereTheMeasuredSpeedSays(t *testing.T) {
	const llama8B = `{"model_type": "llama", "vocab_size": 128256, "hidden_size": 4096, "intermediate_size": 14336,
		"num_hidden_layers": 32, "num_attention_heads": 32, "num_key_value_heads": 8, "max_position_embeddings": 8192,
		"tie_word_embeddings": false}`
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "config.json"), []byte(llama8B), 0o644))

	r, err := recipe.New(dir, job.Dataset{Path: "unused.jsonl"}).With("task_type=causal_lm", "method=full", "reinit_weights=true",
		"bf16=true", "flash_attention=true", "length_buckets=2048", "lanes=16", "micro_batch_size=1")
	check(t, err)
	settings := model.SettingsOf(r.Spec())

	memory, err := model.MemoryOn(backend.CUDA, settings)
	check(t, err)
	j, err := NewJob(backend.CUDA, settings, memory, int64(backend.UsableMemory(80e9)))
	check(t, err)

	slowPeers := speedOfH800
	slowPeers.Peer = 2e9

	for name, tt := range map[string]struct {
		device    Device
		onDevices bool
	}{
		"B200s that count as L4s":      {l4.Measured(speedOfB200), true},
		"H800s that count as L4s":      {l4.Measured(speedOfH800), true},
		"H100s with slow peer copies":  {H100.Measured(slowPeers), false},
		"H100s as in their data sheet": {H100, true},
	} {
		got := PlaceState(j, Machines{Count: 1, Devices: 8, Cores: 128, Device: tt.device}, settings.Lanes, Spread{})
		t.Logf("%s: %+v", name, got)
		if got.OnDevices != tt.onDevices {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestWeightsAreSpreadOnlyIfTheHostHasRoomForThem(t *testing.T) {
	memory := model.Memory{Frozen: 141e9, Base: 141e9, BaseUnit: 2e9, Activations: 10e9, Least: 6e9, Buckets: engine.Buckets{0, 1000}}

	for name, tt := range map[string]struct {
		sheet   Device
		host    int64
		spreads bool
	}{
		"the memory check has counted them": {H100, 200e9, true},
		"it has not, and the host is large": {l4, 512e9, true},
		"it has not, and the host is small": {l4, 200e9, false},
	} {
		m := Machines{Devices: 8, Device: tt.sheet.Measured(speedOfH800), Memory: tt.host}
		if got := SpreadOf(memory, model.Settings{}, 75e9, m, 8); (got.Owned > 0) != tt.spreads {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
