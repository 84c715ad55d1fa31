package launch

import (
	"context"
	"fmt"

	"carillon/backend"
	"carillon/job"
	"carillon/plan"
	"carillon/plan/memory"
	"carillon/run"
)

// chooseBackend chooses and tests the backend of a job's nodes on this machine. They share a GPU's memory in equal parts.
func chooseBackend(ctx context.Context, env run.Env, p *plan.Plan, j memory.Plan) (backend.Choice, error) {
	o := env.TrainingOptions(j.Threads)
	o.FlashAttention = j.NeedsFlashAttention()
	o.TryFlashAttention = p.Spec.WantsFlashAttention(p.DeviceSettings) && p.Base.FlashObstacle == ""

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
