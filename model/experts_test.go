package model

import (
	"os"
	"path/filepath"
	"testing"

	"carillon/backend/backendtest"
	"carillon/internal/safetensors"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/rng"
	"carillon/nn"
)

var onExperts = job.LoRA{
	R:                4,
	LoraAlpha:        8,
	TargetModules:    []string{"q_proj"},
	TargetParameters: []string{nn.ExpertsGateUp, nn.ExpertsDown},
}

func TestOnlyATrainedRouterGetsTheBalancingLoss(t *testing.T) {
	c := openFamily(t, backendtest.Go(t), "mixtral", "config.json")

	whole := full("mixtral", "balanced")
	whole.spec.RouterAuxLossCoef = new(1.0)
	want := c.fixture(t, "balanced")
	checkGradient(t, whole.start(t, c.Model, want), want.batch(), want)

	adapter := lora("mixtral", "lora", onExperts)
	adapter.spec.RouterAuxLossCoef = new(1.0)
	want = c.fixture(t, "lora")
	checkGradient(t, adapter.start(t, c.Model, want), want.batch(), want)
}

func TestTheGroupedKernelMatchesTransformers_XLA(t *testing.T) {
	testtool.Long(t)
	c := openFamily(t, backendtest.XLA(t), "qwen3_moe", "config.json")
	want := c.fixture(t, "lora")
	checkGradient(t, lora("qwen3_moe", "lora", onExperts).start(t, c.Model, want), want.batch(), want)
}

// The rows of these experts have whole blocks, and their last strip of columns is a short one.
func TestTheGroupedKernelExpandsFourBits_XLA(t *testing.T) {
	testtool.Long(t)
	be := backendtest.XLA(t)

	dir := changedCopy(t, "families/models/mixtral", `{"hidden_size": 64, "intermediate_size": 192, "num_hidden_layers": 1}`)
	params, err := ParamsIn(dir, Options{ReinitWeights: true})
	check(t, err)

	var tensors []safetensors.Tensor
	for i, d := range params {
		tensors = append(tensors, safetensors.Tensor{Name: d.Name, Shape: d.Shape, Data: make([]float32, d.Size())})
		d.Init(rng.Key{1, uint32(i)}, tensors[i].Data)
	}

	f, err := os.Create(filepath.Join(dir, safetensors.SingleFile))
	check(t, err)
	check(t, safetensors.Write(f, safetensors.F32, tensors))
	check(t, f.Close())

	wantExpandedBits(t, be, dir, 4)
}
