package estimate

import (
	"cmp"
	"slices"

	"carillon/allreduce"
	"carillon/launch"
	"carillon/model/cost"
)

// What is assumed of machines that we have not measured (docs/cluster/large-models.md).
const (
	rooflineFraction = 0.7  // of a device's roofline that its kernels reach
	copyRate         = 10e9 // bytes per second between the host and each device, from unpinned memory
	waitSeconds      = 1e-4 // for which a device is idle after each program, until the host has started the next
	linkFraction     = 0.9  // of a link's bits that carry sums
	memoryRate       = 2e9  // bytes per second of the host's memory for each core; at least that of 25 cores
)

// What a host's work takes, measured (docs/cluster/large-models.md). Times are core-seconds.
const (
	roundSeconds  = 1.1e-9 // for a parameter of a lane that the host rounds, or of a device's sum that it adds
	updateSeconds = 5.5e-9 // for a parameter: packing the sum, its norm, AdamW and the digest
	halfSeconds   = 3.2e-9 // for a parameter: its conversion to bfloat16, once for all devices
	halfBytes     = 6      // that the conversion reads and writes
	updateBytes   = 27     // that the update reads and writes for a parameter
	sendSeconds   = 5.0e-9 // for a byte that is sent, with TLS
	maxSendRate   = 3.6e9  // bytes per second that the goroutines of all channels send
)

// A Resource is something that a step may wait for, and the seconds for which it is busy.
type Resource struct {
	Name    string
	Seconds float64
}

// Step is the estimated time of a step. Its phases follow each other, and each takes as long as its busiest resource.
type Step struct {
	Forward, Backward, Update []Resource
}

// The names of resources that are used more than once.
const (
	computing = "the devices"
	copies    = "copies to and from the devices"
	link      = "the link"
	summing   = "sums on the host's cores"
	updating  = "the update on the host"
)

// Seconds is the time of the whole step.
func (s Step) Seconds() float64 {
	return busiest(s.Forward).Seconds + busiest(s.Backward).Seconds + busiest(s.Update).Seconds
}

// Limit names the resource for which the step waits longest.
func (s Step) Limit() string {
	waits := []Resource{busiest(s.Forward), busiest(s.Backward), busiest(s.Update)}
	if waits[0].Name == waits[1].Name {
		waits[1].Seconds += waits[0].Seconds
	}
	return busiest(waits).Name
}

func busiest(all []Resource) Resource {
	return slices.MaxFunc(all, func(a, b Resource) int { return cmp.Compare(a.Seconds, b.Seconds) })
}

// setup is a job on its machines.
type setup struct {
	Machines
	plan              launch.MemoryPlan
	forward, backward float64 // seconds of a lane on a device
}

// addKernels adds the time of a lane's kernels and waits. fill is the mean length of a batch over the longest.
func (j *setup) addKernels(all []cost.Kernel, fill float64) {
	for _, k := range all {
		k.FLOPs, k.Bytes = fill*k.FLOPs, fill*k.Bytes
		seconds := j.Device.Roofline(k) / rooflineFraction
		if k.Backward {
			j.backward += seconds
		} else {
			j.forward += seconds
		}
	}
	waits := float64(j.plan.Base.Memory.Programs) * waitSeconds
	j.forward += waits / 2
	j.backward += waits / 2
}

// busy returns the fraction of a step in which an average device computes.
func (j setup) busy() float64 {
	return float64(j.plan.Lanes) * (j.forward + j.backward) / float64(j.Count*j.Devices) / j.step().Seconds()
}

// step estimates a step of the machine, and of the device, with the most lanes.
func (j setup) step() Step {
	lanes := float64(ceilDiv(j.plan.Lanes, j.Count*j.Devices))
	m := j.plan.Base.Memory
	waiting := float64(j.plan.Predict().Offloaded())
	s := Step{
		Forward:  []Resource{{computing, lanes * j.forward}, {copies, (float64(m.Trained) + waiting) / copyRate}},
		Backward: []Resource{{computing, lanes * j.backward}, {copies, (j.gradientBytes(lanes) + waiting) / copyRate}},
		Update:   []Resource{{updating, j.update()}},
	}
	sum := j.sum()
	if m.Parts > 1 {
		s.Backward = append(s.Backward, sum...)
	} else { // nothing overlaps the sum of a single part
		last := busiest(append(sum, s.Update...))
		s.Update[0] = Resource{last.Name, s.Update[0].Seconds + busiest(sum).Seconds}
	}
	return s
}

// gradientBytes is what a device with the given number of lanes copies to the host.
func (j setup) gradientBytes(lanes float64) float64 {
	switch {
	case !j.plan.Base.Memory.Rounds:
		return j.parameters() * 4 * lanes
	case j.plan.Compression == string(allreduce.Q8): // their sum is in int16
		return j.parameters() * 2
	}
	return j.parameters() * 4
}

// sum returns the cost of the gradient all-reduce.
func (j setup) sum() []Resource {
	addends := ceilDiv(j.plan.Lanes, j.Count)
	if j.plan.Base.Memory.Rounds {
		addends = min(addends, j.Devices)
	}
	sent := j.traffic().Bytes
	all := []Resource{{summing, (float64(addends)*j.parameters()*roundSeconds + sent*sendSeconds) / float64(j.Cores)}}
	if sent > 0 {
		all = append(all, Resource{link, sent / (linkFraction * j.Link / 8)}, Resource{"the cores that send", sent / maxSendRate})
	}
	return all
}

// traffic returns what the machines send with the plan's current lanes.
func (j setup) traffic() Traffic {
	t, _ := newTraffic(j.plan.AllReduce, j.plan.Lanes, j.plan.Base.TrainableSize, j.Count) // Of has checked the spec
	return t
}

// update returns the seconds of the update, which the cores or the memory limit.
func (j setup) update() float64 {
	seconds, bytes, cores := updateSeconds, float64(updateBytes), float64(j.Cores)
	if j.plan.BF16 {
		seconds, bytes = seconds+halfSeconds, bytes+halfBytes
	}
	return j.parameters() * max(seconds/cores, bytes/(memoryRate*max(25, cores)))
}

func (j setup) parameters() float64 { return float64(j.plan.Base.TrainableSize) }

func ceilDiv(a, b int) int { return (a + b - 1) / b }
