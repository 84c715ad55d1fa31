package model

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/internal/flash"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/job/layout"
	"carillon/job/tasks"
)

func TestUnsetKeysFollowTheKindOfDevice(t *testing.T) {
	base := Settings{
		Model:        job.Model{BaseModel: "testdata/llama"},
		Tokenization: job.Tokenization{SequenceLen: 32},
		Tuning:       job.Tuning{Method: "full"},
		Batching:     job.Batching{Lanes: 2, MicroBatchSize: 16, LengthBuckets: []int{4, 32}},
	}

	// Only half of so small a device is usable, so this size holds the short rows with a margin.
	short := base
	short.LengthBuckets = []int{4}
	m, err := MemoryOn(backend.CUDA, short)
	check(t, err)
	small := 3 * m.StepPeak(short, short.Lanes, false).Total()

	gpu := func(name string, bytes int64) backend.Choice {
		return backend.Choice{Kind: backend.CUDA, Device: name, NominalMemory: bytes, Memory: 1} // Nothing is free.
	}
	l4 := gpu("NVIDIA L4", 24e9)
	cpu := backend.Choice{Kind: backend.CPU}
	recorded := &job.DeviceSettings{BF16: true, GradientCheckpointingFrom: 32}

	for name, tt := range map[string]struct {
		on                  backend.Choice
		bf16, checkpointing *bool
		mixed               bool
		recorded            *job.DeviceSettings
		want                string
	}{
		"CPU":                {on: cpu, want: "float32"},
		"L4":                 {on: l4, want: "bf16"},
		"T4":                 {on: gpu("Tesla T4", 16e9), want: "float32"},
		"mixed":              {on: l4, mixed: true, want: "float32"},
		"short rows fit":     {on: gpu("Tesla T4", small), want: "float32, gradient checkpointing from 512 tokens"},
		"nothing fits":       {on: gpu("NVIDIA L4", 100), want: "bf16, gradient checkpointing"},
		"the recipe says no": {on: gpu("NVIDIA L4", 100), bf16: new(false), checkpointing: new(false), want: "float32"},
		"resumed as mixed":   {on: l4, mixed: true, recorded: recorded, want: recorded.String()},
		"resumed on a CPU":   {on: cpu, mixed: true, recorded: recorded, want: "float32"},
	} {
		s := base
		s.BF16 = tt.bf16
		s.GradientCheckpointing = tt.checkpointing
		s.Mixed = tt.mixed

		s, err := s.ForBackend(tt.on, tt.recorded)
		if got := s.DeviceSettings().String(); got != tt.want || err != nil {
			t.Errorf("%s: %q, %v; want %q", name, got, err, tt.want)
		}
	}
}

func TestFlashAttentionFollowsTheDevicesTest(t *testing.T) {
	passed := backend.Choice{Kind: backend.CUDA, FlashKernels: flash.Usual}
	failed := backend.Choice{Kind: backend.CUDA, FlashFailure: "other bits"}
	noWindow := backend.Choice{Kind: backend.CUDA, FlashKernels: flash.Plain, FlashFailure: "other bits"}
	onlyWindow := backend.Choice{Kind: backend.CUDA, FlashKernels: flash.Windowed, FlashFailure: "other bits"}
	hopper := backend.Choice{Kind: backend.CUDA, Device: "NVIDIA H100", FlashKernels: flash.All}

	with := &job.DeviceSettings{BF16: true, FlashAttention: true}
	without := &job.DeviceSettings{BF16: true}

	headsOf := func(width string) string { return strings.Replace(deepLlama, "{", `{"head_dim": `+width+", ", 1) }

	for name, tt := range map[string]struct {
		on             backend.Choice
		config, method string
		tokens         int
		recorded       *job.DeviceSettings
		want, warns    bool
	}{
		"a new job":                  {on: passed, want: true},
		"it fails":                   {on: failed, warns: true},
		"another kernel fails":       {on: noWindow, want: true},
		"its window fails":           {on: noWindow, config: slidingLlama, warns: true},
		"only its window passes":     {on: onlyWindow, config: slidingLlama, warns: true},
		"wide heads":                 {on: passed, config: headsOf("256")},
		"wide heads on Hopper":       {on: hopper, config: headsOf("256"), want: true},
		"heads in between":           {on: hopper, config: headsOf("192")},
		"short lanes":                {on: passed, tokens: 256},
		"prefix tuning":              {on: passed, method: "prefix"},
		"it fails, and is of no use": {on: failed, method: "prefix"},
		"resumed":                    {on: passed, recorded: with, want: true},
		"resumed without it":         {on: passed, recorded: without},
		"resumed, and failed":        {on: failed, recorded: with, warns: true},
	} {
		var s Settings
		s.BaseModel = t.TempDir()
		check(t, os.WriteFile(filepath.Join(s.BaseModel, "config.json"), []byte(cmp.Or(tt.config, deepLlama)), 0o644))
		check(t, tokenizertest.Write(s.BaseModel, "", 257, "</s>"))

		s.ReinitWeights = true
		s.TaskType = tasks.CausalLM
		s.Method = cmp.Or(tt.method, "full")
		s.Prefix = &job.Prefix{NumVirtualTokens: 3}
		sizes := []layout.Size{{Tokens: cmp.Or(tt.tokens, 512)}}
		s.Layout = layout.Plan{Sizes: sizes, Longest: layout.Size{Tokens: 8}, Examples: 16, Texts: 16}

		s, err := s.ForBackend(tt.on, tt.recorded)
		if got := s.DeviceSettings().FlashAttention; got != tt.want || err != nil {
			t.Errorf("%s: flash attention is %v, %v; want %v", name, got, err, tt.want)
		}
		if strings.Contains(s.FlashFailure, "(other bits), so this machine computes without it") != tt.warns {
			t.Errorf("%s: the warning is %q; want one: %t", name, s.FlashFailure, tt.warns)
		}
	}
}
