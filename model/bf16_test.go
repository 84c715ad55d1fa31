package model

import (
	"math"
	"strings"
	"testing"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/gomlx/core/graph"

	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/model/cost"
	"carillon/nn"
	"carillon/shard"
)

// With bfloat16 matmuls, loss and gradient differ only by the rounding of the operands (2^-9 of each).
func TestBF16IsNearTheReference_XLA(t *testing.T) {
	for _, tt := range []struct {
		model, fixture string
		method         nn.Method
		again, xla     bool
	}{
		{"gpt2", "base", methods.Full{}, false, false},
		{"gpt2", "lora", loraCase, true, true},
		{"llama", "base", methods.Full{}, true, false},
		{"llama-bf16", "base", methods.Full{}, false, false},
	} {
		t.Run(tt.model+"/"+tt.fixture, func(t *testing.T) {
			be := backendtest.FakeGPUOnGo(t, 0)
			if tt.xla {
				be = backendtest.Device(t)
			}

			want := openFixture(t, tt.model+"/"+tt.fixture)
			in := openFixture(t, tt.model+"/base").batch()
			inBF16 := task{name: tasks.CausalLM, bf16: true, recomputeFrom: allLengthsIf(tt.again)}
			s := startTask(t, openModel(t, be, tt.model), tt.method, inBF16)
			if err := s.Upload(want.initial(s)); err != nil {
				t.Fatal(err)
			}

			checkNear(t, s, in, want)
		})
	}
}

// checkNear compares loss and gradient, each tensor by its norm.
func checkNear(t *testing.T, s *Session, in shard.Batch, want fixture) {
	t.Helper()
	grad := make([]float32, s.Size())
	loss, err := s.Gradient(in, rng.Key{}, grad)
	if err != nil {
		t.Fatal(err)
	}
	if d := math.Abs(float64(loss)/want.facts.LossSum - 1); d == 0 || d > 2e-3 {
		t.Errorf("loss %v, want %v but for rounding (off by %.2g)", loss, want.facts.LossSum, d)
	}

	for _, p := range s.Params() {
		if !want.has("grad/" + p.Name) {
			continue
		}

		ref := want.floats("grad/" + p.Name)
		got := want.withoutNoise(p.Name, grad[p.Offset:][:len(ref)], ref)
		var off, size float64
		for i, r := range ref {
			off += math.Pow(float64(got[i]-r), 2)
			size += math.Pow(float64(r), 2)
		}
		if off := math.Sqrt(off / size); off > 0.03 {
			t.Errorf("gradient of %s is off by %.2g", p.Name, off)
		}
	}
}

// Frozen matrices, the token embeddings and the head among them, are bfloat16 on the device; others are
// float32.
func TestFrozenMatricesAreStoredAsBF16(t *testing.T) {
	m := openModel(t, backendtest.FakeGPUOnGo(t, 0), "llama")
	s := startTask(t, m, loraOf(job.LoRA{R: 2, LoraAlpha: 4, TargetModules: []string{"q_proj"}}), task{name: tasks.CausalLM, bf16: true})
	for at := range m.buffers {
		shape, err := m.buffers[at][0].Shape()
		if err != nil {
			t.Fatal(err)
		}
		if half := shape.DType.Size() == 2; half == strings.Contains(at.name, "norm") {
			t.Errorf("%s is stored as %v", at.name, shape)
		}
	}

	if len(m.buffers) == 0 || s.Size() == 0 {
		t.Error("there are no buffers")
	}
}

func TestBF16IsForGPUs(t *testing.T) {
	_, err := openModel(t, backendtest.Go(t), "gpt2").NewSession(Settings{
		Model:  job.Model{BF16: new(true)},
		Tuning: job.Tuning{Method: "full"},
	})
	if err == nil || !strings.Contains(err.Error(), "bf16 is true, and the backend is go") {
		t.Errorf("error %v, want one that names bf16 and the backend", err)
	}
}

// With bf16, all matmuls have bfloat16 operands, including those of the backward pass.
func TestBF16GradientsHaveNoFloat32Product(t *testing.T) {
	s := startTask(t, openModel(t, backendtest.FakeGPUOnGo(t, 0), "llama"), methods.Full{}, task{name: tasks.CausalLM, bf16: true})

	products := map[dtypes.DType]int{}
	dryRun{session: s, key: programKey{kind: gradients, Shape: s.shapeOf(1, 8, 0)}}.eachProgram(func(p builtProgram) {
		for _, n := range cost.Needed(p.graph.Nodes(), p.outputs) {
			if n.Type() == graph.NodeTypeDotGeneral {
				products[n.Inputs()[0].DType()]++
				products[n.Inputs()[1].DType()]++
			}
		}
	})

	if len(products) != 1 || products[dtypes.BFloat16] == 0 {
		t.Errorf("factors by type: %v, want only bfloat16", products)
	}
}
