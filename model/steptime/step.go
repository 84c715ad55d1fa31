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
	"carillon/model"
	"carillon/model/cost"
)

// Job is what the time of a step depends on, besides the machines.
type Job struct {
	Steps     [][]int     // a sample of the job's steps, each with the number of every lane's shape
	Costs     []cost.Lane // the cost of a lane, for each of those shapes
	Quantizer allreduce.Quantizer
	Algorithm allreduce.Algorithm

	Memory       model.Memory
	Settings     model.Settings
	DeviceMemory int64 // the usable bytes of a device; 0 means no limit

	// Of sets these fields.
	stateOnDevices bool
	spread         Spread
}

// NewJob returns a job for a kind of backend, whose one step has the longest rows in every lane.
func NewJob(kind string, settings model.Settings, memory model.Memory, deviceMemory int64) (j Job, err error) {
	j = Job{Memory: memory, Settings: settings, DeviceMemory: deviceMemory}

	if j.Quantizer, err = allreduce.NewQuantizer(allreduce.Codec(settings.Compression), settings.Lanes); err != nil {
		return j, err
	}
	if j.Algorithm, err = allreduce.ParseAlgorithm(settings.Algorithm); err != nil {
		return j, err
	}

	j.Costs, err = model.LaneCosts(kind, settings, nil)
	return j.withLongestRows(settings.Lanes), err
}

func (j Job) withLongestRows(lanes int) Job {
	j.Steps = [][]int{slices.Repeat([]int{len(j.Costs) - 1}, lanes)}
	return j
}

func (j Job) lanes() int { return len(j.Steps[0]) }

// A Resource is something that a step may wait for, and the seconds for which it is busy.
type Resource struct {
	Name    string
	Seconds float64
}

// These are the names of the resources.
const (
	Computing  = "the devices"
	Copies     = "copies to and from the devices"
	PeerCopies = "copies between the devices"
	Link       = "the network"
	Sending    = "network I/O on the host"
	Summing    = "gradient sums on the host"
	Updating   = "the optimizer on the host"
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
	Busy     float64 // the fraction of the step in which an average device computes its lanes, 0 to 1

	Copied    float64 // the bytes that all devices together copy from and to their hosts
	Offloaded float64 // the part of Copied that is due to a lack of device memory
	PeerBytes float64 // the bytes that all devices together copy to other devices

	Placement Placement
	Spread    Spread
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

// Of estimates the mean step of a job. Each step waits for its slowest device.
func Of(j Job, m Machines) Step {
	lanes := ceilDiv(j.lanes(), m.Count)
	j.spread = SpreadOf(j.Memory, j.Settings, j.DeviceMemory, m, lanes)

	placement := PlaceState(j, m, lanes, j.spread)
	j.stateOnDevices = placement.OnDevices

	s := m.rates().meanStep(j)
	s.Placement = placement
	s.Spread = j.spread
	return s
}

func ceilDiv(a, b int) int { return (a + b - 1) / b }

func (r rates) meanStep(j Job) (mean Step) {
	var byShape []lane
	for _, c := range j.Costs {
		byShape = append(byShape, r.lane(c))
	}

	weight := 1 / float64(len(j.Steps))
	var computing float64 // the seconds for which all devices together compute in a step

	for _, shapes := range j.Steps {
		var lanes []lane
		for _, shape := range shapes {
			lanes = append(lanes, byShape[shape])
		}

		var slowest Step
		for _, onDevice := range r.place(j, lanes) {
			s := r.deviceStep(j, onDevice)
			computing += weight * s.Busy * s.Seconds()
			mean.Copied += weight * s.Copied
			mean.Offloaded += weight * s.Offloaded
			mean.PeerBytes += weight * s.PeerBytes
			if s.Seconds() > slowest.Seconds() {
				slowest = s
			}
		}

		mean.Forward.addWeighted(slowest.Forward, weight)
		mean.Backward.addWeighted(slowest.Backward, weight)
		mean.Update = slowest.Update
	}

	mean.Busy = computing / float64(r.machines*r.devices) / mean.Seconds()
	return mean
}

func (p *Phase) add(resource string, seconds float64) {
	p.Resources = append(p.Resources, Resource{Name: resource, Seconds: seconds})
}

// addWeighted adds a weighted phase with the same resources.
func (p *Phase) addWeighted(other Phase, weight float64) {
	p.Seconds += weight * other.Seconds
	for i, resource := range other.Resources {
		if i == len(p.Resources) {
			p.Resources = append(p.Resources, Resource{Name: resource.Name})
		}
		p.Resources[i].Seconds += weight * resource.Seconds
	}
}

// deviceStep returns the step of a device with the given lanes, if it need not wait for another device.
func (r rates) deviceStep(j Job, lanes []lane) Step {
	var buckets []stages
	for i := range lanes[0].Buckets {
		buckets = append(buckets, r.stages(j, i, lanes))
	}
	overlapping := r.overlapping(j, lanes, buckets)

	total := func(seconds func(stages) float64) (sum float64) {
		for _, b := range buckets {
			sum += seconds(b)
		}
		return sum
	}
	serial := func(seconds func(stages) float64) (sum float64) {
		for i, b := range buckets {
			sum += seconds(b) - seconds(overlapping[i])
		}
		return sum
	}

	forward := total(func(b stages) float64 { return b.forward })
	backward := total(func(b stages) float64 { return b.backward + b.quantize })
	upload := total(func(b stages) float64 { return b.upload })
	update := total(func(b stages) float64 { return b.update })
	download := total(func(b stages) float64 { return b.blockingCopies + b.download + b.uploadSum })
	offloaded := r.offloading(j, lanes)

	// With in-batch negatives, lanes that run ahead repeat their forward pass.
	var repeated float64
	if j.Settings.TaskType.Groups().InBatch && r.runsAhead(j, len(lanes)) {
		repeated = forward
	}
	backward += repeated

	s := Step{Update: update}
	s.Forward.Resources = []Resource{
		{Name: Computing, Seconds: forward + total(func(b stages) float64 { return b.deviceUpdate + b.assemble })},
		{Name: Copies, Seconds: upload + offloaded.forward.bytes/r.copy},
	}

	switch {
	case j.stateOnDevices:
		s.Update = pipelinedUpdate(buckets)
		s.Forward.Seconds = s.Update + forward
	case j.Memory.Quantizes && len(buckets) > 1:
		s.Forward.Seconds = streamedForward(overlapping) + serial(func(b stages) float64 { return b.forward })
	default:
		// The whole update ends first. The first lane then runs while the new weights are uploaded, and the others follow.
		firstLane := sum(lanes[0].forward)
		s.Forward.Seconds = update + max(upload, firstLane) + forward - firstLane
	}
	s.Forward.Seconds += offloaded.forward.wait

	s.Backward.Seconds = repeated + serial(func(b stages) float64 { return b.backward + b.blockingCopies })
	s.Backward.Seconds += pipelinedBackward(overlapping) + offloaded.backward.wait
	s.Backward.Resources = []Resource{
		{Name: Computing, Seconds: backward + total(func(b stages) float64 { return b.reduce })},
		{Name: Copies, Seconds: download + offloaded.backward.bytes/r.copy},
	}

	if !j.stateOnDevices {
		s.Forward.add(Updating, update)
	}
	if !j.stateOnDevices || r.machines > 1 {
		s.Backward.add(Summing, total(func(b stages) float64 { return b.add + b.pack }))
	}
	if r.devices > 1 && (j.stateOnDevices || j.spread.Owned > 0) {
		s.Forward.add(PeerCopies, total(func(b stages) float64 { return b.gather })+offloaded.peerBytes/2/r.peer)
		s.Backward.add(PeerCopies, total(func(b stages) float64 { return b.scatter })+offloaded.peerBytes/2/r.peer)
	}
	if r.machines > 1 {
		s.Backward.add(Link, total(func(b stages) float64 { return b.link }))
		s.Backward.add(Sending, total(func(b stages) float64 { return b.send }))
	}

	s.Busy = (forward + backward) / s.Seconds()
	s.Offloaded = offloaded.forward.bytes + offloaded.backward.bytes
	s.Copied = (upload+download)*r.copy + s.Offloaded
	s.PeerBytes = total(func(b stages) float64 { return b.peerBytes }) + offloaded.peerBytes
	return s
}

// pipelinedUpdate returns the seconds of an update on the devices. While a bucket's new weights are copied to the other devices,
// the next bucket is updated.
func pipelinedUpdate(buckets []stages) float64 {
	seconds := buckets[0].deviceUpdate
	for i, b := range buckets {
		var next float64
		if i+1 < len(buckets) {
			next = buckets[i+1].deviceUpdate
		}
		seconds += max(b.gather, next) + b.assemble
	}
	return seconds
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

		now += b.quantize + b.reduce
		background = max(reduced, now+b.scatter+b.download+b.add)
		allReduce = max(b.link, b.send) + b.pack + b.uploadSum
	}
	return background + allReduce
}
