package model

import (
	"math"
	"slices"
	"testing"

	"github.com/gomlx/compute/dtypes"

	"carillon/backend/backendtest"
	"carillon/internal/testtool"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/nn"
	"carillon/shard"
)

// adapter returns an adapter of rank 4 on the model's usual targets.
func (c familyCase) adapter() nn.Method {
	config := c.targets()
	config.R = 4
	config.LoraAlpha = 8
	return loraOf(config)
}

// With bf16, a block saves its activations and its output in half the bytes. Only a router's logits and the
// log-sum-exp of blockwise attention stay in float32.
func TestBF16HalvesTheSavedActivations(t *testing.T) {
	const width, heads, experts = 32, 4, 6 // of both models

	for _, tt := range []struct {
		model         string
		length        int
		float32Values int // for each token and block
	}{
		{model: "smollm3", length: 16, float32Values: 0},
		{model: "smollm3", length: longContext, float32Values: heads},
		{model: "mixtral", length: 16, float32Values: experts},
	} {
		c := openLong(t, backendtest.FakeGPUOnGo(t, 0), tt.model)

		// measure returns the number of values that the blocks return, by type, and the predicted bytes of all units.
		measure := func(bf16 bool) (values map[dtypes.DType]int, keptBytes int64) {
			s := startTask(t, c.Model, c.adapter(), task{name: tasks.CausalLM, bf16: bf16})
			pass := dryRun{session: s, key: programKey{kind: gradients, Shape: s.shapeOf(1, tt.length, 0)}}

			values = map[dtypes.DType]int{}
			keptBytes = pass.eachProgram(func(p builtProgram) {
				if p.unit.Layer != nn.Between && !p.gradient {
					for _, x := range p.outputs {
						values[x.DType()] += x.Shape().Size()
					}
				}
			})
			return values, keptBytes
		}

		full, fullBytes := measure(false)
		half, halfBytes := measure(true)

		wantFloat32 := c.arch.Describe().Depth * tt.length * tt.float32Values
		wantBF16 := full[dtypes.Float32] - wantFloat32
		if len(full) != 1 || wantBF16 <= 0 || half[dtypes.Float32] != wantFloat32 || half[dtypes.BFloat16] != wantBF16 {
			t.Errorf("%+v: values by type %v with bf16 and %v without; want %d to stay in float32", tt, half, full, wantFloat32)
		}

		embeddings := tt.length * width
		if want := fullBytes - 2*int64(wantBF16+embeddings); halfBytes != want {
			t.Errorf("%+v: %d bytes with bf16, want %d of the %d without", tt, halfBytes, want, fullBytes)
		}
	}
}

// With bf16, saved and recomputed activations are rounded alike, so gradient checkpointing changes no bit on a CPU.
func TestBF16RoundsSavedAndRecomputedActivationsAlike_XLA(t *testing.T) {
	for _, tt := range []struct {
		model, fixture string
		xla, isSlow    bool
	}{
		{model: "smollm3", fixture: "lora", xla: true},
		{model: "gemma4-e", fixture: "lora"},                  // a linear layer before the blocks
		{model: "qwen3_5_moe", fixture: "lora", isSlow: true}, // experts and a delta net
		{model: "gemma2", fixture: "long", isSlow: true},      // blockwise attention
	} {
		t.Run(tt.model, func(t *testing.T) {
			if tt.isSlow {
				testtool.Long(t)
			}

			be := backendtest.FakeGPUOnGo(t, 0)
			if tt.xla {
				be = backendtest.FakeGPU(t, 0)
			}

			c := openLong(t, be, tt.model)
			in := c.fixture(t, tt.fixture).batch()

			gradient := func(recompute bool) (grad []float32, loss float32) {
				inBF16 := task{name: tasks.CausalLM, bf16: true, recomputeFrom: allLengthsIf(recompute)}
				s := startTask(t, c.Model, c.adapter(), inBF16)
				check(t, s.Upload(disturbed(s, rng.Key{1, 2})))

				grad = make([]float32, s.Size())
				loss, err := s.Gradient(in, rng.Key{}, grad)
				check(t, err)
				return grad, loss
			}

			saved, savedLoss := gradient(false)
			recomputed, recomputedLoss := gradient(true)
			if largest(saved) == 0 || !slices.Equal(saved, recomputed) || savedLoss != recomputedLoss {
				t.Errorf("losses %v and %v; gradients differ by %v of at most %v",
					savedLoss, recomputedLoss, furthest(saved, recomputed), largest(saved))
			}
		})
	}
}

// GRPO compares the log-probabilities of the policy with those of sampling, and DPO with those of the reference model. With
// bf16, all three round the same activations, although sampling saves none. The logits are not rounded.
func TestBF16GivesThePolicyItsSampledLogProbabilities(t *testing.T) {
	const answerLen = 6
	prompt := []int32{5, 9, 17}

	c := openFamily(t, backendtest.FakeGPUOnGo(t, 0), "smollm3", "config.json")
	s := startTask(t, c.Model, c.adapter(), task{name: tasks.GRPO, bf16: true, temperature: 1})
	check(t, s.Upload(disturbed(s, rng.Key{1, 2})))
	check(t, KeepReference(s))

	answers, err := s.Sample([][]int32{prompt}, Sampling{Prompts: 1, Length: len(prompt), Answers: 1, MaxTokens: answerLen})
	check(t, err)

	tokens := slices.Concat(prompt, answers[0].Tokens)
	in := shard.Batch{Rows: 1, Len: len(tokens), Tokens: tokens, Labels: tokens, Mask: slices.Repeat([]int32{1}, len(tokens))}

	reference, err := s.ReferenceOutputs(in, true, nil)
	check(t, err)
	b, policy, err := s.StartRows(in, rng.Key{}, nil)
	check(t, err)
	check(t, b.Close())

	if !slices.Equal(policy, reference) {
		t.Errorf("the policy has the log-probabilities %v, and the reference %v", policy, reference)
	}
	for i := range answerLen {
		got := float64(policy[len(prompt)-1+i])
		if want := answers[0].LogProbs[i]; !(math.Abs(got-want) < 1e-5) {
			t.Errorf("token %d: the policy has the log-probability %v, and sampling had %v", i, got, want)
		}
	}
}

// With bf16, the logits keep the precision of float32, which the loss and the log-probabilities need.
func TestBF16DoesNotRoundTheLogits(t *testing.T) {
	c := openFamily(t, backendtest.FakeGPUOnGo(t, 0), "smollm3", "config.json")
	s := startTask(t, c.Model, c.adapter(), task{name: tasks.CausalLM, bf16: true})

	logits, err := s.Logits(c.fixture(t, "lora").batch())
	check(t, err)

	needsFloat32 := func(x float32) bool { return uint16(math.Float32bits(x)) != 0 }
	if !slices.ContainsFunc(logits, needsFloat32) {
		t.Error("all logits are bfloat16 values")
	}
}
