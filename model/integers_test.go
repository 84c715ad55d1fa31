//go:build cgo && linux && (amd64 || arm64)

package model

import (
	"math"
	"path"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/shard"
)

// inIntegers returns a model's own task with int16.
func inIntegers(m *Model) task {
	t := ownTask(m.arch)
	t.int16 = true
	return t
}

// relativeError returns the norm of got - want, divided by that of want.
func relativeError(got, want []float32) float64 {
	var off, size float64
	for i, x := range want {
		off += math.Pow(float64(got[i]-x), 2)
		size += math.Pow(float64(x), 2)
	}
	return math.Sqrt(off / size)
}

// GPT-2 stores its matrices transposed, and T5 ties its head to two tables.
func TestIntegersRoundTheGradientAndNoValidation_XLA(t *testing.T) {
	be := backendtest.XLA(t)
	if !be.AddsInOrder() {
		t.Skipf("this test needs the CPU with AVX2 or NEON; the backend is %s", be.Why())
	}

	for _, name := range []string{"gpt2", "llama", "t5"} {
		t.Run(name, func(t *testing.T) {
			longOnXLA(t, be, name)
			m := openModel(t, be, name)
			in := openFixture(t, name+"/base").batch()

			compute := func(task task) (gradient, outputs []float32) {
				s := startTask(t, m, loraWithDropout, task)
				check(t, s.Upload(disturbed(s, rng.Key{1, 2})))

				gradient = make([]float32, s.Size())
				_, err := s.Gradient(in, rng.Key{3, 4}, gradient)
				check(t, err)

				logits, err := s.Logits(in)
				check(t, err)
				loss, _, err := s.Loss(in, nil)
				check(t, err)
				return gradient, append(logits, loss)
			}

			want, wantOutputs := compute(ownTask(m.arch))
			got, gotOutputs := compute(inIntegers(m))
			if off := relativeError(got, want); !(off > 0 && off < 2e-3) {
				t.Errorf("the gradient has a relative error of %.2g, want a small one", off)
			}
			if !slices.Equal(gotOutputs, wantOutputs) {
				t.Error("the logits or the validation loss are not those of float32")
			}
		})
	}
}

// Recomputing the activations, as the runs on one thread do, must change no bit either.
func TestIntegersGiveTheSameBitsOnAllProcessors_XLA(t *testing.T) {
	for name, want := range map[string]string{"gpt2": "00a7f3a16983eaba", "families/models/mixtral": "d409aaca1e5e2f5a"} {
		backendtest.EachCPU(t, path.Base(name)+"-int16", func(t *testing.T, be *backend.Backend) {
			longOnXLA(t, be, name)
			m := openModel(t, be, name)

			task := inIntegers(m)
			if strings.HasSuffix(t.Name(), "x_1") {
				task.recomputeFrom = job.AllLengths
			}
			if got, err := listHash(startTask(t, m, loraWithDropout, task), 40); err != nil || got != want {
				t.Errorf("hash %s, want %s; error %v", got, want, err)
			}
		})
	}
}

// At the start of DPO, the policy must equal its reference, both in training and in validation.
func TestOnlyTheTrainingRowsOfAGroupUseIntegers_XLA(t *testing.T) {
	be := backendtest.XLA(t)
	if !be.AddsInOrder() {
		t.Skipf("this test needs the CPU with AVX2 or NEON; the backend is %s", be.Why())
	}

	m := openModel(t, be, "gpt2")
	tokens := []int32{5, 9, 17, 3, 40, 8}
	in := shard.Batch{Rows: 1, Len: len(tokens), Tokens: tokens, Labels: tokens, Mask: slices.Repeat([]int32{1}, len(tokens))}

	method := loraOf(job.LoRA{R: 4, LoraAlpha: 8, TargetModules: []string{"all-linear"}})
	outputs := func(integers bool, dropout rng.Key) []float32 {
		s := startTask(t, m, method, task{name: tasks.DPO, int16: integers})
		check(t, KeepReference(s))

		reference, err := s.ReferenceOutputs(in, dropout == rng.Key{}, nil)
		check(t, err)
		b, policy, err := s.StartRows(in, dropout, nil)
		check(t, err)
		check(t, b.Close())

		if !slices.Equal(policy, reference) {
			t.Errorf("the policy has the log-probabilities %v, and the reference %v", policy, reference)
		}
		return policy
	}

	exact := outputs(false, rng.Key{})
	if got := outputs(true, rng.Key{}); !slices.Equal(got, exact) {
		t.Errorf("validation gives %v, want the %v of float32", got, exact)
	}
	if off := relativeError(outputs(true, rng.Key{1, 2}), exact); !(off > 0 && off < 1e-3) {
		t.Errorf("training has a relative error of %.2g, want a small one", off)
	}
}

func TestThePredictedMemoryHasTheIntegers_XLA(t *testing.T) {
	be := backendtest.XLA(t)
	if !be.AddsInOrder() {
		t.Skipf("this test needs the CPU with AVX2 or NEON; the backend is %s", be.Why())
	}

	m := openModel(t, be, "gpt2")
	s := startTask(t, m, loraWithDropout, inIntegers(m))
	_, err := listHash(s, 40)
	check(t, err)

	var held int64
	for _, buffers := range m.buffers {
		for _, shape := range backend.ShapesOf(buffers) {
			held += int64(shape.ByteSize())
		}
	}

	memory, err := s.GradientMemory(Settings{})
	if err != nil || memory.Frozen != held || memory.Frozen <= memory.Base {
		t.Errorf("%d bytes are predicted, %d of them in float32, and %d are held; error %v", memory.Frozen, memory.Base, held, err)
	}
}
