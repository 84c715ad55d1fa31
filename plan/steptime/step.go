// Package steptime computes how long a training step takes on machines with GPUs or TPUs.
//
// It simulates the pipeline of train/step.go for each gradient bucket, and a test compares it with that code's timeline.
// The time of each stage comes from the model's graphs, a device's data sheet, and the rates in rates.go
// (docs/cluster/large-models.md).
package steptime

import (
	"cmp"
	"slices"

	"carillon/allreduce"
	"carillon/model/cost"
)

// Job is what the time of a step depends on, besides the machines.
type Job struct {
	Lanes     int
	Buckets   []cost.Bucket // for each gradient bucket, the work of one lane with the longest batch
	Fill      float64       // the mean length of a batch, as a fraction of the longest
	Quantizer allreduce.Quantizer
	Algorithm allreduce.Algorithm

	QuantizesOnDevice bool
	Offloaded         int64 // the bytes that do not fit on a device, and are moved to the host's memory
}

// A Resource is something that a step may wait for, and the seconds for which it is busy.
type Resource struct {
	Name    string
	Seconds float64
}

// These are the names of the resources.
const (
	Computing = "the devices"
	Copies    = "copies to and from the devices"
	Link      = "the link"
	Sending   = "the cores that send"
	Summing   = "sums on the host's cores"
	Updating  = "the update on the host"
)

// Phase is the forward or the backward part of a step. Its resources work partly in parallel, so their seconds need not
// add up to Seconds. The first resource is always Computing.
type Phase struct {
	Seconds   float64
	Resources []Resource
}

// Step is the time of a step.
type Step struct {
	Forward  Phase   // the previous step's optimizer update, and the forward pass
	Backward Phase   // the backward pass and the all-reduce
	Update   float64 // the seconds of Forward that the optimizer update takes
	Busy     float64 // the fraction of the step in which an average device computes, 0 to 1
}

// Seconds is the time of the whole step.
func (s Step) Seconds() float64 { return s.Forward.Seconds + s.Backward.Seconds }

// Limit names the resource for which the step waits longest.
func (s Step) Limit() string {
	return busiest(slices.Concat(s.Forward.Resources, s.Backward.Resources)).Name
}

func busiest(all []Resource) Resource {
	return slices.MaxFunc(all, func(a, b Resource) int { return cmp.Compare(a.Seconds, b.Seconds) })
}

// Of estimates one step of a job. The machine and the device with the most lanes determine the time.
func Of(j Job, m Machines) Step { return m.rates().step(j) }

func (r rates) step(j Job) Step {
	var buckets []stages
	for _, b := range j.Buckets {
		buckets = append(buckets, r.stages(j, b))
	}

	total := func(seconds func(stages) float64) (sum float64) {
		for _, b := range buckets {
			sum += seconds(b)
		}
		return sum
	}

	// Offloaded bytes are copied to the host and back. The device waits for most of that, so add it to both phases.
	offloading := float64(j.Offloaded) / r.copy

	lanes := float64(r.lanesOfDevice(j))
	forward := total(func(b stages) float64 { return b.forward })
	backward := total(func(b stages) float64 { return b.backward + b.quantize })
	upload := total(func(b stages) float64 { return b.upload })
	update := total(func(b stages) float64 { return b.update })

	s := Step{Update: update}
	s.Forward.Resources = []Resource{
		{Name: Computing, Seconds: forward},
		{Name: Copies, Seconds: upload + offloading},
		{Name: Updating, Seconds: update},
	}
	if j.QuantizesOnDevice && len(buckets) > 1 {
		s.Forward.Seconds = streamedForward(buckets) + offloading
	} else {
		// The whole update ends first. The first lane then runs while the new weights are uploaded, and the others follow.
		firstLane := forward / lanes
		s.Forward.Seconds = update + max(upload, firstLane) + forward - firstLane + offloading
	}

	s.Backward.Seconds = pipelinedBackward(buckets) + offloading
	s.Backward.Resources = []Resource{
		{Name: Computing, Seconds: backward},
		{Name: Copies, Seconds: total(func(b stages) float64 { return b.blockingCopies + b.download }) + offloading},
		{Name: Summing, Seconds: total(func(b stages) float64 { return b.add + b.pack })},
	}
	if r.machines > 1 {
		s.Backward.Resources = append(s.Backward.Resources,
			Resource{Name: Link, Seconds: total(func(b stages) float64 { return b.link })},
			Resource{Name: Sending, Seconds: total(func(b stages) float64 { return b.send })})
	}

	meanLanes := float64(j.Lanes) / float64(r.machines*r.devices)
	s.Busy = meanLanes / lanes * (forward + backward) / s.Seconds()
	return s
}

// streamedForward returns the seconds from the start of an optimizer update to the end of the next forward pass, if that
// pass starts on the first buckets while the host is still updating the later ones. While the device computes bucket i,
// the weights of bucket i+1 are uploaded. So it can start on bucket i only after the host has updated bucket i+1.
func streamedForward(buckets []stages) float64 {
	updated := buckets[0].update // when the host has updated the buckets that are needed so far
	var began, ended float64     // when the previous bucket's forward pass began and ended

	for i, b := range buckets {
		if i+1 < len(buckets) {
			updated += buckets[i+1].update
		}
		if i == 0 { // The first bucket's upload has no earlier bucket to overlap with, so it starts only now.
			began = updated
		}

		began = max(updated, ended, began+b.upload)
		ended = began + b.forward
	}
	return ended
}

// pipelinedBackward returns the seconds from the start of the backward pass to the end of the last all-reduce (train/step.go).
// While the device computes a bucket, the buckets that it has finished are downloaded and all-reduced in the background.
func pipelinedBackward(buckets []stages) float64 {
	var now float64
	var background float64 // when the background download and all-reduce end
	var allReduce float64  // how long the previous bucket's all-reduce takes; it has not started yet

	for _, b := range slices.Backward(buckets) {
		now = max(now+b.backward+b.blockingCopies, background)
		reduced := now + allReduce

		now += b.quantize
		background = max(reduced, now+b.download+b.add)
		allReduce = max(b.link, b.send) + b.pack
	}
	return background + allReduce
}
