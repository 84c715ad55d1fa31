package estimate

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/testtool"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/model"
	"carillon/model/steptime"
	"carillon/plan"
	"carillon/plan/memory"
	"carillon/run"
)

// llama1B plans the full fine-tuning of a Llama 3.2 1B without weights, on rows of 2,048 tokens.
func llama1B(t *testing.T, set ...string) *plan.Plan {
	const config = `{"model_type": "llama", "vocab_size": 128256, "hidden_size": 2048, "intermediate_size": 8192,
		"num_hidden_layers": 16, "num_attention_heads": 32, "num_key_value_heads": 8, "max_position_embeddings": 8192,
		"tie_word_embeddings": true, "bos_token_id": 256}`

	dir := t.TempDir()
	text := filepath.Join(dir, "text.txt")
	err := errors.Join(tokenizertest.Write(dir, "", 257, "</s>"),
		os.WriteFile(text, []byte(strings.Repeat("a bell rings. ", 20_000)), 0o644),
		os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o644))
	if err != nil {
		t.Fatal(err)
	}

	recipe, err := recipe.New(dir, job.Dataset{Path: text}).With(append([]string{
		"method=full", "bf16=true", "flash_attention=true", "sequence_len=2048",
		"lanes=8", "micro_batch_size=1", "max_steps=100", "val_set_size=0",
	}, set...)...)
	if err != nil {
		t.Fatal(err)
	}

	p, err := plan.MakePreview(t.Context(), run.Env{}, recipe)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func estimate(t *testing.T, p *plan.Plan, m steptime.Machines) Estimate {
	t.Helper()
	e, err := Of(p, m)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func checkNear(t *testing.T, what string, got, want, tolerance float64) {
	t.Helper()
	if !(math.Abs(got/want-1) <= tolerance) {
		t.Errorf("%s: %.4g, want %.4g within %.0f %%", what, got, want, 100*tolerance)
	}
}

// A step takes six FLOPs per parameter and token (Kaplan et al., 2020, section 2.1). Flash attention adds nine matmuls,
// each halved by the causal mask.
func TestFLOPsAreThoseOfTheLiterature(t *testing.T) {
	p := llama1B(t, "reinit_weights=true")
	kernels, err := model.Kernels(steptime.H100.Kind, model.SettingsOf(p.Spec))
	if err != nil {
		t.Fatal(err)
	}

	var flops float64
	for _, k := range kernels {
		flops += k.FLOPs
	}
	checkNear(t, "FLOPs", flops, 6*1.2358e9*2048+16*9*2048*2048*2048, 0.01)
}

// make e2e SUITE=accelerators gives 26.9 ms for the compiled programs of this lane.
func TestDeviceTimeIsNearTheCompilers(t *testing.T) {
	testtool.Long(t)
	p := llama1B(t, "method=lora", "lora.r=8", "lora.target_modules=all-linear", "lanes=1")
	e := estimate(t, p, steptime.Machines{Count: 1, Devices: 1, Device: steptime.H100})
	roofline := steptime.RooflineFraction * e.Step.Busy * e.Step.Seconds()

	// Flash attention stays further below its roofline than other kernels.
	settings := model.SettingsOf(p.Spec)
	settings.ReinitWeights = true
	kernels, err := model.Kernels(steptime.H100.Kind, settings)
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range kernels {
		roofline -= steptime.RooflineFraction*steptime.H100.KernelSeconds(k) - steptime.H100.Roofline(k)
	}
	checkNear(t, "seconds of the roofline", roofline, 0.0269, 0.15)
}

// The machines have so many cores that the host takes little time.
func TestASlowLinkLimitsAStep(t *testing.T) {
	testtool.Long(t)
	m := steptime.Machines{Count: 2, Devices: 1, Device: steptime.H100, Cores: 64, Link: 1e9, Price: 3}
	e := estimate(t, llama1B(t, "gradient_checkpointing=true"), m)

	// Each of the two machines sends half of the gradient as partial sums of 11 bits (at most 14), and the other half as final
	// sums of 10 bits (at most 11). The constants are in seconds.
	const sending = 1.2358e9 / 2 * (11 + 10) / 0.9e9
	checkNear(t, "seconds", e.Step.Seconds(), sending, 0.1)
	checkNear(t, "bytes of a step", e.Traffic.Bytes, 1.2358e9/2*(14+11)/8, 0.01)

	const saving = 1.2358e9 / 2 * 12 * 8 / 0.9e9
	checkNear(t, "seconds of a save", e.Save.Seconds, saving, 0.05)
	checkNear(t, "its pause", e.Save.Pause, saving-sending, 0.05)
	if !strings.Contains(e.String(), "a notice of 120 s is enough to save a checkpoint; with one of 30 s") {
		t.Errorf("a save takes %.0f s:\n%v", saving, e)
	}

	checkNear(t, "cost", e.Cost(), (100*sending+float64(e.Saves)*(saving-sending))/3600*2*3, 0.1)
	checkNear(t, "checkpoint", float64(e.Save.Bytes), 12*1.2358e9, 0.001)
	if e.Step.Limit() != "the network" || len(e.Warnings) != 3 || !strings.Contains(e.Warnings[0], "a faster network") ||
		!strings.Contains(e.Warnings[1], "more machines do not help") || !strings.Contains(e.Warnings[2], "one zone") {
		t.Errorf("limited by %s, with the warnings %q", e.Step.Limit(), e.Warnings)
	}
}

func TestMachinesWithoutALaneAreNamed(t *testing.T) {
	testtool.Long(t)
	e := estimate(t, llama1B(t, "method=lora", "lanes=2"), steptime.Machines{Count: 3, Devices: 1, Device: steptime.H100, Link: 25e9})
	if !strings.Contains(e.String(), "lanes for only 2 of these machines") {
		t.Error(e)
	}
}

func TestTheAdvisedLanesKeepTheDevicesBusy(t *testing.T) {
	testtool.Long(t)
	p := llama1B(t, "gradient_checkpointing=true", "micro_batch_size=8")
	m := steptime.Machines{Count: 2, Devices: 2, Device: steptime.H100, Link: 100e9}
	advised := estimate(t, p, m).BusyLanes
	for lanes, want := range map[int]bool{advised / 2: false, advised: true} {
		p.Spec.Lanes = lanes
		if busy := estimate(t, p, m).Step.Busy; (busy >= busyEnough) != want || busy > 1 {
			t.Errorf("%d lanes are advised, and %d keep the devices busy for %.2f of a step", advised, lanes, busy)
		}
	}

	p.Spec.Lanes = 1
	m.Memory = estimate(t, p, m).BusyMemory - 1
	if e, _ := Of(p, m); e.BusyLanes != 0 || !strings.Contains(e.Warnings[0], "3 of the 4 devices have no lane") {
		t.Errorf("%d lanes are advised for a host that is too small for them, with the warnings %q", e.BusyLanes, e.Warnings)
	}
}

func TestWhatDoesNotFitIsRefused(t *testing.T) {
	testtool.Long(t)
	small := steptime.H100
	small.Memory = 1e9
	for what, m := range map[string]steptime.Machines{
		"machine's": {Count: 1, Devices: 1, Device: steptime.H100, Memory: 14e9}, "device's": {Count: 1, Devices: 1, Device: small},
	} {
		e, err := Of(llama1B(t), m)
		if tooLarge, _ := errors.AsType[*memory.TooLargeError](err); tooLarge == nil || tooLarge.What != what || e.Steps != 100 {
			t.Errorf("%v; want an estimate, and that the %s memory is too small", err, what)
		}
	}
}

func TestTheAdviceHasTheEstimatesFactor(t *testing.T) {
	testtool.Long(t)
	m := steptime.Machines{Count: 1, Devices: 1, Device: steptime.H100}
	without := estimate(t, llama1B(t, "flash_attention=false", "bf16=false"), m)
	with := estimate(t, llama1B(t, "flash_attention=false"), m)

	want := fmt.Sprintf("With bf16: true a step would take an estimated %.0f %%", 100*with.Step.Seconds()/without.Step.Seconds())
	if !strings.Contains(strings.Join(without.Warnings, "\n"), want) {
		t.Errorf("the warnings are %q, want %q", without.Warnings, want)
	}
}

// The job has 250 steps of 6 s.
func TestTheNumberOfCheckpoints(t *testing.T) {
	for want, keys := range map[int]job.Saving{1: {}, 3: {SaveSteps: 100}, 4: {SaveMinutes: 7}, 5: {SaveSteps: 100, SaveMinutes: 7}} {
		if got := saves(keys, 250, 6); got != want {
			t.Errorf("%d checkpoints with %+v, want %d", got, keys, want)
		}
	}
}
