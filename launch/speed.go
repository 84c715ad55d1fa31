package launch

import (
	"fmt"
	"runtime"

	"carillon/allreduce"
	"carillon/internal/model/cost"
	"carillon/launch/plan"
	"carillon/launch/steptime"
	"carillon/model"
	"carillon/model/backend"
)

// StepTime estimates a step of a plan on some machines. j describes one of them, and lane is model.LaneCost of its settings.
func (j MemoryPlan) StepTime(p *plan.Plan, lane []cost.Bucket, m steptime.Machines) steptime.Step {
	// The recipe has checked both keys.
	quantizer, _ := allreduce.NewQuantizer(allreduce.Codec(j.Compression), j.Lanes)
	algorithm, _ := allreduce.ParseAlgorithm(j.Algorithm)

	return steptime.Of(steptime.Job{
		Lanes:             j.Lanes,
		Buckets:           lane,
		Fill:              Fill(p),
		Quantizer:         quantizer,
		Algorithm:         algorithm,
		QuantizesOnDevice: j.Base.Memory.Quantizes,
		Offloaded:         j.Predict().Offloaded(),
	}, m)
}

// Fill returns the mean length of a batch's rows, including padding, as a fraction of the longest length. The plan must
// have its data.
func Fill(p *plan.Plan) float64 {
	r := p.Report()
	length := float64(r.Tokens) / float64(r.Train) * float64(r.Padding.Computed) / float64(r.Padding.Text)
	return min(1, length/float64(p.Spec.LongestBucket()))
}

// thisMachine describes the devices of a backend. Device is zero if their data sheet is not known.
func thisMachine(c backend.Choice) steptime.Machines {
	device, _ := steptime.DeviceOf(c.Device, c.Memory)
	return steptime.Machines{Count: 1, Devices: len(c.Devices), Device: device, Cores: runtime.GOMAXPROCS(0)}
}

// worthAdvising is the largest ratio of a step's new time to its old one for which a key is advised.
const worthAdvising = 0.9

// SpeedAdvice says which key would make a job faster on devices that have bfloat16, or returns "". The factor is that of StepTime,
// and is left out if the job or the device has no estimate.
func (j MemoryPlan) SpeedAdvice(p *plan.Plan, m steptime.Machines) string {
	faster := j
	var advice string

	switch {
	case !j.BF16:
		faster.BF16 = true
		advice = "this job multiplies in float32. With bf16: true a step %s, and the weights would take half the device's memory; " +
			"the result would not be bitwise identical"
	case !j.FlashAttention && j.Base.CouldFlash && j.Kind != backend.TPU:
		faster.FlashAttention = true
		advice = "this job could use flash_attention: true, with which a step %s. " +
			"It has never run on a real GPU, so the device test would try it first"
	default:
		return ""
	}

	if hasEstimate := m.Device.Name != "" && p.HasData() && !j.TaskType.HasGroups(); !hasEstimate {
		return fmt.Sprintf(advice, "may be faster")
	}

	var seconds [2]float64
	for i, variant := range []MemoryPlan{j, faster} {
		variant, err := variant.OnBackend()
		if err != nil {
			return "" // The job cannot have this key.
		}
		lane, err := model.LaneCost(variant.Kind, variant.Settings)
		if err != nil {
			return ""
		}

		seconds[i] = variant.StepTime(p, lane, m).Seconds()
	}

	ratio := seconds[1] / seconds[0]
	if ratio > worthAdvising {
		return ""
	}
	return fmt.Sprintf(advice, fmt.Sprintf("would take an estimated %.0f %% of the time", 100*ratio))
}
