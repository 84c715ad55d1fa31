// Package estimate computes what a job would need on given machines before you rent them: memory, time and cost.
//
// Package launch predicts the memory, and package steptime the time.
// docs/cluster/large-models.md lists what is measured and what is assumed.
//
// A job that does not fit has an estimate and a *launch.TooLargeError. Nothing is written, and no device is opened.
package estimate

import (
	"cmp"
	"fmt"
	"math"

	"carillon/internal/model/cost"
	"carillon/job"
	"carillon/launch"
	"carillon/launch/plan"
	"carillon/launch/steptime"
	"carillon/model"
	"carillon/model/backend"
)

// Estimate is what a job needs on some machines.
type Estimate struct {
	Machines steptime.Machines
	Memory   launch.Prediction // the memory of one machine
	Step     steptime.Step
	Steps    uint64
	Tokens   int // tokens per step, including padding

	// BusyLanes is the smallest number of lanes that fits into memory and keeps the devices busy for busyEnough of a
	// step, or 0 if there is none.
	BusyLanes int
	// BusyMemory is the bytes that a host needs with BusyLanes, after two machines are lost.
	BusyMemory int64

	Save     steptime.Save
	Saves    int // the number of checkpoints in the whole job
	Traffic  Traffic
	Warnings []string
}

// busyEnough is the fraction of a step for which the devices should be busy.
const busyEnough = 0.8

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

	spec := p.Spec
	e = Estimate{
		Machines: j.Machines,
		Memory:   j.plan.Predict(),
		Step:     j.step(),
		Steps:    p.Steps(),
		Tokens:   int(launch.Fill(p)*float64(spec.LongestBucket())) * spec.MicroBatchSize * spec.Lanes,
		Traffic:  traffic,
	}
	e.Save = steptime.SaveOf(p.Base.TrainableSize, e.Step, j.Machines)
	e.Saves = saves(spec.Saving, e.Steps, e.Step.Seconds())
	e.BusyLanes, e.BusyMemory = j.busyLanes()

	if advice := j.plan.SpeedAdvice(p, j.Machines); advice != "" {
		e.Warnings = append(e.Warnings, advice)
	}
	if e.Step.Busy < 0.5 {
		e.Warnings = append(e.Warnings,
			fmt.Sprintf("the devices would be idle for %.0f %% of the time; %s", 100*(1-e.Step.Busy), j.remedy(e.BusyLanes)))
	}
	if text := traffic.Warning(e.Step.Seconds()); text != "" {
		e.Warnings = append(e.Warnings, text)
	}

	check := func(memory launch.MemoryPlan) error { return memory.CheckMachine(m.Memory) }
	return e, j.plan.AdviseLength(check(j.plan), p, check)
}

// saves returns the number of checkpoints in a job of that many steps, including the final one.
func saves(keys job.Saving, steps uint64, stepSeconds float64) int {
	// within counts the checkpoints in a stretch of n steps whose last step is saved. Each checkpoint restarts the clock
	// of save_minutes.
	within := func(n uint64) int {
		if keys.SaveMinutes == 0 {
			return int(min(n, 1))
		}
		return int(math.Ceil(float64(n) / math.Ceil(60*keys.SaveMinutes/stepSeconds)))
	}

	every := uint64(keys.SaveSteps)
	if every == 0 {
		return within(steps)
	}
	return int(steps/every)*within(every) + within(steps%every)
}

// Hours is the time of all steps and checkpoints, without startup, evaluations and lost machines.
func (e Estimate) Hours() float64 {
	saving := float64(e.Saves-1)*e.Save.Pause + e.Save.Seconds // Nothing runs beside the last checkpoint.
	return (float64(e.Steps)*e.Step.Seconds() + saving) / 3600
}

// Cost is the price of all machines for Hours.
func (e Estimate) Cost() float64 { return e.Hours() * float64(e.Machines.Count) * e.Machines.Price }

// setup is a job on its machines.
type setup struct {
	steptime.Machines
	job  *plan.Plan
	plan launch.MemoryPlan
	lane []cost.Bucket
}

func (j setup) step() steptime.Step { return j.plan.StepTime(j.job, j.lane, j.Machines) }

func newSetup(p *plan.Plan, m steptime.Machines) (j setup, err error) {
	switch {
	case p.Spec.IsFitted():
		return j, fmt.Errorf("method %s runs on one machine, and is not estimated", p.Spec.Method)
	case p.Spec.TaskType.HasGroups():
		return j, fmt.Errorf("task_type %s runs a varying number of passes in a lane, and is not estimated", p.Spec.TaskType)
	case !p.HasData():
		return j, fmt.Errorf("a job that continues a checkpoint is not estimated; expected the plan of a new job")
	}
	if err := m.Check(); err != nil {
		return j, err
	}

	m.Cores = cmp.Or(m.Cores, 12*m.Devices)

	j = setup{Machines: m, job: p, plan: launch.NewMemoryPlan(p.Spec, p.Base)}
	j.plan.Nodes = m.Count
	j.plan.ReinitWeights = true // The shapes then come from config.json, without any weights.
	j.plan.Kind = m.Device.Kind
	j.plan.Devices = m.Devices
	j.plan.DeviceMemory = int64(backend.UsableMemory(m.Device.Memory))

	if j.plan, err = j.plan.OnBackend(); err != nil {
		return j, err
	}
	j.lane, err = model.LaneCost(m.Device.Kind, j.plan.Settings)
	return j, err
}

// busyLanes returns Estimate's BusyLanes and BusyMemory. It tries multiples of the number of devices.
func (j setup) busyLanes() (lanes int, memory int64) {
	all := j.Count * j.Devices
	for lanes := all; lanes <= job.MaxLanes; lanes += all {
		j.plan.Lanes = lanes
		if j.step().Busy >= busyEnough && j.plan.CheckMachine(j.Memory) == nil {
			return lanes, j.plan.Predict().Lost.Host()
		}
	}
	return 0, 0
}

// whatToRent maps the resource that limits a step to advice.
var whatToRent = map[string]string{
	steptime.Link:     "rent a faster link, or fewer machines",
	steptime.Summing:  "rent more cores",
	steptime.Updating: "rent more cores, or fewer devices",
}

// remedy names the setting that gives idle devices more to do.
func (j setup) remedy(busyLanes int) string {
	rent := cmp.Or(whatToRent[j.step().Limit()], "rent fewer devices")
	lanes := j.plan.Lanes
	all := j.Count * j.Devices

	switch {
	case busyLanes == 0 && lanes < all:
		return fmt.Sprintf("%d of the %d devices have no lane: set lanes: %[2]d or a multiple, or rent fewer devices", all-lanes, all)
	case j.plan.Predict().Offloaded() > 0 && !j.plan.GradientCheckpointing:
		return "set gradient_checkpointing: true, so that less is offloaded to the host"
	case busyLanes > 0:
		return fmt.Sprintf("set lanes: %d with the same micro_batch_size, if the job can learn from so large a batch, or %s",
			busyLanes, rent)
	}
	return "raise micro_batch_size, or " + rent
}
