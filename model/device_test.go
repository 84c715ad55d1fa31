package model

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes/bfloat16"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/backend/offload"
	"carillon/internal/testtool"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/job/layout"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/model/decoding"
	"carillon/model/devicequant"
	"carillon/nn"
	"carillon/shard"
)

// deepLlama has eight blocks, whose weights are most of what a step needs. Its embeddings are tied to its head.
const deepLlama = `{"model_type": "llama", "vocab_size": 257, "hidden_size": 32, "intermediate_size": 96, "num_hidden_layers": 8,
	"num_attention_heads": 4, "num_key_value_heads": 2, "max_position_embeddings": 16, "tie_word_embeddings": true}`

// modelOf loads a configuration with random weights.
func modelOf(t *testing.T, be *backend.Backend, config string) *Model {
	t.Helper()
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o644))
	check(t, tokenizertest.Write(dir, "", 257, "</s>"))

	m, err := Load(be, dir, Options{ReinitWeights: true, Seed: 1})
	check(t, err)
	t.Cleanup(func() { check(t, m.Close()) })
	return m
}

// laneSums returns the quantized sum of three lanes, bucket by bucket. onHost makes the host quantize them.
func laneSums(t *testing.T, s *Session, onHost bool) (all []int32) {
	t.Helper()
	q, err := allreduce.NewQuantizer(allreduce.Q8, 3)
	check(t, err)

	noise := []rng.Key{{1, 2}, {3, 4}, {5, 6}}
	var lanes []*Backward
	for _, key := range noise {
		b, err := s.Start(testBatch{session: s, key: key}.input(s.shapeOf(2, 4, 4)), key)
		check(t, err)
		defer func() { check(t, b.Close()) }()
		lanes = append(lanes, b)
	}

	sumBucket := sumOnDevice
	if onHost {
		sumBucket = sumOnHost
	}

	for _, p := range slices.Backward(s.trainables.buckets) {
		sum := make([]int32, p.to-p.from)
		sumBucket(t, q, sum, lanes, noise)
		all = append(all, sum...)
	}

	if slices.Max(all) < 64 {
		t.Fatalf("the largest integer is %d; want a gradient", slices.Max(all))
	}
	return all
}

func sumOnDevice(t *testing.T, q allreduce.Quantizer, sum []int32, lanes []*Backward, noise []rng.Key) {
	exps := make([]byte, allreduce.Blocks(len(sum)))
	var kept []*devicequant.Lane
	for _, b := range lanes {
		g, _, err := b.Keep()
		check(t, err)
		allreduce.MergeExponents(exps, g.Exponents())
		kept = append(kept, g)
	}

	check(t, devicequant.SumLanes(q, sum, exps, kept, noise))
}

func sumOnHost(t *testing.T, q allreduce.Quantizer, sum []int32, lanes []*Backward, noise []rng.Key) {
	exps := make([]byte, allreduce.Blocks(len(sum)))
	var all []allreduce.Lane
	for i, b := range lanes {
		g := make([]float32, len(sum))
		_, err := b.Next(addInto(g))
		check(t, err)

		for k := range g {
			if b.session.task.bf16 {
				g[k] = bfloat16.FromFloat32(g[k]).Float32()
			}
		}

		allreduce.MaxExponents(exps, g)
		all = append(all, allreduce.Lane{Gradient: g, Noise: noise[i]})
	}

	q.SumLanes(sum, exps, all...)
}

func TestADeviceSumsItsLanesAsTheHostWould_XLA(t *testing.T) {
	t.Cleanup(UseSmallBuckets())
	for name, spec := range map[string]Settings{
		"float32": {Tuning: job.Tuning{Method: "full"}},
		"bf16 with a loss term": {
			Model:     job.Model{BF16: new(true)},
			Objective: job.Objective{KLWeight: 1, KLTexts: 1},
			Tuning:    job.Tuning{Method: "full"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			be := backendtest.FakeGPUOnGo(t, 0)
			if os.Getenv(backendtest.DeviceEnv) != "" {
				be = backendtest.Device(t)
			}

			s, err := modelOf(t, be, strings.Replace(deepLlama, `layers": 8`, `layers": 2`, 1)).NewSession(spec)
			check(t, err)
			check(t, s.Upload(disturbed(s, rng.Key{7})))

			if !slices.Equal(laneSums(t, s, false), laneSums(t, s, true)) {
				t.Error("the device's integers differ from the host's")
			}
			check(t, s.Close())
		})
	}
}

// The fake GPU fails if more than its memory is used.
func TestOffloadingChangesNoBit(t *testing.T) {
	t.Cleanup(UseSmallBuckets())
	for name, method := range map[string]nn.Method{
		"full": methods.Full{}, "lora": loraOf(job.LoRA{R: 2, LoraAlpha: 4, LoraDropout: 0.1, TargetModules: []string{methods.AllLinear}}),
	} {
		t.Run(name, func(t *testing.T) {
			step := func(memory int64) ([]int32, [][]int32, offload.Stats) {
				be := backendtest.FakeGPUOnGo(t, memory)
				s := startTask(t, modelOf(t, be, deepLlama), method, task{name: tasks.CausalLM, bf16: true})
				check(t, s.Upload(disturbed(s, rng.Key{7})))

				sums := laneSums(t, s, false)
				stats := be.Offload().Stats()
				texts, err := s.Generate([][]int32{{1, 2, 3}}, decoding.Config{MaxNewTokens: 3, StopToken: -1})
				check(t, err)
				return sums, texts, stats
			}

			want, wantTexts, all := step(0)
			for _, memory := range []int64{all.Peak / 2, all.Peak / 5} {
				got, texts, stats := step(memory)
				if !slices.Equal(got, want) || !slices.Equal(texts[0], wantTexts[0]) {
					t.Errorf("%d bytes instead of %d give other results", memory, all.Peak)
				}
				if stats.Down <= all.Down || stats.Up <= all.Up {
					t.Errorf("with %d bytes nothing was offloaded: %+v after %+v", memory, stats, all)
				}
			}
		})
	}
}

// A pass leaves nothing on the device but the weights, and new weights replace the old.
func TestADeviceKeepsOnlyWeights(t *testing.T) {
	t.Cleanup(UseSmallBuckets())
	be := backendtest.FakeGPUOnGo(t, 0)
	s := startTask(t, modelOf(t, be, deepLlama), methods.Full{}, task{name: tasks.CausalLM})
	first := laneSums(t, s, false)
	used := be.Offload().Stats().Used

	check(t, s.Upload(disturbed(s, rng.Key{7})))
	if slices.Equal(laneSums(t, s, false), first) {
		t.Error("the device has computed with the old weights")
	}
	if now := be.Offload().Stats().Used; now != used || used > 4*int64(s.Size())+1000 {
		t.Errorf("%d and then %d bytes are on the device; want the %d of the weights", used, now, 4*s.Size())
	}
}

func TestReadBackFindsAChangedBF16(t *testing.T) {
	s := startTask(t, openModel(t, backendtest.FakeGPUOnGo(t, 0), "gpt2"), methods.Full{}, task{name: tasks.CausalLM, bf16: true})
	p := s.trainables.params[slices.IndexFunc(s.trainables.params, func(p Param) bool { return p.Name == "transformer.wte.weight" })]
	host := s.Memory()[p.Offset:][:p.Shape[0]*p.Shape[1]]

	for _, wantEqual := range []bool{true, false} {
		got, err := s.ReadBack(p.Name)
		check(t, err)
		if slices.Equal(got, host) != wantEqual {
			t.Errorf("the device's copy equals the host's: %t", !wantEqual)
		}
		host[3] *= 1.1
	}
}

// slidingLlama is deepLlama with a sliding window.
var slidingLlama = strings.Replace(deepLlama, `"llama"`, `"mistral", "sliding_window": 5`, 1)

func TestFlashAttentionIsNearTheReference(t *testing.T) {
	configs := map[string]string{
		"gpt2": `{"model_type": "gpt2", "vocab_size": 40, "n_positions": 16, "n_embd": 32, "n_layer": 1, "n_head": ` +
			`2, "initializer_range": 0.2}`,
		// This model has grouped-query attention.
		"llama":  strings.Replace(deepLlama, `layers": 8`, `layers": 1, "initializer_range": 0.2`, 1),
		"window": strings.Replace(slidingLlama, `layers": 8`, `layers": 1, "initializer_range": 0.2`, 1),
	}

	for name, config := range configs {
		t.Run(name, func(t *testing.T) {
			m := modelOf(t, backendtest.FakeGPUOnGo(t, 0), config)

			grads := map[bool][]float32{}
			for _, flash := range []bool{false, true} {
				s := startTask(t, m, methods.Full{}, task{name: tasks.CausalLM, bf16: true, flash: flash})
				grads[flash] = make([]float32, s.Size())
				padded := testBatch{session: s, key: rng.Key{1}}.input(s.shapeOf(3, 12, 0))
				_, err := s.Gradient(padded, rng.Key{}, grads[flash])
				check(t, err)
			}

			if off := furthest(grads[true], grads[false]) / largest(grads[false]); off == 0 || off > 0.02 {
				t.Errorf("the gradient is off by %.2g of its largest value; want only other rounding", off)
			}
		})
	}
}

func TestFlashAttentionIsRefusedWhereItCannotApply(t *testing.T) {
	be := backendtest.FakeGPUOnGo(t, 0)
	for want, tt := range map[string]struct {
		model *Model
		spec  Settings
	}{
		"only for decoder-only": {openModel(t, be, "bert-mlm"), Settings{Method: "full"}},
		"method prefix": {modelOf(t, be, deepLlama), Settings{
			Tuning: job.Tuning{Method: "prefix", Prefix: &job.Prefix{NumVirtualTokens: 2}},
		}},
		"heads are 4 wide": {modelOf(t, be, strings.Replace(deepLlama, `heads": 4`, `heads": 8`, 1)), Settings{
			Tuning: job.Tuning{Method: "full"},
		}},
	} {
		tt.spec.BF16 = new(true)
		tt.spec.FlashAttention = new(true)
		if _, err := tt.model.NewSession(tt.spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}

	s := startTask(t, modelOf(t, be, deepLlama), methods.Full{}, task{name: tasks.CausalLM, bf16: true, flash: true})
	_, _, err := s.Loss(shard.Batch{Rows: 2, Len: 2, Tokens: make([]int32, 4), Mask: []int32{1, 0, 0, 1}}, nil)
	if err == nil || !strings.Contains(err.Error(), "row 1 has padding before token 1") {
		t.Errorf("error %v, want one about the padding on the left", err)
	}
}

// A device with the predicted least memory can train. The encoder's largest unit, its embeddings, has no gradient.
func TestTheLeastMemoryIsEnough_XLA(t *testing.T) {
	const encoder = `{"model_type": "bert", "architectures": ["BertModel"], "vocab_size": 8000,
		"hidden_size": 32, "intermediate_size": 64, "num_hidden_layers": 1,
		"num_attention_heads": 2, "max_position_embeddings": 16, "type_vocab_size": 2}`
	testtool.Long(t)
	for config, spec := range map[string]Settings{
		encoder: {Objective: job.Objective{TaskType: tasks.SeqCls, Labels: []string{"no", "yes"}}},
		strings.Replace(deepLlama, "257", "8000", 1): {Model: job.Model{BF16: new(true), LoadIn4Bit: true}},
	} {
		spec.Method = "lora"
		spec.LoRA = &job.LoRA{R: 2, LoraAlpha: 4, TargetModules: []string{methods.AllLinear}}
		spec.BaseModel = modelOf(t, backendtest.Go(t), config).dir
		spec.ReinitWeights = true
		spec.MicroBatchSize = 2
		spec.SequenceLen = 8

		memory, err := MemoryOn(backend.FakeGPU, spec)
		check(t, err)
		m, err := Load(backendtest.FakeGPU(t, memory.Least), spec.BaseModel, spec.Options())
		check(t, err)
		s, err := m.NewSession(spec)
		check(t, err)

		_, err = s.fingerprint(2, []int{8}, 0, 1, 1)
		check(t, errors.Join(err, s.Close(), m.Close()))
	}
}

func TestALaneOfLoRAIsOneDownload(t *testing.T) {
	config := strings.Replace(deepLlama, `layers": 8`, `layers": 16`, 1)
	gradient := func(be *backend.Backend) (float32, []float32) {
		s := startTask(t, modelOf(t, be, config), loraOf(job.LoRA{R: 2, LoraAlpha: 4, TargetModules: []string{methods.AllLinear}}),
			task{name: tasks.CausalLM})
		check(t, s.Upload(disturbed(s, rng.Key{7})))

		g := make([]float32, s.Size())
		loss, err := s.Gradient(testBatch{session: s, key: rng.Key{1}}.input(s.shapeOf(2, 4, 4)), rng.Key{}, g)
		check(t, err)
		return loss, g
	}

	device := backendtest.FakeGPUOnGo(t, 0)
	wantLoss, want := gradient(backendtest.Go(t))
	if loss, got := gradient(device); loss != wantLoss || !slices.Equal(got, want) {
		t.Error("the device's loss or gradient differs from the host's")
	}
	if n := device.Offload().Stats().Downloads; n != 1 {
		t.Errorf("%d downloads, want 1", n)
	}
}

// A second KV cache would not fit beside the first.
func TestGenerationUpdatesTheKVCacheInPlace_XLA(t *testing.T) {
	const oneLayer = `{"model_type": "llama", "vocab_size": 257, "hidden_size": 128, "intermediate_size": 8, "num_hidden_layers": 1,
		"num_attention_heads": 1, "max_position_embeddings": 4096}`
	const cache = 2 * 4096 * 128 * 4 // bytes

	be := backendtest.FakeGPU(t, 0)
	s := startTask(t, modelOf(t, be, oneLayer), loraOf(job.LoRA{R: 2, LoraAlpha: 4, TargetModules: []string{"q_proj"}}),
		task{name: tasks.CausalLM})

	b := generation{session: s, rows: 1, length: 16, slots: 4096}.newTextBatch([][]int32{{1, 2}})
	_, err := b.prefill()
	check(t, err)

	be.Offload().ResetPeak()
	used := be.Offload().Stats().Used
	_, err = b.step([]int32{3}, []int32{0})
	check(t, errors.Join(err, backend.Free(slices.Concat(b.cache...)...)))

	if more := be.Offload().Stats().Peak - used; more > cache/4 {
		t.Errorf("a step needs %d more bytes, and the cache has %d", more, cache)
	}
}

func TestDevicesShareTheHostsWork(t *testing.T) {
	spec := Settings{
		Model:  job.Model{BF16: new(true)},
		Tuning: job.Tuning{Method: "lora", LoRA: &job.LoRA{R: 2, LoraAlpha: 4, TargetModules: []string{methods.AllLinear}}},
	}

	dir := t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS(openModel(t, backendtest.Go(t), "llama").dir)))
	models, err := LoadOn([]*backend.Backend{backendtest.FakeGPUOnGo(t, 0), backendtest.FakeGPUOnGo(t, 0)}, dir, Options{})
	check(t, err)

	first, err := models[0].NewSession(spec)
	check(t, err)

	// The second device must not need the files.
	check(t, os.RemoveAll(dir))
	second, err := models[1].NewSessionBeside(first, spec)
	check(t, err)
	sums, errs := Fingerprints([]*Session{first, second}, []layout.Shape{first.shapeOf(2, 4, 0)}, 1, 1)
	if errors.Join(errs...) != nil || sums[0] != sums[1] {
		t.Errorf("fingerprints %x, errors %v", sums, errs)
	}
}

// lateFailure is a device on which one program with a donated input runs, and then reports that it is out of memory.
type lateFailure struct {
	compute.Backend
	countdown *int
}

func (d lateFailure) Builder(name string) compute.Builder {
	return lateBuilder{d.Backend.Builder(name), d.countdown}
}

type lateBuilder struct {
	compute.Builder
	countdown *int
}

func (b lateBuilder) Compile() (compute.Executable, error) {
	x, err := b.Builder.Compile()
	return lateProgram{x, b.countdown}, err
}

type lateProgram struct {
	compute.Executable
	countdown *int
}

func (p lateProgram) Execute(in []compute.Buffer, donate []bool, on compute.DeviceNum) ([]compute.Buffer, error) {
	out, err := p.Executable.Execute(in, donate, on)
	if slices.Contains(donate, true) {
		*p.countdown--
		if *p.countdown == 0 {
			return nil, errors.Join(errors.New("CUBLAS_STATUS_ALLOC_FAILED"), backend.Free(out...))
		}
	}
	return out, err
}

func TestALossIsSummedAgainIfItsDonatedSumIsLost_XLA(t *testing.T) {
	override(t, &deviceLogitsLimit, 3*257)

	var gradients [2][]float32
	var losses [2]float32
	for i, countdown := range []int{0, 2} {
		device := lateFailure{backendtest.XLA(t).Compute(), &countdown}
		be := backend.OnDevice(device, backend.Choice{Kind: backend.FakeGPU}, slog.New(slog.DiscardHandler))
		m := modelOf(t, be, strings.Replace(deepLlama, `layers": 8`, `layers": 1`, 1))
		s := startTask(t, m, methods.Full{}, task{name: tasks.CausalLM})

		gradients[i] = make([]float32, s.Size())
		var err error
		losses[i], err = s.Gradient(testBatch{session: s, key: rng.Key{1}}.input(s.shapeOf(2, 4, 4)), rng.Key{}, gradients[i])
		if err != nil || countdown >= 0 {
			t.Fatalf("error %v; %d more programs should have had a donated input", err, countdown)
		}
	}

	if losses[0] != losses[1] || !slices.Equal(gradients[0], gradients[1]) {
		t.Error("the failure has changed the loss or the gradient")
	}
}
