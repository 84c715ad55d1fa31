package launch

import (
	"context"
	"fmt"

	"carillon/backend"
	"carillon/job"
	"carillon/plan/memory"
	"carillon/run"
)

// chooseBackend chooses and tests the backend of a job's nodes on this machine. They share a GPU's memory in equal parts.
func chooseBackend(ctx context.Context, env run.Env, j memory.Plan) (backend.Choice, error) {
	o := env.TrainingOptions(j.Threads)
	o.FlashAttention = j.FlashAttention
	c, err := backend.Choose(ctx, o)
	if err != nil {
		return c, err
	}
	noteBackend(env, c)

	if c, err = c.SharedBy(j.Processes()); err != nil {
		return c, job.BadInput(fmt.Errorf("%d nodes on this machine; use fewer, because %w", j.Processes(), err))
	}

	if devices := len(c.Devices); j.Lanes < devices {
		env.Note(fmt.Sprintf("%d lanes leave some of the %d devices idle; %s", j.Lanes, devices, j.LanesAdvice(devices)))
	}
	return c, nil
}

// noteBackend tells the user which backend was chosen. A plain CPU backend is unremarkable, and is reported as a minor
// detail. A more prominent note is shown for a GPU, and for a CPU that replaces an unusable device.
func noteBackend(env run.Env, c backend.Choice) {
	if c.Fallback || c.Kind != backend.CPU {
		env.Note("backend: " + c.Why)
		return
	}
	env.Detail("backend: "+c.Why, "backend: "+c.Kind)
}

// poolFor returns the size of the GPU memory pool that a node preallocates: twice the predicted need plus a
// margin, but at most the usable bytes. A small job thus leaves memory for other programs.
func poolFor(p memory.Prediction, usable int64) int64 {
	const margin = 2_000_000_000
	return min(usable, 2*max(p.Node.Device(), p.Lost.Device())+margin)
}
