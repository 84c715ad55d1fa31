// Package estimate computes what a job would need on given machines before you rent them: memory, time and cost.
//
// Package memory predicts the memory, and package steptime the time.
// docs/cluster/large-models.md lists what is measured and what is assumed.
//
// For a job that does not fit into memory, Of returns both the estimate and a *memory.TooLargeError. The package
// writes nothing, and only MeasureLoRALane uses a device.
package estimate

import (
	"cmp"
	"fmt"
	"math"

	"carillon/backend"
	"carillon/job"
	"carillon/model"
	"carillon/model/cost"
	"carillon/plan"
	"carillon/plan/memory"
	"carillon/plan/steptime"
)

// Estimate is what a job needs on some machines.
type Estimate struct {
	Machines steptime.Machines
	Memory   memory.Prediction // the memory of one machine
	Step     steptime.Step
	Steps    uint64
	Tokens   int // tokens per step, including padding

	// BusyLanes is the smallest number of lanes that fits into memory and keeps the devices busy for 80 % of a step
	// (busyEnough). It is 0 if no number of lanes does both.
	BusyLanes int
	// BusyMemory is the host memory, in bytes, that a machine needs if the job has BusyLanes lanes. It includes the
	// lanes that the machine takes over if two other machines fail.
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
		Memory:   j.memoryPlan.Predict(),
		Step:     j.step(),
		Steps:    p.Steps(),
		Tokens:   int(memory.Fill(p)*float64(spec.LongestBucket())) * spec.MicroBatchSize * spec.Lanes,
		Traffic:  traffic,
	}
	e.Save = steptime.SaveOf(p.Base.TrainableSize, e.Step, j.Machines)
	e.Saves = saves(spec.Saving, e.Steps, e.Step.Seconds())
	e.BusyLanes, e.BusyMemory = j.busyLanes()

	if advice := j.memoryPlan.SpeedAdvice(p, j.Machines); advice != "" {
		e.Warnings = append(e.Warnings, advice)
	}
	if e.Step.Busy < 0.5 {
		e.Warnings = append(e.Warnings,
			fmt.Sprintf("the devices would be idle for %.0f %% of the time; %s", 100*(1-e.Step.Busy), j.remedy(e.BusyLanes)))
	}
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

// setup combines a job with the machines that it would run on.
type setup struct {
	steptime.Machines
	plan       *plan.Plan
	memoryPlan memory.Plan
	laneCost   []cost.Bucket // the work of one lane, by gradient bucket
}

func (j setup) step() steptime.Step { return j.memoryPlan.StepTime(j.plan, j.laneCost, j.Machines) }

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

	const defaultCoresPerDevice = 12
	m.Cores = cmp.Or(m.Cores, defaultCoresPerDevice*m.Devices)

	j = setup{Machines: m, plan: p, memoryPlan: memory.NewPlan(p.Spec, p.Base)}
	j.memoryPlan.Nodes = m.Count
	j.memoryPlan.ReinitWeights = true // Take the tensor shapes from config.json, because the weights may not be downloaded.
	j.memoryPlan.Kind = m.Device.Kind
	j.memoryPlan.Devices = m.Devices
	j.memoryPlan.DeviceMemory = int64(backend.UsableMemory(m.Device.Memory))

	if j.memoryPlan, err = j.memoryPlan.OnBackend(); err != nil {
		return j, err
	}
	j.laneCost, err = model.LaneCost(m.Device.Kind, j.memoryPlan.Settings)
	return j, err
}

// busyLanes returns the smallest number of lanes that keeps the devices busy enough and fits into memory, and the host
// memory that a machine then needs. It tries multiples of the number of devices, and returns zeros if none will do.
func (j setup) busyLanes() (lanes int, hostBytes int64) {
	devices := j.Count * j.Devices
	for lanes = devices; lanes <= job.MaxLanes; lanes += devices {
		tried := j
		tried.memoryPlan.Lanes = lanes
		if tried.step().Busy >= busyEnough && tried.memoryPlan.CheckMachine(j.Memory) == nil {
			return lanes, tried.memoryPlan.Predict().Lost.Host()
		}
	}
	return 0, 0
}

// whatToRent holds the advice for each resource that can be the bottleneck of a step.
var whatToRent = map[string]string{
	steptime.Link:     "rent a faster link, or fewer machines",
	steptime.Summing:  "rent more cores",
	steptime.Updating: "rent more cores, or fewer devices",
}

// remedy returns advice on how to keep the devices busier. busyLanes is a number of lanes that would do so, or 0 if
// there is none.
func (j setup) remedy(busyLanes int) string {
	rent := cmp.Or(whatToRent[j.step().Limit()], "rent fewer devices")
	lanes := j.memoryPlan.Lanes
	devices := j.Count * j.Devices

	switch {
	case busyLanes == 0 && lanes < devices:
		return fmt.Sprintf("%d of the %d devices have no lane: set lanes: %[2]d or a multiple, or rent fewer devices",
			devices-lanes, devices)
	case j.memoryPlan.Predict().Offloaded() > 0 && !j.memoryPlan.GradientCheckpointing:
		return "set gradient_checkpointing: true, so that less is offloaded to the host"
	case busyLanes > 0:
		return fmt.Sprintf("set lanes: %d with the same micro_batch_size, if the job can learn from so large a batch, or %s",
			busyLanes, rent)
	}
	return "raise micro_batch_size, or " + rent
}
