package estimate

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/testtool"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/launch"
	"carillon/launch/plan"
	"carillon/model"
	"carillon/run"
)

// llama1B plans the full fine-tuning of a Llama 3.2 1B without weights, on rows of 2,048 tokens.
func llama1B(t *testing.T, set ...string) *plan.Plan {
	dir := t.TempDir()
	text := filepath.Join(dir, "text.txt")
	err := errors.Join(tokenizertest.Write(dir, "", 257, "</s>"),
		os.WriteFile(text, []byte(strings.Repeat("a bell rings. ", 20_000)), 0o644),
		os.WriteFile(filepath.Join(dir, "config.json"), []byte(`{"model_type": "llama", "vocab_size": 128256, "hidden_size": 2048, "intermediate_size": 8192,
		"num_hidden_layers": 16, "num_attention_heads": 32, "num_key_value_heads": 8, "max_position_embeddings": 8192, "tie_word_embeddings": true, "bos_token_id": 256}`), 0o644))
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

func estimate(t *testing.T, p *plan.Plan, m Machines) Estimate {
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

// Six FLOPs for a parameter and a token (Kaplan et al., 2020, section 2.1), and nine half products of flash attention.
func TestFLOPsAreThoseOfTheLiterature(t *testing.T) {
	p := llama1B(t, "reinit_weights=true")
	kernels, err := model.Kernels(H100.Kind, model.SettingsOf(p.Spec))
	if err != nil {
		t.Fatal(err)
	}
	var flops float64
	for _, k := range kernels {
		flops += k.FLOPs
	}
	checkNear(t, "FLOPs", flops, 6*1.2358e9*2048+16*9*2048*2048*2048, 0.01)
}

// make accelerators gives 26.9 ms for the compiled programs of this lane.
func TestDeviceTimeIsNearTheCompilers(t *testing.T) {
	testtool.Long(t)
	e := estimate(t, llama1B(t, "method=lora", "lora.r=8", "lora.target_modules=all-linear", "lanes=1"),
		Machines{Count: 1, Devices: 1, Device: H100})
	checkNear(t, "seconds of the roofline", rooflineFraction*(e.Step.Forward[0].Seconds+e.Step.Backward[0].Seconds), 0.0269, 0.15)
}

func TestASlowLinkLimitsAStep(t *testing.T) {
	testtool.Long(t)
	m := Machines{Count: 2, Devices: 1, Device: H100, Link: 1e9, Price: 3}
	e := estimate(t, llama1B(t, "gradient_checkpointing=true"), m)
	// seconds: each of two machines sends one half unfinished, in 12 bits, and the other in 9
	const sending = 1.2358e9 / 2 * (12 + 9) / 0.9e9
	checkNear(t, "seconds", e.Step.Seconds(), sending, 0.1)
	checkNear(t, "bytes of a step", e.Traffic.Bytes, sending*0.9e9/8, 0.01)
	checkNear(t, "cost", e.Cost(), 100*sending/3600*2*3, 0.1)
	checkNear(t, "checkpoint", float64(e.Checkpoint), 12*1.2358e9, 0.001)
	if e.Step.Limit() != "the link" || len(e.Warnings) != 2 || !strings.Contains(e.Warnings[0], "a faster link") ||
		!strings.Contains(e.Warnings[1], "one zone") {
		t.Errorf("limited by %s, with the warnings %q", e.Step.Limit(), e.Warnings)
	}
}

func TestTheAdvisedLanesKeepTheDevicesBusy(t *testing.T) {
	testtool.Long(t)
	p, m := llama1B(t, "gradient_checkpointing=true", "micro_batch_size=8"), Machines{Count: 2, Devices: 2, Device: H100, Link: 100e9}
	advised := estimate(t, p, m).BusyLanes
	for lanes, want := range map[int]bool{advised - 4: false, advised: true} {
		p.Spec.Lanes = lanes
		if busy := estimate(t, p, m).Busy; busy >= busyEnough != want || busy > 1 {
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
	small := H100
	small.Memory = 1e9
	for what, m := range map[string]Machines{
		"machine's": {Count: 1, Devices: 1, Device: H100, Memory: 14e9}, "device's": {Count: 1, Devices: 1, Device: small},
	} {
		e, err := Of(llama1B(t), m)
		if tooLarge, _ := errors.AsType[*launch.TooLargeError](err); tooLarge == nil || tooLarge.What != what || e.Steps != 100 {
			t.Errorf("%v; want an estimate, and that the %s memory is too small", err, what)
		}
	}
}
