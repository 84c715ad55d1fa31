// Package estimate computes what a job would need on given machines before you rent them: memory, time and cost.
//
// Package memory predicts the memory, and package steptime the time.
// docs/cluster/large-models.md lists what is measured and what is assumed.
//
// For a job that does not fit into memory, Of returns both the estimate and a *memory.TooLargeError. The package
// writes nothing, and only MeasureLoRALane uses a device.
package estimate

import (
	"math"

	"carillon/job"
	"carillon/model/steptime"
	"carillon/plan"
	"carillon/plan/memory"
)

// Estimate is what a job needs on some machines.
type Estimate struct {
	Machines steptime.Machines
	Memory   memory.Prediction // the memory of one machine
	Step     steptime.Step
	Steps    uint64
	Tokens   int // tokens per step, without padding

	// BusyLanes is a number of lanes that fits into memory, and keeps the devices busy for 80 % of a step. It is 0 if
	// the job needs no more lanes, or if none would do.
	BusyLanes int
	// BusyMemory is the host memory, in bytes, that a machine needs if the job has BusyLanes lanes. It includes the
	// lanes that the machine takes over if two other machines fail.
	BusyMemory int64

	Save     steptime.Save
	Saves    int // the number of checkpoints in the whole job
	Traffic  Traffic
	Warnings []string
}

// Of estimates the cost of training a plan. The base model's weights may be missing.
func Of(p *plan.Plan, m steptime.Machines) (e Estimate, err error) {
	j, err := newSetup(p, m)
	if err != nil {
		return e, job.BadInput(err)
	}
	traffic, err := TrafficOf(p, m.Count)
	if err != nil {
		return e, job.BadInput(err)
	}

	step := j.step()
	spec := p.Spec
	e = Estimate{
		Machines: j.Machines,
		Memory:   j.memoryIn(step),
		Step:     step,
		Steps:    p.Steps(),
		Tokens:   int(j.tokens()),
		Traffic:  traffic,
	}
	e.Save = steptime.SaveOf(p.Base.TrainableSize, e.Step, j.Machines)
	e.Saves = saves(spec.Saving, e.Steps, e.Step.Seconds())
	e.BusyLanes, e.BusyMemory = j.busyLanes()

	e.Warnings = j.warnings()
	if text := traffic.Warning(e.Step.Seconds()); text != "" {
		e.Warnings = append(e.Warnings, text)
	}

	check := func(tried memory.Plan) error { return tried.CheckMachine(m.Memory) }
	fitErr := check(j.memoryPlan)
	return e, j.memoryPlan.AdviseLength(fitErr, p, check)
}

// saves returns the number of checkpoints that a job saves, including the final one.
func saves(saving job.Saving, steps uint64, stepSeconds float64) int {
	// savesIn counts the checkpoints in n consecutive steps: one every save_minutes, and one after the last step.
	// Each checkpoint restarts the save_minutes timer, so each interval of save_steps can be counted separately.
	savesIn := func(n uint64) int {
		if saving.SaveMinutes == 0 {
			return int(min(n, 1)) // one checkpoint, unless there are no steps
		}
		stepsPerSave := math.Ceil(60 * saving.SaveMinutes / stepSeconds)
		return int(math.Ceil(float64(n) / stepsPerSave))
	}

	interval := uint64(saving.SaveSteps)
	if interval == 0 {
		return savesIn(steps)
	}
	return int(steps/interval)*savesIn(interval) + savesIn(steps%interval)
}

// Hours is the time of all steps and checkpoints, without startup, evaluations and lost machines.
func (e Estimate) Hours() float64 {
	// Training continues while a checkpoint is stored, so only the final checkpoint costs its full duration.
	saving := float64(e.Saves-1)*e.Save.Pause + e.Save.Seconds
	return (float64(e.Steps)*e.Step.Seconds() + saving) / 3600
}

// Cost is the price of renting all machines for e.Hours().
func (e Estimate) Cost() float64 { return e.Hours() * float64(e.Machines.Count) * e.Machines.Price }
