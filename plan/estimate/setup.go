package estimate

import (
	"cmp"
	"errors"
	"fmt"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/model"
	"carillon/model/cost"
	"carillon/model/steptime"
	"carillon/plan"
	"carillon/plan/memory"
	"carillon/shard"
)

// setup combines a job with the machines that it would run on.
type setup struct {
	steptime.Machines
	backend    backend.Choice
	plan       *plan.Plan
	memoryPlan memory.Plan       // has the settings, which may differ from the plan's
	costs      map[int]cost.Lane // nil if only the memory can be predicted
}

func newSetup(p *plan.Plan, m steptime.Machines) (setup, error) {
	if err := checkHasStepTime(p); err != nil {
		return setup{}, err
	}
	if err := m.Check(); err != nil {
		return setup{}, err
	}

	const defaultCoresPerDevice = 12
	m.Cores = cmp.Or(m.Cores, defaultCoresPerDevice*m.Devices)

	c := backend.Choice{
		Kind:          m.Device.Kind,
		Device:        m.Device.Name,
		Memory:        int64(backend.UsableMemory(m.Device.Memory)),
		NominalMemory: int64(m.Device.Memory),
	}
	planned, err := memoryPlanOn(p, m, c)
	if err != nil {
		return setup{}, err
	}

	return setup{Machines: m, backend: c, plan: p, memoryPlan: planned}.withCosts()
}

// memoryPlanOn returns a job's memory plan for machines whose devices are those of the backend c.
func memoryPlanOn(p *plan.Plan, m steptime.Machines, c backend.Choice) (memory.Plan, error) {
	planned := memory.NewPlan(p.Spec, p.Base)
	planned.Nodes = m.Count
	planned.Devices = m.Devices
	if p.CheckWeights() != nil {
		planned.ReinitWeights = true // Take the tensors from config.json.
	}
	return planned.On(c, p.DeviceSettings)
}

// checkHasStepTime returns an error if the time of a job's steps cannot be estimated.
func checkHasStepTime(p *plan.Plan) error {
	switch {
	case p.Spec.IsFitted():
		return fmt.Errorf("method %s runs on one machine, and is not estimated", p.Spec.Method)
	case p.Spec.TaskType.HasGroups():
		return fmt.Errorf("task_type %s runs a varying number of passes in a lane, and is not estimated; "+
			"a dry run of training shows its memory", p.Spec.TaskType)
	case !p.HasData():
		return errors.New("a job that continues a checkpoint is not estimated; expected the plan of a new job")
	}
	return nil
}

// withCosts adds the costs of the lanes, if the device is known and the job's steps can be estimated.
func (j setup) withCosts() (_ setup, err error) {
	if j.Device.Name != "" && checkHasStepTime(j.plan) == nil {
		j.costs, err = model.LaneCosts(j.memoryPlan.Kind, j.memoryPlan.Settings)
	}
	return j, err
}

// sampledLanes is about how many lanes an estimate draws.
const sampledLanes = 1024

// sampler returns the job's sampler, and the number of steps that an estimate draws from it.
func (j setup) sampler() (_ shard.Sampler, steps uint64) {
	sampler := shard.Sampler(j.plan.Spec.SamplerConfig())
	sampler.Lanes = j.memoryPlan.Lanes
	sampler.Epochs = 0 // The data never runs out, so no lane is empty.

	return sampler, uint64(max(1, sampledLanes/sampler.Lanes))
}

// sample returns the padded length of each lane in the job's first steps.
func (j setup) sample() (steps [][]int) {
	sampler, count := j.sampler()
	for step := range count {
		steps = append(steps, j.plan.Index().LaneLengths(sampler, step))
	}
	return steps
}

// tokens returns the mean number of input and target tokens in a step, without padding.
func (j setup) tokens() float64 {
	sampler, steps := j.sampler()
	return float64(j.plan.Index().CountPadding(sampler, steps).Text) / float64(sampler.CountedSteps(steps))
}

func (j setup) step() steptime.Step {
	m := j.memoryPlan

	// Package recipe has validated the codec and the algorithm, so these calls cannot fail.
	quantizer, _ := allreduce.NewQuantizer(allreduce.Codec(m.Compression), m.Lanes)
	algorithm, _ := allreduce.ParseAlgorithm(m.Algorithm)

	return steptime.Of(steptime.Job{
		Steps:        j.sample(),
		Costs:        j.costs,
		Quantizer:    quantizer,
		Algorithm:    algorithm,
		Memory:       m.Base.Memory,
		Settings:     m.Settings,
		DeviceMemory: m.DeviceMemory,
	}, j.Machines)
}

// memoryIn returns the memory of a machine, with the optimizer state where a step has it.
func (j setup) memoryIn(step steptime.Step) memory.Prediction {
	j.memoryPlan.StateOnDevice = step.Placement.Bytes
	all := j.memoryPlan.Predict()

	// With more lanes, the remaining nodes may have to move the optimizer state to their hosts.
	if step.Placement.OnDevices && all.NodesLeft < all.Nodes {
		j.memoryPlan.StateOnDevice = j.afterFailures().step().Placement.Bytes
		all.Lost = j.memoryPlan.Predict().Lost
	}
	return all
}

// afterFailures returns the setup without the machines whose loss the memory prediction assumes.
func (j setup) afterFailures() setup {
	j.Count = j.memoryPlan.Predict().NodesLeft
	return j
}
