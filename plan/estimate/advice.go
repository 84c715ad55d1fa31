package estimate

import (
	"cmp"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"carillon/backend"
	"carillon/job"
	"carillon/model"
	"carillon/model/steptime"
	"carillon/plan"
	"carillon/plan/memory"
)

const (
	busyEnough      = 0.8 // the fraction of a step for which the devices should be busy
	mostlyIdle      = 0.5 // below this fraction, the user is warned
	worthAdvising   = 0.9 // a setting is advised only if it cuts a step's time to this fraction or less
	maxAdvisedLanes = 512
)

// LocalWarnings says why a job will be slow on this machine's GPUs or TPUs, and which settings would help. planned is
// the job's memory plan for the backend c. If the device's speed is unknown, the advice has no figures.
func LocalWarnings(p *plan.Plan, planned memory.Plan, c backend.Choice) []string {
	return warningsOn(p, planned, c, steptime.Machines{Count: 1, Devices: len(c.Devices), Cores: runtime.GOMAXPROCS(0)})
}

// warningsOn returns the warnings for machines whose devices are those of the backend c.
func warningsOn(p *plan.Plan, planned memory.Plan, c backend.Choice, m steptime.Machines) []string {
	j := setup{Machines: m, plan: p, memoryPlan: planned, backend: c}
	j.Device, _ = steptime.DeviceOf(c.Device, c.NominalMemory)

	j, err := j.withCosts()
	if err != nil {
		return []string{"the job's speed is not estimated: " + err.Error()}
	}
	return j.warnings()
}

func (j setup) warnings() []string {
	all := []string{j.offloadingWarning(), j.kernelAdvice(), j.attentionNote()}
	if j.costs != nil {
		all = append(all, j.failureWarning(), j.idleWarning(), j.scalingWarning())
	}
	return slices.DeleteFunc(all, func(text string) bool { return text == "" })
}

// setting is a recipe key that may make a job faster if it is true.
type setting struct {
	key     string
	applies func(setup) bool
	enable  func(*memory.Plan)
}

var (
	bf16 = setting{
		key:     "bf16",
		applies: func(j setup) bool { return j.backend.HasBF16() && !j.memoryPlan.DeviceSettings().BF16 },
		enable:  func(m *memory.Plan) { m.BF16 = new(true) },
	}
	flashAttention = setting{
		key: "flash_attention",
		applies: func(j setup) bool {
			m := j.memoryPlan
			isTurnedOff := m.FlashAttention != nil && !*m.FlashAttention
			return isTurnedOff && m.DeviceSettings().BF16 && j.backend.NominalFlashKernels() != 0 && j.flashObstacle() == ""
		},
		enable: func(m *memory.Plan) { m.FlashAttention = new(true) },
	}
	gradientCheckpointing = setting{
		key:     "gradient_checkpointing",
		applies: func(j setup) bool { return j.memoryPlan.DeviceSettings().GradientCheckpointingFrom != job.AllLengths },
		enable:  func(m *memory.Plan) { m.GradientCheckpointing = new(true) },
	}
	loadIn4Bit = setting{
		key:     "load_in_4bit",
		applies: func(j setup) bool { return j.memoryPlan.BaseBits() == 0 && j.memoryPlan.Method != "full" },
		enable:  func(m *memory.Plan) { m.LoadIn4Bit = true },
	}
)

// enable returns the setup with the settings turned on. ok is false if the job does not support them.
func (j setup) enable(settings ...setting) (changed setup, ok bool) {
	changed = j

	// A setting can change the default of the next: with load_in_4bit, a job may lose its gradient checkpointing.
	for _, s := range settings {
		if !s.applies(changed) {
			return j, false
		}
		s.enable(&changed.memoryPlan)

		var err error
		if changed.memoryPlan, err = changed.memoryPlan.On(j.backend, nil); err != nil {
			return j, false
		}
	}

	if j.costs == nil {
		return changed, true
	}

	changed, err := changed.withCosts()
	return changed, err == nil
}

// gainOf says how much faster a step is in a setup from enable. It returns "" if the estimate shows no clear gain.
func (j setup) gainOf(changed setup) string {
	if j.costs == nil {
		return "may be faster"
	}

	ratio := changed.step().Seconds() / j.step().Seconds()
	if ratio > worthAdvising {
		return ""
	}
	return fmt.Sprintf("would take an estimated %.0f %% of its current time", 100*ratio)
}

// againstOffloading lists the ways to save device memory, from the least to the most change of the result. kernelAdvice
// covers bf16.
var againstOffloading = [][]setting{
	{gradientCheckpointing},
	{loadIn4Bit},
	{loadIn4Bit, gradientCheckpointing},
}

// offloads reports whether the job's steps do not fit on a device. Without an estimate, the longest batch decides.
func (j setup) offloads() bool {
	if j.costs == nil {
		return j.memoryPlan.Predict().Offloaded() > 0
	}
	return j.step().Offloaded > 0
}

func (j setup) offloadingWarning() string {
	if !j.offloads() {
		return ""
	}

	text := fmt.Sprintf("the job does not fit into the device's %s, and offloads to the host",
		humanize.Bytes(uint64(j.memoryPlan.DeviceMemory)))
	if j.costs != nil {
		text += ", which copies " + humanize.Bytes(uint64(j.step().Offloaded)) + " in a step"
	}

	// The first remedy with which the job fits is advised, or else the first that is known to help.
	var partial string
	for _, settings := range againstOffloading {
		changed, ok := j.enable(settings...)
		if !ok {
			continue
		}
		gain := j.gainOf(changed)
		if gain == "" {
			continue
		}

		var keys []string
		for _, s := range settings {
			keys = append(keys, s.key+": true")
		}
		with := "; with " + strings.Join(keys, " and ")

		if !changed.offloads() {
			return text + with + " it fits, and a step " + gain + ", but the result may differ"
		}
		if j.costs != nil && changed.step().Offloaded < j.step().Offloaded {
			partial = cmp.Or(partial, with+" it offloads less, and a step "+gain+", but the result may differ")
		}
	}
	return text + partial
}

// failureWarning warns if the job fits into the devices only as long as no machine fails.
func (j setup) failureWarning() string {
	if j.Count == 1 || j.offloads() {
		return ""
	}
	remaining := j.afterFailures()
	if !remaining.offloads() {
		return ""
	}

	step := j.step()
	predicted := j.memoryIn(step)
	return fmt.Sprintf("%s, the job no longer fits into the devices: a host then needs up to %s instead of %s, and a step takes %s "+
		"instead of %s; use a smaller batch_size, fewer and larger lanes, or more machines",
		predicted.IfNodesFail(), humanize.Bytes(uint64(predicted.Lost.Host())), humanize.Bytes(uint64(predicted.Node.Host())),
		seconds(remaining.step().Seconds()), seconds(step.Seconds()))
}

// kernelAdvice suggests bf16 or flash attention.
func (j setup) kernelAdvice() string {
	gainWith := func(s setting) string {
		if changed, ok := j.enable(s); ok {
			return j.gainOf(changed)
		}
		return ""
	}

	if gain := gainWith(bf16); gain != "" {
		return "this job multiplies in float32. With bf16: true a step " + gain + "; the result would not be bitwise identical"
	}
	if gain := gainWith(flashAttention); gain != "" {
		return "with flash_attention: true, a step " + gain + ". " +
			"Flash attention has never run on a real GPU, so each node would test it before training"
	}
	return ""
}

// attentionNote says why a decoder lacks the flash attention that its GPU has.
func (j setup) attentionNote() string {
	p := j.plan
	isWanted := j.backend.NominalFlashKernels() != 0 && p.Spec.WantsFlashAttention(p.DeviceSettings)
	if !isWanted || !model.Traits(p.Spec.BaseModel).Causal || j.flashObstacle() == "" {
		return ""
	}
	return "the job has no flash attention, because " + j.flashObstacle()
}

func (j setup) flashObstacle() string { return j.plan.Base.FlashObstacleOn(j.backend) }

// betterMachines holds the advice for each resource that can be the bottleneck of a step.
var betterMachines = map[string]string{
	steptime.PeerCopies: "use GPUs with NVLink",
	steptime.Link:       "use a faster network, or fewer machines",
	steptime.Sending:    "use more cores, or fewer machines",
	steptime.Summing:    "use more cores",
	steptime.Updating:   "use more cores",
}

func (j setup) idleWarning() string {
	step := j.step()
	waitsForOffloading := step.Limit() == steptime.Copies && step.Offloaded > step.Copied/2
	if step.Busy >= mostlyIdle || waitsForOffloading {
		return ""
	}

	lanes := j.memoryPlan.Lanes
	devices := j.Count * j.Devices
	remedy := cmp.Or(betterMachines[step.Limit()], j.fewerDevices())
	if step.Limit() == steptime.PeerCopies && j.Device.NVLink {
		remedy = "put more tokens into each lane, with a larger micro_batch_size"
	}

	var remedies []string
	if gain := j.gainWithoutOffloadOptimizer(); gain != "" {
		remedies = append(remedies, "remove offload_optimizer, after which a step "+gain)
	}

	switch busyLanes, _ := j.busyLanes(); {
	case busyLanes > 0:
		remedies = append(remedies, fmt.Sprintf("set lanes: %d and micro_batch_size: %d, if the job can learn from so large a batch",
			busyLanes, j.memoryPlan.MicroBatchSize))
	case lanes < devices:
		remedies = append(remedies,
			fmt.Sprintf("%d of the %d devices have no lane: set lanes: %[2]d or a multiple", devices-lanes, devices))
	}
	if remedy != "" {
		remedies = append(remedies, remedy)
	}

	advice := cmp.Or(strings.Join(remedies, ", or "), "they wait for "+step.Limit())
	return fmt.Sprintf("the devices would be idle for %.0f %% of the time; %s", 100*(1-step.Busy), advice)
}

// gainWithoutOffloadOptimizer is gainOf for a recipe that keeps the optimizer state on the host, and otherwise "".
func (j setup) gainWithoutOffloadOptimizer() string {
	if offloads := j.memoryPlan.OffloadOptimizer; offloads == nil || !*offloads {
		return ""
	}

	changed := j
	changed.memoryPlan.OffloadOptimizer = nil
	return j.gainOf(changed)
}

// fewerDevices says what half of each machine's devices would cost, or returns "" if that would save no money.
func (j setup) fewerDevices() string {
	half := j
	half.Devices /= 2
	half.memoryPlan.Devices = half.Devices
	if half.Devices == 0 {
		return ""
	}

	ratio := half.step().Seconds() / j.step().Seconds()
	if ratio > 2*worthAdvising {
		return ""
	}

	duration := fmt.Sprintf("about %.1f times as long", ratio)
	if math.Abs(ratio-1) < 0.05 {
		duration = "about as long"
	}
	return fmt.Sprintf("use fewer devices: with %d in a machine, a step would take %s", half.Devices, duration)
}

// busyLanes returns a larger number of lanes that keeps the devices busy enough and fits into memory, and the host
// memory that a machine then needs. It doubles the lanes of each device, and returns zeros if no number will do.
func (j setup) busyLanes() (lanes int, hostBytes int64) {
	if j.step().Busy >= busyEnough {
		return 0, 0
	}

	for lanes = j.Count * j.Devices; lanes <= maxAdvisedLanes; lanes *= 2 {
		tried := j
		tried.memoryPlan.Lanes = lanes

		helps := lanes > j.memoryPlan.Lanes && tried.step().Busy >= busyEnough
		if helps && tried.memoryPlan.CheckMachine(j.Memory) == nil {
			return lanes, tried.memoryPlan.Predict().Lost.Host()
		}
	}
	return 0, 0
}

// scalingWarning warns if one machine would be about as fast as all of them.
func (j setup) scalingWarning() string {
	if j.Count == 1 {
		return ""
	}

	one := j
	one.Count = 1
	together := j.step().Seconds()
	alone := one.step().Seconds()
	if together <= worthAdvising*alone {
		return ""
	}
	return fmt.Sprintf("more machines do not help this job: a step takes %s on %d, and %s on one",
		seconds(together), j.Count, seconds(alone))
}
