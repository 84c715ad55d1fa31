package memory_test

import (
	"errors"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/engine"
	"carillon/export/infertest"
	"carillon/job"
	"carillon/model"
	"carillon/plan/memory"
)

const (
	mb = 1 << 20
	gb = 1 << 30
)

// plan returns a job with 3 nodes, 9 lanes and a base model of 100 MB, of which trained MB
// are trained.
func plan(trained int64) memory.Plan {
	return memory.Plan{
		Settings: model.Settings{
			Tokenization: job.Tokenization{SequenceLen: 64},
			Batching:     job.Batching{Lanes: 9, MicroBatchSize: 2, MaxSteps: 100, LengthBuckets: []int{64}},
			AllReduce:    job.AllReduce{Compression: "q8"},
		},
		SaveSteps: 10,
		Nodes:     3,
		MinNodes:  1,
		Base: model.Facts{
			TrainableSize: int(trained * mb / 4),
			Memory: model.Memory{
				Frozen: (100 - trained) * mb, Trained: trained * mb, Least: 50 * mb, Activations: 100 * mb, Bucket: trained * mb,
				Operations: 0,
			},
		},
		Kind: backend.CPU, Coordinators: 3,
	}
}

// memoryItem returns the size of one item, in MB.
func memoryItem(t *testing.T, n memory.Node, name string) (host, device int64) {
	t.Helper()
	for _, item := range n {
		if strings.HasPrefix(item.Name, name) {
			return item.Host / mb, item.Device / mb
		}
	}
	t.Fatalf("no item %q in %v", name, n)
	return 0, 0
}

func TestPredictedMemoryOfANode(t *testing.T) {
	full := plan(100).Predict()
	tenth := plan(10)
	tenth.Nodes = 1
	tenth.SaveSteps = 0
	tenth.Base.Memory.Activations = 0
	few := tenth.Predict()

	for _, tt := range []struct {
		what         string
		memory       memory.Node
		item         string
		host, device int64
	}{
		{"full", full.Node, "frozen", 0, 0},
		{"full", full.Node, "trained", 100, 0},
		{"full", full.Node, "optimizer", 200, 0},
		{"full", full.Node, "gradients of 3 lanes", 300, 0},
		{"full, two lost", full.Lost, "gradients of 9 lanes", 900, 0},
		// The terms are the current sum, the packed previous and next sums, and two messages of 9 + 4 bits per value.
		{"full", full.Node, "gradient sums", 100 + 2*100*9/32 + 2*100*13/32, 0},
		{"full, two lost", full.Lost, "gradient sums", 100 + 100*9/32, 0}, // one node sends no messages, and keeps no sum for others
		{"full", full.Node, "copies", 600, 0},
		{"full", full.Node, "activations of 1 x 128 tokens", 0, 114},
		{"a tenth", few.Node, "frozen", 0, 90},
		{"a tenth", few.Node, "gradients of 9 lanes", 90, 0},
		{"a tenth", few.Node, "gradient sums", 10 + 7*10*9/32, 0}, // sums of the last six steps are kept
		{"a tenth, saved once", few.Node, "copies", 30, 0},
	} {
		if host, device := memoryItem(t, tt.memory, tt.item); host != tt.host || device != tt.device {
			t.Errorf("%s: %s: %d and %d MB, want %d and %d", tt.what, tt.item, host, device, tt.host, tt.device)
		}
	}

	if full.NodesLeft != 1 || few.NodesLeft != 1 {
		t.Errorf("%d and %d nodes are left, want 1 and 1", full.NodesLeft, few.NodesLeft)
	}
}

// What a GPU holds does not count as the machine's memory; what the CPU computes with does.
func TestDeviceMemoryIsSeparate(t *testing.T) {
	onCPU := plan(100).Predict()
	j := plan(100)
	j.Kind = backend.CUDA
	onCUDA := j.Predict()

	cpu, _ := onCPU.Host()
	cuda, _ := onCUDA.Host()
	device := 3 * onCUDA.Node.Device()
	lost := onCUDA.Lost.Device()
	downloads := 3 * (onCUDA.Node.Host() - onCPU.Node.Host()) // the host's memory that gradients are copied to
	hostOK := downloads >= 3*j.Base.Memory.Bucket && (cpu-cuda+downloads)/mb == 3*onCPU.Node.Device()/mb
	deviceOK := device/mb == 3*236 && lost/mb == 236 // Weights, activations and the workspace take 236 MB.
	if !hostOK || !deviceOK {
		t.Errorf("machine memory: %d MB with the CPU, %d with CUDA; device memory: %d (two lost: %d), want 708 (236)",
			cpu/mb, cuda/mb, device/mb, lost/mb)
	}

	j.Kind = backend.Go
	j.Base.Memory.Unfused = 300 * mb
	if program, _ := memoryItem(t, j.Predict().Node, "program"); program != 60 {
		t.Errorf("program without XLA: %d MB, want 60", program)
	}
	if _, held := memoryItem(t, j.Predict().Node, "activations"); held != 300 {
		t.Errorf("activations on the Go backend: %d MB, want 300", held)
	}
}

func TestTooLargeJobIsRefusedWithAHint(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*memory.Plan)
		have   int64
		want   []string // nil: it fits
	}{
		"large enough":      {func(*memory.Plan) {}, 16 * gb, nil},
		"memory is unknown": {func(*memory.Plan) {}, 0, nil},
		"two nodes fit": {
			func(*memory.Plan) {}, 6 * gb, []string{"the machine's memory, which has 6.4 GB", "use fewer nodes (nodes: 2)"},
		},
		"no number fits": {func(*memory.Plan) {}, 2 * gb, []string{"copies for checkpoints", "method lora"}},
		"many lanes": {func(p *memory.Plan) { p.Lanes = 900 }, 20 * gb,
			[]string{"gradients of 300 lanes", "fewer lanes with a larger micro_batch_size"}},
		"long rows": {func(p *memory.Plan) { p.Base.Memory.Activations = 40 * gb }, 20 * gb,
			[]string{"activations of 1 x 128 tokens, 49 GB", "micro_batch_size or sequence_len, or gradient_checkpointing: true"}},
		"long rows, checkpointed": {
			func(p *memory.Plan) {
				p.Base.Memory.Activations = 40 * gb
				p.GradientCheckpointing = new(true)
			}, 20 * gb,
			[]string{"use a smaller micro_batch_size or sequence_len"},
		},
		"a large base": {
			func(p *memory.Plan) { p.Base.Memory.Frozen = 40 * gb }, 20 * gb, []string{"frozen base weights", "a smaller base_model"},
		},
		"a small device": {func(p *memory.Plan) { p.Kind, p.DeviceMemory = backend.CUDA, 180*mb }, 20 * gb, nil},
		"a device for no block": {func(p *memory.Plan) { p.Kind, p.DeviceMemory = backend.CUDA, 40*mb }, 20 * gb,
			[]string{"180 MB of the device's memory, which has 42 MB", "smaller micro_batch_size"}},
		"no room for offloading": {
			func(p *memory.Plan) {
				p.Kind = backend.CUDA
				p.DeviceMemory = 16 * gb
				p.Base.Memory.Frozen = 40 * gb
			}, 20 * gb,
			[]string{"machine's memory", "offloaded from the device, 27 GB", "load_in_4bit"},
		},
		"a device of unknown size": {func(p *memory.Plan) { p.Kind, p.Base.Memory.Frozen = backend.CUDA, 400*gb }, 20 * gb, nil},
		"a tiny machine": {
			func(p *memory.Plan) {
				p.Nodes = 1
				p.Base.TrainableSize = 1
				p.Base.Memory.Bucket = 4
			}, 100 * mb,
			[]string{"program", "use a larger machine"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := plan(100)
			tt.change(&p)
			err := p.Check(tt.have)
			if err == nil && len(tt.want) == 0 {
				return
			}

			if err == nil || len(tt.want) == 0 || strings.Contains(err.Error(), "\n") {
				t.Fatalf("%v, want one line with %q", err, tt.want)
			}
			for _, want := range tt.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%v, want %q", err, want)
				}
			}
		})
	}
}

func TestReadingIsPrintedIfItIsThePeak(t *testing.T) {
	p := plan(100).Predict()

	p.Reading = 10e6
	if text := p.String() + p.Table(); strings.Contains(text, "the data") {
		t.Errorf("with little data:\n%s", text)
	}

	p.Reading = 50e9
	if line := p.String(); !strings.HasPrefix(line, "memory: about 50 GB to read the data, then ") {
		t.Errorf("line: %s", line)
	}
	if table := p.Table(); !strings.Contains(table, "reading the data takes 50 GB") {
		t.Errorf("table:\n%s", table)
	}
}

func TestTableHasALineForEachItem(t *testing.T) {
	p := plan(100).Predict()
	lines := strings.Split(strings.TrimSpace(p.Table()), "\n")
	if len(lines) != 1+len(p.Node)+2 || !strings.HasSuffix(lines[0], "if 2 nodes fail") {
		t.Errorf("table:\n%s", p.Table())
	}

	j := plan(100)
	j.Nodes = 2
	if table := j.Predict().Table(); !strings.Contains(table, "if 1 node fails\n") {
		t.Errorf("table of two nodes:\n%s", table)
	}

	j.Nodes = 1
	j.Kind = backend.CUDA
	p = j.Predict()
	if table := p.Table(); strings.Contains(table, "fail") ||
		!regexp.MustCompile(`host +device\n(.*\n)*trained weights +105 MB +105 MB\n`).MatchString(table) {
		t.Errorf("table of one node with a device:\n%s", table)
	}
	if line := p.String(); strings.Contains(line, "fail") || !strings.Contains(line, "247 MB on its device") {
		t.Errorf("line: %s", line)
	}
}

func TestEachLaneHoldsItsTiedGradient(t *testing.T) {
	p := plan(100)
	p.Base.Memory.Buckets = engine.Buckets{0, 1, 2}
	p.Base.Memory.Tied = 10 * mb
	if _, tied := memoryItem(t, p.Predict().Lost, "gradients of 9 lanes"); tied != 8*10 {
		t.Errorf("%d MB, want 10 for each lane that does not run", tied)
	}
}

func TestADrillsJoinerMakesANodeKeepMoreSums(t *testing.T) {
	p := plan(100)
	p.Nodes = 1
	p.Drills = []job.Drill{{Kind: job.DrillJoin}}
	if got, _ := memoryItem(t, p.Predict().Node, "gradient sums"); got != 100+(4*100*9+2*100*13)/32 {
		t.Errorf("%d MB, want the sum, four packed ones and two messages", got)
	}
}

func TestThePipelinesBuffersAreCounted(t *testing.T) {
	p := plan(100)
	p.Kind = backend.CUDA
	p.Base.Memory.Quantizes = true
	hostBefore, _ := memoryItem(t, p.Predict().Node, "gradient sums")
	_, deviceBefore := memoryItem(t, p.Predict().Node, "gradients of 3 lanes")

	p.Base.Memory.Buckets = engine.Buckets{0, 100 * mb / 4, 120 * mb / 4, 150 * mb / 4}
	host, _ := memoryItem(t, p.Predict().Node, "gradient sums")
	_, device := memoryItem(t, p.Predict().Node, "gradients of 3 lanes")

	if host-hostBefore != 20 || device-deviceBefore != 50 {
		t.Errorf("the host needs %d MB more, and the device %d; want the odd bucket, and the largest sum in int16",
			host-hostBefore, device-deviceBefore)
	}
}

// A job that does not fit otherwise computes its activations again, but only on the CPU, where that
// gives the same bits.
func TestActivationsAreComputedAgainIfTheJobFitsThen(t *testing.T) {
	base := filepath.Join(t.TempDir(), "base")
	if err := infertest.Base(backendtest.Go(t), base); err != nil {
		t.Fatal(err)
	}

	spec := job.Spec{
		Model:        job.Model{BaseModel: base},
		Tokenization: job.Tokenization{SequenceLen: 64},
		Tuning:       job.Tuning{Method: "full"},
		Batching:     job.Batching{Lanes: 1, MicroBatchSize: 512, LengthBuckets: []int{64}},
		Placement:    job.Placement{Nodes: 1},
	}
	facts, err := model.Inspect(model.SettingsOf(spec))
	if err != nil {
		t.Fatal(err)
	}

	plan := memory.NewPlan(spec, facts)
	plan.Coordinators = 1
	plan.Kind = backend.CPU
	all, _ := plan.Predict().Host()

	// A cluster gives the job to machines on which it fits only with gradient checkpointing, unless the recipe forbids that.
	forbidden := plan
	forbidden.GradientCheckpointing = new(false)
	if free, fixed := plan.LowerBound(), forbidden.LowerBound(); free.CPU >= fixed.CPU || fixed.NeedsCheckpointing(1, 1) {
		t.Errorf("the job needs %+v, and %+v without gradient checkpointing", free, fixed)
	}

	for name, tt := range map[string]struct {
		kind     string
		have     int64
		again    bool
		tooLarge bool
	}{
		"it fits":       {backend.CPU, all, false, false},
		"nearly":        {backend.CPU, all - 1, true, false},
		"on a GPU":      {backend.CUDA, 1 << 20, false, true},
		"far too large": {backend.CPU, 1 << 20, false, true},
	} {
		plan.Kind = tt.kind
		got, err := plan.Fit(tt.have)
		var tooLarge *memory.TooLargeError
		if (got.DeviceSettings().GradientCheckpointingFrom > 0) != tt.again || errors.As(err, &tooLarge) != tt.tooLarge {
			t.Errorf("%s: computed again: %v, %v", name, got.DeviceSettings(), err)
		}

		keeping, _ := plan.Predict().Host()
		if tooLarge != nil && tt.kind == backend.CPU && tooLarge.Want >= keeping {
			t.Errorf("%s: %v; want the memory with gradient checkpointing", name, err)
		}
	}
}
