package steptime

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/backend/fakegpu"
	"carillon/backend/offload"
	"carillon/internal/testtool"
	"carillon/internal/timeline"
	"carillon/job"
	"carillon/job/layout"
	"carillon/job/recipe"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/cost"
	"carillon/model/devices"
	"carillon/shard"
	"carillon/train"
	"carillon/train/nettest"
	"carillon/train/roster"
)

// These tests run real steps of a tiny Llama on the fake GPU, in virtual time: only programs, copies, messages and the update take any.

const (
	llama = `{"model_type": "llama", "vocab_size": 256, "hidden_size": 32, "intermediate_size": 64, "num_hidden_layers": 12,
		"num_attention_heads": 2, "max_position_embeddings": 16, "tie_word_embeddings": false}`
	blockSize = 10304 // parameters
	steps     = 3

	// spreadMemory is room for the activations of a lane with gradient checkpointing, and for about half of the weights.
	spreadMemory = 650e3
	// oneLaneMemory is room for the weights, and for the activations of one lane, but not of four.
	oneLaneMemory = 2000e3
)

// setting describes machines and a job. copy, link and update are a block's time in each stage, as multiples
// of a program's time.
type setting struct {
	machines, lanes    int
	copy, link, update float64

	devices int     // 0 means 1
	kernels float64 // the time of a program's kernels for the largest lane, in the same unit
	memory  int64   // bytes of each device; 0 means no limit
	lora    bool    // whether the job trains LoRA, with one gradient bucket
	unequal bool    // whether three of four rows have 4 tokens instead of 16

	quantizes bool // whether the device quantizes LoRA's gradient
	buckets   bool // whether LoRA's gradient has a bucket for each block

	peer    float64 // the time to copy a block to another device, in the unit of copy
	sharded bool    // whether the optimizer state is on the devices
	spread  bool    // whether the frozen weights are spread over them
}

// useBuckets gives the job its gradient buckets until the test ends.
func (s setting) useBuckets(t *testing.T) {
	switch {
	case !s.lora || s.buckets:
		t.Cleanup(model.UseSmallBuckets())
	case s.quantizes:
		t.Cleanup(model.UseDeviceQuantization())
	}
}

func (s setting) rates() rates {
	const program = 0.02
	return rates{
		machines: s.machines,
		devices:  max(1, s.devices),
		program:  program,
		copy:     4 * blockSize / (s.copy * program),
		peer:     4 * blockSize / (s.peer * program),
		link:     blockSize / (s.link * program),
		cores:    math.Inf(1),
		memory:   math.Inf(1),
		send:     math.Inf(1),
		update:   s.update * program / blockSize,
	}
}

func TestTheEstimateDescribesARealStep_XLA(t *testing.T) {
	testtool.Long(t)
	for _, tt := range []struct {
		name, limit string
		setting
	}{
		{"slow programs", Computing, setting{machines: 1, lanes: 4, copy: 3, update: 2}},
		{"slow copies", Copies, setting{machines: 1, lanes: 2, copy: 30, update: 4}},
		{"a slow link", Link, setting{machines: 2, lanes: 4, copy: 10, update: 1, link: 25}},
		{"a slow update", Updating, setting{machines: 1, lanes: 2, copy: 8, update: 20}},
		{"unequal rows", Computing, setting{machines: 2, devices: 2, lanes: 8, copy: 1, kernels: 20, unequal: true}},
		{"offloaded activations", Copies, setting{machines: 1, lanes: 4, copy: 20, kernels: 2, memory: 1500e3}},
		{"offloaded weights", Copies, setting{machines: 1, lanes: 4, copy: 20, kernels: 2, memory: 450e3}},

		{"LoRA", Computing, setting{lora: true, machines: 1, lanes: 4, copy: 3, update: 2, kernels: 4}},
		{"LoRA, unequal rows", Computing, setting{lora: true, machines: 1, devices: 4, lanes: 4, copy: 1, kernels: 20, unequal: true}},
		{"LoRA, offloaded activations", Copies, setting{lora: true, machines: 1, lanes: 4, copy: 20, kernels: 2, memory: 800e3}},
		{"LoRA, offloaded weights", Copies, setting{lora: true, machines: 1, lanes: 4, copy: 20, kernels: 2, memory: 400e3}},
		{
			"LoRA, quantized on a device with room for one lane", Computing,
			setting{lora: true, quantizes: true, machines: 1, lanes: 4, copy: 20, kernels: 2, memory: 1500e3},
		},

		{
			"LoRA runs ahead", Computing,
			setting{lora: true, buckets: true, machines: 1, lanes: 8, copy: 20, kernels: 2, memory: oneLaneMemory},
		},
		{
			"LoRA runs ahead, with a slow link", Link,
			setting{lora: true, buckets: true, machines: 2, lanes: 8, copy: 1, kernels: 2, link: 900, memory: oneLaneMemory},
		},

		{"sharded, slow programs", Computing, setting{sharded: true, machines: 1, devices: 4, lanes: 8, copy: 30, peer: 1, kernels: 4}},
		{"sharded, one device", Computing, setting{sharded: true, machines: 1, lanes: 2, copy: 30, peer: 1, kernels: 4}},
		{"sharded, unequal rows", Computing,
			setting{sharded: true, machines: 1, devices: 4, lanes: 4, copy: 9, peer: 9, kernels: 20, unequal: true}},
		{"sharded, slow copies", PeerCopies, setting{sharded: true, machines: 1, devices: 4, lanes: 4, copy: 40, peer: 40, kernels: 4}},
		{"sharded, copies as slow as programs", Computing,
			setting{sharded: true, machines: 1, devices: 4, lanes: 4, copy: 9, peer: 25, kernels: 9}},
		{"sharded, a slow link", Link, setting{sharded: true, machines: 2, devices: 2, lanes: 4, copy: 10, peer: 1, link: 25}},

		{"spread", Computing,
			setting{lora: true, spread: true, machines: 1, devices: 4, lanes: 4, copy: 90, peer: 4, kernels: 9, memory: spreadMemory}},
		{"spread, slow copies", PeerCopies,
			setting{lora: true, spread: true, machines: 1, devices: 4, lanes: 8, copy: 90, peer: 40, kernels: 4, memory: spreadMemory}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.useBuckets(t)

			spec := specOf(t, tt.setting)
			r := run(t, spec, tt.setting)
			real := (r.step.End - r.step.Begin).Seconds()

			estimate := estimateSecondStep(t, spec, tt.setting)
			t.Logf("the estimate is %.2f s, and the step has taken %.2f s: %.3f", estimate.Seconds(), real, estimate.Seconds()/real)
			if estimate.PeerBytes > 0 {
				copied := float64(r.peerBytes) / steps
				t.Logf("it has %.0f bytes between the devices, and the mean step has copied %.0f", estimate.PeerBytes, copied)
				if !(math.Abs(estimate.PeerBytes/copied-1) <= 0.15) {
					t.Error("want the same bytes within 15 %")
				}
			}

			// The estimate leaves out that several devices may wait for the same owner of frozen weights.
			tolerance := 0.15
			if tt.spread {
				tolerance = 0.2
			}
			if !(math.Abs(estimate.Seconds()/real-1) <= tolerance) || estimate.Limit() != tt.limit {
				t.Errorf("it is limited by %s; want %s, and the same time within %.0f %%", estimate.Limit(), tt.limit, 100*tolerance)
			}
		})
	}
}

// The comparison leaves out what does not depend on the lanes, such as XLA's temporary memory.
func TestEachLaneTakesThePredictedMemory_XLA(t *testing.T) {
	for name, s := range map[string]setting{
		"a lane keeps nothing":         {lora: true},
		"a lane keeps its gradient":    {lora: true, quantizes: true},
		"a lane keeps its activations": {},
		"a lane runs ahead":            {lora: true, buckets: true, memory: oneLaneMemory},
	} {
		t.Run(name, func(t *testing.T) {
			s.useBuckets(t)
			s.machines = 1
			s.copy = 1

			memoryWith := func(lanes int) (real, predicted int64) {
				s.lanes = lanes
				spec := specOf(t, s)
				settings := model.SettingsOf(spec)

				memory, err := model.MemoryOn(backend.FakeGPU, settings)
				check(t, err)
				return run(t, spec, s).peak, memory.StepPeakOn(settings, lanes, s.memory, 0).Total()
			}

			realOfFew, predictedOfFew := memoryWith(4)
			realOfMany, predictedOfMany := memoryWith(8)
			real := float64(realOfMany - realOfFew)
			predicted := float64(predictedOfMany - predictedOfFew)

			t.Logf("four more lanes take %.0f bytes, and %.0f are predicted", real, predicted)
			if !(math.Abs(predicted-real) <= 0.15*real) {
				t.Error("want the same within 15 %")
			}
		})
	}
}

// A block's upload takes as long as its forward pass for all lanes, as for 8 billion parameters on H100s.
func TestCopiesRunBesidePrograms_XLA(t *testing.T) {
	testtool.Long(t)
	defer model.UseSmallBuckets()()

	s := setting{machines: 1, lanes: 8, copy: 8}
	r := run(t, specOf(t, s), s)
	step := r.step
	spans := r.spans

	var copying, hidden time.Duration
	for _, c := range spans {
		isCopy := c.Name == offload.UploadSpan || c.Name == offload.DownloadSpan
		if !isCopy || c.Begin < step.Begin || c.Begin >= step.End {
			continue
		}

		copying += c.End - c.Begin
		for _, p := range spans {
			if p.Name == offload.ProgramSpan {
				hidden += max(0, min(c.End, p.End)-max(c.Begin, p.Begin))
			}
		}
	}

	share := hidden.Seconds() / copying.Seconds()
	t.Logf("%.0f %% of the copies' %v run beside a program", 100*share, copying)
	if !(share >= 0.8) {
		t.Error("want at least 80 %")
	}
}

// The forward pass either runs close behind a slow update, or begins after a fast one. The vocabulary is large enough for bfloat16.
func TestTheOverlapChangesNoBit_XLA(t *testing.T) {
	testtool.Long(t)
	defer model.UseSmallBuckets()()

	spec := specOf(t, setting{lanes: 2}, `"vocab_size": 4096, "num_hidden_layers": 2`)
	spec.BF16 = new(true)

	behind := run(t, spec, setting{machines: 1, copy: 1, update: 100}).digest
	after := run(t, spec, setting{machines: 2, copy: 100}).digest
	if behind != after {
		t.Errorf("the digests are %s and %s", behind, after)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// specOf returns a job for the Llama, with further keys of its config.json.
func specOf(t *testing.T, s setting, keys ...string) job.Spec {
	dir := t.TempDir()
	config := "{" + strings.Join(append([]string{strings.Trim(llama, "{}")}, keys...), ",") + "}"
	check(t, os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o644))

	r, err := recipe.New(dir, job.Dataset{Path: "unused.jsonl"}).With("task_type=causal_lm", "method=full", "reinit_weights=true",
		"length_buckets=4,16", "micro_batch_size=2", "algorithm=twoshot", fmt.Sprint("lanes=", s.lanes), fmt.Sprint("max_steps=", steps))
	check(t, err)

	// A recipe allows random weights only with method full.
	spec := r.Spec()
	if s.spread {
		spec.GradientCheckpointing = new(true)
	}
	if s.lora {
		spec.Method = "lora"
		spec.LoRA = &job.LoRA{R: 2, LoraAlpha: 2, TargetModules: []string{"all-linear"}}
	}
	return spec
}

func quantizerOf(t *testing.T, spec job.Spec) allreduce.Quantizer {
	q, err := allreduce.NewQuantizer(allreduce.Codec(spec.Compression), spec.Lanes)
	check(t, err)
	return q
}

func estimateSecondStep(t *testing.T, spec job.Spec, s setting) Step {
	costs, err := model.LaneCosts(backend.FakeGPU, model.SettingsOf(spec), nil)
	check(t, err)
	memory, err := model.MemoryOn(backend.FakeGPU, model.SettingsOf(spec))
	check(t, err)

	data := randomTokens(t, s.unequal)
	var lengths []int
	for lane := range spec.Lanes {
		var b shard.Batch
		data.Batch(&b, shard.Sampler(spec.SamplerConfig()), 1, lane)
		lengths = append(lengths, spec.LanePlan().ShapeFor(layout.Load{Size: layout.Size{Tokens: b.Size()}}))
	}
	if s.unequal && slices.Min(lengths) == slices.Max(lengths) {
		t.Fatalf("the lanes have the shapes %v", lengths)
	}

	// The fake GPU has no data sheet. Its FLOP/s follow from its time for a lane with the longest rows.
	var programs, flops float64
	for _, b := range costs[len(costs)-1].Buckets {
		programs += float64(b.Forward.Programs + b.Backward.Programs)
		for _, k := range slices.Concat(b.Forward.Kernels, b.Backward.Kernels) {
			flops += k.FLOPs
		}
	}
	r := s.rates()
	r.kernel = func(k cost.Kernel) float64 { return k.FLOPs / flops * programs * s.kernels * r.program }

	j := Job{
		Steps:        [][]int{lengths},
		Costs:        costs,
		Quantizer:    quantizerOf(t, spec),
		Algorithm:    allreduce.TwoShot,
		Memory:       memory,
		Settings:     model.SettingsOf(spec),
		DeviceMemory: s.memory,

		stateOnDevices: s.sharded,
		spread:         s.spreadOf(t, spec),
	}
	return r.meanStep(j)
}

func (s setting) spreadOf(t *testing.T, spec job.Spec) Spread {
	if !s.spread {
		return Spread{}
	}

	memory, err := model.MemoryOn(backend.FakeGPU, model.SettingsOf(spec))
	check(t, err)

	spread := SpreadOf(memory, model.SettingsOf(spec), s.memory, Machines{Devices: s.devices, Device: H100}, s.lanes)
	if spread.Owned == 0 {
		t.Fatalf("nothing is spread: %+v", memory)
	}
	return spread
}

// alwaysOnDevices implements train.Sharding.
type alwaysOnDevices struct{ *devices.Set }

func (alwaysOnDevices) Choose(_, _, _ int) (bool, string) { return true, "" }

// result describes the first node of a job that has ended.
type result struct {
	step   timeline.Span // the second step
	spans  []timeline.Span
	digest string
	peak   int64 // the most bytes that its first device held during training

	peerBytes int64 // what the devices of all nodes have copied from each other during training
}

// run trains a job.
func run(t *testing.T, spec job.Spec, s setting) (r result) {
	host := backendtest.XLA(t)
	data := randomTokens(t, s.unequal)

	testtool.Bubble(t, func(t *testing.T) {
		network := nettest.New(0)
		all := roster.Roster{Number: job.RosterNumber{Incarnation: 1, Count: 1}, Kind: roster.Forced}

		var nodes []*node
		for i, lanes := range roster.AssignLanesToMachines(spec.Lanes, s.machines, s.rates().devices) {
			name := fmt.Sprint("n", i+1)
			nodes = append(nodes, newNode(t, network.Start(job.NodeID(name), name), host, spec, data, s))
			all.Members = append(all.Members, roster.Member{ID: job.NodeID(name), Lanes: lanes})
		}

		device := nodes[0].device
		device.ResetPeak()

		peerBytes := func() (total int64) {
			for _, n := range nodes {
				for _, gpu := range n.gpus {
					total += gpu.Offload().Stats().Peer
				}
			}
			return total
		}
		before := peerBytes()

		var training sync.WaitGroup
		for _, n := range nodes {
			n.trainer.Offer(all)
			training.Go(func() {
				if err := n.trainer.Run(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		training.Wait()

		r.peerBytes = peerBytes() - before
		r.peak = device.Stats().Peak
		r.spans, _ = nodes[0].timeline.Spans()
		r.digest = nodes[0].digest
		checkDeviceHasTheWeights(t, nodes[0].session) // The last checkpoint has brought them to the host.
	})

	ofSteps := slices.DeleteFunc(slices.Clone(r.spans), func(s timeline.Span) bool { return s.Name != train.StepSpan })
	r.step = ofSteps[1]
	return r
}

func checkDeviceHasTheWeights(t *testing.T, s *model.Session) {
	for _, p := range s.Params() {
		got, err := s.ReadBack(p.Name)
		check(t, err)
		if !slices.Equal(got, s.Memory()[p.Offset:][:len(got)]) {
			t.Errorf("the device has other values of %s than the host", p.Name)
		}
	}
}

func randomTokens(t *testing.T, unequal bool) *shard.Set {
	examples := make([]shard.Example, 64)
	for i := range 16 * len(examples) {
		examples[i/16].Tokens = append(examples[i/16].Tokens, int32(rng.Key{1}.Uint32(uint64(i))%256))
	}
	for i := range examples {
		if unequal && i%4 > 0 {
			examples[i].Tokens = examples[i].Tokens[:4]
		}
	}

	path := filepath.Join(t.TempDir(), "data.shard")
	_, err := shard.Build(path, shard.Info{Task: tasks.CausalLM, Vocab: 256, Blank: -1}, examples)
	check(t, err)

	data, err := shard.Open(path)
	check(t, err)
	t.Cleanup(func() { data.Close() })
	return data
}

// node is a trainer with its links, reporter and saver.
type node struct {
	*nettest.Process
	trainer  *train.Trainer
	timeline *timeline.Recorder
	session  *model.Session
	device   *offload.Device
	gpus     []*backend.Backend
	digest   string
}

func newNode(t *testing.T, process *nettest.Process, host *backend.Backend, spec job.Spec, data *shard.Set, s setting) *node {
	r := s.rates()
	log := slog.New(slog.DiscardHandler)
	duration := func(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

	speed := fakegpu.Speed{Copy: r.copy, Peer: r.peer, Program: func(inputs []shapes.Shape) time.Duration {
		return duration(r.program * (1 + s.kernels*laneShare(spec.LanePlan(), inputs)))
	}}

	var gpus []*backend.Backend
	for range r.devices {
		gpus = append(gpus, backendtest.TimedFakeGPU(host, speed, s.memory))
	}

	settings := model.SettingsOf(spec)
	options := settings.Options()
	options.SpreadLimit = s.spreadOf(t, spec).Limit
	models, err := model.LoadOn(gpus, spec.BaseModel, options)
	check(t, err)

	var sessions []*model.Session
	var previous *model.Session
	for _, m := range models {
		previous, err = m.NewSessionBeside(previous, settings)
		check(t, err)
		sessions = append(sessions, previous)
	}
	session := sessions[0]

	memory := func() (model.Memory, error) { return model.MemoryOn(backend.FakeGPU, settings) }
	set, err := devices.NewSet(sessions, devices.Options{Settings: settings, Memory: memory, Log: log})
	check(t, err)
	_, err = set.Fingerprint(quantizerOf(t, spec), "")
	check(t, err)

	var sharding train.Sharding
	if s.sharded {
		check(t, set.TestState(quantizerOf(t, spec)))
		sharding = alwaysOnDevices{Set: set}
	}

	convert := set.Model.Convert
	if model.SettingsOf(spec).DeviceSettings().BF16 && convert == nil {
		t.Fatal("no matrix is large enough to be kept in bfloat16")
	}
	set.Model.Convert = func(from, to int) {
		<-time.After(duration(float64(to-from) * r.update))
		if convert != nil {
			convert(from, to)
		}
	}

	n := &node{Process: process, session: session, gpus: gpus, device: gpus[0].Offload(), timeline: timeline.New()}
	n.device.Record(n.timeline)
	n.BeforeExchange = func(_ context.Context, _ uint64, _ allreduce.Hop, out [][]byte) error {
		<-time.After(duration(float64(len(slices.Concat(out...))) / r.link))
		return nil
	}

	size := session.Size()
	n.trainer, err = train.New(train.Config{
		Self:     n.ID,
		Spec:     spec,
		Steps:    steps,
		Params:   []train.Param{{Name: session.Params()[0].Name, Size: 1}},
		Start:    train.State{W: session.Memory(), M: make([]float32, size), V: make([]float32, size), Digest: [32]byte{1}},
		Model:    set.Model,
		Sharding: sharding,
		Data:     data,
		Sampler:  shard.Sampler(spec.SamplerConfig()),
		Links:    n,
		Reporter: n,
		Saver:    n,
		Log:      log,
		Timeline: n.timeline,
	})
	check(t, err)
	return n
}

// laneShare returns the tokens of the batch among a program's inputs, as a share of the largest lane's. It is 0 if there is none.
func laneShare(plan layout.Plan, inputs []shapes.Shape) float64 {
	for _, lane := range plan.Shapes() {
		batch := shapes.Make(dtypes.Int32, len(lane.Pass().Input.Flat))
		if slices.ContainsFunc(inputs, batch.Equal) {
			return float64(lane.Tokens) / float64(plan.Largest().Tokens)
		}
	}
	return 0
}

func (n *node) Form(ctx context.Context, r roster.Roster, broken func(job.NodeID, error)) (train.Mesh, error) {
	return n.Process.Form(ctx, r, broken)
}

func (n *node) Save(s *train.State, _, _ int, _ bool) error {
	n.trainer.SetOrders(train.Orders{Saved: s.Step})
	return nil
}

func (n *node) Stepped(r train.Record) { n.digest = r.Digest }
func (*node) Changed()                 {}
func (*node) Release(func())           {}
