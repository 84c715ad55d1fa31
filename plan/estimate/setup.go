package estimate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/job/layout"
	"carillon/model"
	"carillon/model/cost"
	"carillon/model/steptime"
	"carillon/plan"
	"carillon/plan/memory"
)

// setup combines a job with the machines that it would run on.
type setup struct {
	steptime.Machines
	backend    backend.Choice
	plan       *plan.Plan
	memoryPlan memory.Plan   // has the settings, which may differ from the plan's
	costs      []cost.Lane   // nil if only the memory can be predicted
	loads      []layout.Load // the work of a sample of the lanes, with costs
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
	c.FlashKernels = c.NominalFlashKernels()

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
	case !p.HasLanes():
		return errors.New("a job that continues a checkpoint is not estimated; expected the plan of a new job")
	}
	return nil
}

// withCosts adds the costs of the lanes, if the device is known and the job's steps can be estimated.
func (j setup) withCosts() (_ setup, err error) {
	if j.Device.Name == "" || checkHasStepTime(j.plan) != nil {
		return j, nil //nolint:nilerr // Such a job still gets the warnings that need no costs.
	}

	j.loads = j.plan.SimulateLanes(j.plan.Spec)
	j.costs, err = model.LaneCosts(j.memoryPlan.Kind, j.memoryPlan.Settings, j.meanLoads())
	return j, err
}

// shapeFor returns the number of a lane's shape. The rare lane that takes several passes counts as one of the largest.
func shapeFor(p layout.Plan, load layout.Load) int {
	if i := p.ShapeFor(load); i >= 0 {
		return i
	}
	return len(p.Sizes) - 1
}

// meanLoads returns the mean labels and attention of the lanes of each shape that has any.
func (j setup) meanLoads() map[int]layout.Load {
	byShape := map[int][]layout.Load{}
	for _, load := range j.loads {
		i := shapeFor(j.memoryPlan.LanePlan(), load)
		byShape[i] = append(byShape[i], load)
	}

	means := map[int]layout.Load{}
	for i, loads := range byShape {
		var sum layout.Load
		for _, load := range loads {
			sum.Labels += load.Labels
			sum.Pairs += load.Pairs
		}
		means[i] = layout.Load{Labels: sum.Labels / len(loads), Pairs: sum.Pairs / len(loads)}
	}
	return means
}

// sample returns the shape of each lane in some steps, the largest first.
func (j setup) sample() (steps [][]int) {
	lanes := j.memoryPlan.Lanes
	plan := j.memoryPlan.LanePlan()

	for step := range max(1, len(j.loads)/lanes) {
		shapes := make([]int, lanes)
		for lane := range shapes {
			shapes[lane] = shapeFor(plan, j.loads[(step*lanes+lane)%len(j.loads)])
		}

		slices.SortFunc(shapes, func(a, b int) int { return b - a })
		steps = append(steps, shapes)
	}
	return steps
}

// tokens returns the mean number of the examples' input and target tokens in a step. A shared token counts for each example.
func (j setup) tokens() float64 {
	sum := 0
	for _, load := range j.loads {
		sum += load.Whole
	}
	return float64(sum) * float64(j.memoryPlan.Lanes) / float64(len(j.loads))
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
