package launch

import (
	"context"
	"fmt"

	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
	"carillon/run"
)

// chooseBackend chooses and tests the backend of a job's nodes on this machine. They share a GPU's memory in equal parts.
func chooseBackend(ctx context.Context, env run.Env, j MemoryPlan) (backend.Choice, error) {
	o := env.TrainingOptions(j.Threads)
	o.FlashAttention = j.FlashAttention
	c, err := backend.Choose(ctx, o)
	if err != nil {
		return c, err
	}
	env.Note("backend: " + c.Why)

	if c, err = c.SharedBy(j.processes()); err != nil {
		return c, job.BadInput(fmt.Errorf("%d nodes on this machine; use fewer, because %w", j.processes(), err))
	}

	if devices := len(c.Devices); j.Lanes < devices {
		env.Note(fmt.Sprintf("%d lanes leave some of the %d devices idle; %s", j.Lanes, devices, j.LanesAdvice(devices)))
	}
	if advice := SpeedAdvice(c.Kind, j.Model, j.Base); advice != "" && c.HasBF16() {
		env.Note(advice)
	}
	return c, nil
}

// poolFor returns how many of the usable bytes of a GPU a node preallocates: all, unless its job needs far fewer. The rest is for
// other programs.
func poolFor(p Prediction, usable int64) int64 {
	const margin = 2_000_000_000
	return min(usable, 2*max(p.Node.Device(), p.Lost.Device())+margin)
}

// SpeedAdvice says which key would make a job faster on a kind of device that has bfloat16, or returns "". The factors are those of
// docs/reference/backends.md#performance-estimates.
func SpeedAdvice(kind string, keys job.Model, base model.Facts) string {
	switch {
	case !keys.BF16:
		return "this job multiplies in float32. With bf16: true the device's kernels would take an estimated third of the time, " +
			"and the weights half the memory; the result would not be bitwise identical"
	case !keys.FlashAttention && base.CouldFlash && kind != backend.TPU:
		return "this job could use flash_attention: true, which by estimate halves the kernels' time at 2,048 tokens. " +
			"It has never run on a real GPU, so the device test would try it first"
	}
	return ""
}
