package memory

import (
	"fmt"
	"runtime"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/model"
	"carillon/model/cost"
	"carillon/plan"
	"carillon/plan/steptime"
)

// StepTime estimates the time of one training step on the machines m. j is the memory plan for one of these machines.
// The argument lane lists the work of computing one lane, by gradient bucket, as returned by model.LaneCost.
func (j Plan) StepTime(p *plan.Plan, lane []cost.Bucket, m steptime.Machines) steptime.Step {
	// Package recipe has validated the codec and the algorithm, so these calls cannot fail.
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

// Fill returns the mean padded length of the training rows, as a fraction of the longest length bucket. For example,
// it is 0.25 if rows are padded to 128 tokens on average, and to 512 at most. The plan must have read its dataset.
func Fill(p *plan.Plan) float64 {
	r := p.Report()
	meanLength := float64(r.Tokens) / float64(r.Train)
	meanPaddedLength := meanLength * float64(r.Padding.Computed) / float64(r.Padding.Text)
	return min(1, meanPaddedLength/float64(p.Spec.LongestBucket()))
}

// ThisMachine describes this machine for StepTime. The Device field is zero for an unknown GPU or TPU model.
func ThisMachine(c backend.Choice) steptime.Machines {
	device, _ := steptime.DeviceOf(c.Device, c.Memory)
	return steptime.Machines{Count: 1, Devices: len(c.Devices), Device: device, Cores: runtime.GOMAXPROCS(0)}
}

// worthAdvising limits advice to settings that cut the step time to this fraction or less.
const worthAdvising = 0.9

// SpeedAdvice suggests bf16 or flash_attention if that would speed up the job, and otherwise returns "". The devices
// must support bfloat16. The advice includes the expected gain if StepTime can estimate it.
func (j Plan) SpeedAdvice(p *plan.Plan, m steptime.Machines) string {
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

	hasEstimate := m.Device.Name != "" && p.HasData() && !j.TaskType.HasGroups()
	if !hasEstimate {
		return fmt.Sprintf(advice, "may be faster")
	}

	currentSeconds, err := j.stepSeconds(p, m)
	if err != nil {
		return ""
	}
	fasterSeconds, err := faster.stepSeconds(p, m)
	if err != nil {
		return "" // The job does not support the faster setting.
	}

	ratio := fasterSeconds / currentSeconds
	if ratio > worthAdvising {
		return ""
	}
	return fmt.Sprintf(advice, fmt.Sprintf("would take an estimated %.0f %% of the time", 100*ratio))
}

// stepSeconds estimates the time of one step with j's settings. It fails if the backend does not support them.
func (j Plan) stepSeconds(p *plan.Plan, m steptime.Machines) (float64, error) {
	j, err := j.OnBackend()
	if err != nil {
		return 0, err
	}

	lane, err := model.LaneCost(j.Kind, j.Settings)
	if err != nil {
		return 0, err
	}
	return j.StepTime(p, lane, m).Seconds(), nil
}
