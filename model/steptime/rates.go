package steptime

import (
	"math"
	"math/bits"

	"carillon/allreduce"
	"carillon/model/cost"
	"carillon/model/devicequant"
)

// These values are assumptions about machines that we have not measured (docs/cluster/large-models.md).
const (
	RooflineFraction = 0.7   // kernels run at this fraction of the speed that Device.Roofline allows
	CopyRate         = 7e9   // bytes per second between the host and each device; one thread copies them through pinned memory
	nvLinkRate       = 210e9 // bytes per second that a device sends over NVLink: 70 % of an A100's 300e9
	narrowLinkRate   = 140e9 // the same for the 200e9 of an A800 or H800
	copySeconds      = 2e-5  // the time to start a copy between two devices
	WaitSeconds      = 1e-4  // a device's idle time after each program, until the host has started the next
	linkFraction     = 0.9   // the fraction of a link's bits that carry data
	memoryRate       = 2e9   // bytes per second of host memory bandwidth per core, counting at least 25 cores
	maxStoreRate     = 2.8e9 // bytes per second that a machine uploads to S3: 32 parallel requests of 85 to 90 MB/s
)

// These are the fractions of a GPU's peak FLOP/s that flash attention reaches. For Llama 3.1 and 2,048 to 8,192 tokens, cuDNN's own
// benchmarks have 54 to 66 % forward on an H100, and 35 to 44 % in the deterministic backward pass. An A100 and a B200 are similar
// (https://github.com/NVIDIA/cudnn-frontend, benchmark/attention_training).
const (
	attentionFraction         = 0.55
	attentionGradientFraction = 0.4
)

// With many cores, the slowest goroutine of each all-reduce channel limits what a machine can send. These are their measured shares of
// sendWork (docs/results.md#host-work).
const (
	connectionShare = 0.24 // writing to a connection, or reading from it; a channel has one for each other machine
	readerShare     = 0.09 // taking the frames of all these connections from the node's own server
)

// hostWork is what a processing stage costs on the host's CPU, per parameter (for sendWork, per byte).
type hostWork struct {
	seconds float64 // time on one core
	bytes   float64 // memory traffic, both reads and writes
}

// The time of snapshotWork is assumed. The others were measured: quantizeWork and sendWork on an AMD EPYC with Zen 4 cores, and the
// rest on one with Zen 5 cores (docs/results.md#host-work).
var (
	quantizeWork = hostWork{seconds: 1.1e-9, bytes: 12}   // quantizing one lane's gradient
	addWork      = hostWork{seconds: 0.11e-9, bytes: 2.5} // adding one device's quantized gradient
	packWork     = hostWork{seconds: 1.2e-9, bytes: 18}   // requantizing, bit packing and the gradient norm
	updateWork   = hostWork{seconds: 1.5e-9, bytes: 28}   // unpacking, AdamW, the checksums and the conversion to bfloat16
	sendWork     = hostWork{seconds: 5e-9}                // sending one byte over TLS
	snapshotWork = hostWork{seconds: 1.5e-9, bytes: 24}   // hashing and checking the state for a checkpoint, or copying it
)

// rates holds the speeds from which the time of a step is computed. Machines.rates derives them, and tests set their own.
type rates struct {
	machines, devices int

	kernel  func(cost.Kernel) float64 // a kernel's time in seconds
	program float64                   // the seconds for which a device idles after each compiled program
	copy    float64                   // bytes per second between the host and each device

	peer        float64 // bytes per second that a device sends to the others
	peerCopy    float64 // the seconds to start one such copy
	float64Cost float64 // the time of a float64 operation, as a multiple of that of a float32 operation

	cores              float64
	memory, link, send float64 // bytes per second of the host's memory, its network link, and its all-reduce connections
	update             float64 // the seconds that the optimizer update takes per parameter
}

func (m Machines) rates() rates {
	r := rates{
		machines:    m.Count,
		devices:     m.Devices,
		kernel:      m.Device.KernelSeconds,
		program:     WaitSeconds,
		copy:        m.Device.copyRate(),
		peer:        m.Device.PeerRate(),
		peerCopy:    copySeconds,
		float64Cost: m.Device.Float32 / m.Device.Float64,
		cores:       float64(m.Cores),
		memory:      memoryRate * float64(max(25, m.Cores)),
		link:        linkFraction * m.Link / 8,
		send:        allreduce.Channels / (sendWork.seconds * max(readerShare, connectionShare/float64(max(1, m.Count-1)))),
	}
	r.update = r.host(updateWork, 1)
	return r
}

// host returns the seconds that the work w takes for n parameters or bytes. The time is limited either by the cores or
// by the memory bandwidth, whichever is slower.
func (r rates) host(w hostWork, n float64) float64 {
	return n * max(w.seconds/r.cores, w.bytes/r.memory)
}

// device returns the seconds that w takes on a device.
func (r rates) device(w cost.Work) float64 {
	seconds := float64(w.Programs) * r.program
	for _, k := range w.Kernels {
		seconds += r.kernel(k)
	}
	return seconds
}

// smallProgram returns the seconds of a program that is limited by the bytes that it reads and writes.
func (r rates) smallProgram(bytes float64) float64 {
	return r.program + r.kernel(cost.Kernel{Bytes: bytes})
}

// stages are the seconds that one gradient bucket takes in each stage of a step, for all lanes.
type stages struct {
	// The host runs the optimizer (update) and copies the new weights to a device (upload), which then runs the
	// forward pass.
	update, upload, forward float64

	backward, quantize float64 // the backward pass, and quantizing its gradients, both on a device
	blockingCopies     float64 // copies between a device and the host for which the backward pass waits
	download, add      float64 // downloading each device's sum of gradients, and adding these sums on the host

	// The all-reduce takes time on the network (link), on the cores that send the messages (send), and on the cores
	// that encode the gradient (pack).
	link, send, pack float64

	// With the state on the devices, they also add up the sums (reduce) after they have exchanged their slices (scatter). They
	// run the optimizer (deviceUpdate), exchange the new weights (gather), and put them together (assemble).
	reduce, scatter                float64
	deviceUpdate, gather, assemble float64
	uploadSum                      float64 // copying the result of an all-reduce to a device
	peerBytes                      float64 // not a time: the bytes that a device receives from the others
}

// stages returns the times of bucket i on a device that runs the given lanes.
func (r rates) stages(j Job, i int, onDevice []lane) stages {
	b := onDevice[0].Buckets[i]
	size := float64(b.Parameters)
	lanes := float64(len(onDevice))
	lanesOfMachine := math.Ceil(float64(j.lanes()) / float64(r.machines))

	s := stages{update: r.update * size, upload: float64(b.WeightBytes) / r.copy, pack: r.host(packWork, size)}
	for _, l := range onDevice {
		s.forward += l.forward[i]
		s.backward += l.backward[i]
	}

	if j.Memory.Quantizes {
		// Quantizing on the device takes three more programs for each lane. The first concatenates the float32 gradients
		// and converts them to the precision of the weights. The second finds the exponent by which each block of values
		// is scaled. The third quantizes the gradient and adds it to the device's sum. The time of each program is
		// estimated from the bytes that it reads and writes.
		program := r.smallProgram
		gradient := float64(b.WeightBytes)
		sum := size * float64(devicequant.SumBytes(j.Quantizer, int(lanes)))

		s.backward += lanes * (program(4*size+gradient) + program(gradient))
		s.quantize = lanes * program(gradient+2*sum)
		s.blockingCopies = (lanes + 1) * size / allreduce.Block / r.copy
		s.download = sum / r.copy
		s.add = r.host(addWork, size*min(lanesOfMachine, float64(r.devices)))
	} else {
		s.blockingCopies = lanes * 4 * size / r.copy
		s.add = r.host(quantizeWork, size*lanesOfMachine)
	}

	if nodes := min(r.machines, j.lanes()); nodes > 1 {
		sent := allreduce.MaxBytesSent(j.Algorithm, j.Quantizer, nodes, b.Parameters) * usualShare(j.Quantizer, lanesOfMachine)
		s.link = sent / r.link
		s.send = max(sent/r.send, r.host(sendWork, sent))
	}

	if j.stateOnDevices {
		r.moveToDevices(&s, j, b, len(onDevice))
	}
	return s
}

// deviceWork is what a program of package devicestate costs for each parameter of a slice.
type deviceWork struct {
	bytes    float64 // memory traffic, as XLA compiles it
	float64s float64 // float64 instructions
}

var (
	finishOnDevice = deviceWork{bytes: 14, float64s: 16} // requantizing, and the gradient norm
	updateOnDevice = deviceWork{bytes: 60, float64s: 52} // AdamW and the checksums
)

func (r rates) sliceProgram(w deviceWork, parameters float64) float64 {
	const flopsPerInstruction = 2 // Data sheets count a fused multiply-add twice.
	return r.program + r.kernel(cost.Kernel{
		Bytes: w.bytes * parameters,
		FLOPs: flopsPerInstruction * w.float64s * r.float64Cost * parameters,
	})
}

// moveToDevices changes a bucket's stages to those of package devicestate, for a device with the given number of lanes.
func (r rates) moveToDevices(s *stages, j Job, b cost.Bucket, lanes int) {
	owners := float64(r.devices)
	size := float64(b.Parameters)
	slice := size / owners

	weights := float64(b.WeightBytes)
	ownSum := size * float64(devicequant.SumBytes(j.Quantizer, lanes))
	sliceSum := slice * float64(devicequant.SumBytes(j.Quantizer, j.Settings.Lanes))
	exchange := func(bytes float64) float64 { return (owners - 1) * (bytes/owners/r.peer + r.peerCopy) }

	// Each of the programs that split, add, cut and assemble reads its input a second time for the checksum.
	s.reduce = r.smallProgram(3*ownSum) + r.smallProgram(2*ownSum+sliceSum)
	s.scatter = exchange(ownSum)
	s.deviceUpdate = r.sliceProgram(updateOnDevice, slice) + r.smallProgram(4*slice+2*weights/owners)
	s.gather = exchange(weights)
	s.assemble = r.smallProgram(3 * weights)
	s.peerBytes = (ownSum + weights) * (owners - 1) / owners
	s.update = 0
	s.upload = 0

	if min(r.machines, j.lanes()) > 1 {
		s.download = sliceSum / r.copy
		s.uploadSum = s.download
		s.add = r.host(addWork, size)
		s.pack += r.host(addWork, size) // narrowing the result
	} else {
		s.reduce += r.sliceProgram(finishOnDevice, slice)
		s.download = 8 * slice / allreduce.Block / r.copy // the squares of each block
		s.add = 0
		s.pack = 0
	}
}

// usualShare returns the typical traffic of a dense gradient, as a fraction of allreduce.MaxBytesSent.
//
// The all-reduce sends each value twice: in the sum of a machine's lanes, and in the finished sum of all lanes.
// MaxBytesSent assumes the worst case for the width of these integers, but real gradients need fewer bits:
//   - Both sums have a bit that only the largest possible integer needs. It is normally unused.
//   - A sum of n lanes can be n times as large as one lane, which takes log2(n) more bits. But a sum of independent
//     values typically grows by √n, which takes half as many.
func usualShare(q allreduce.Quantizer, lanesOfMachine float64) float64 {
	partialBits, finishedBits := q.SumBits()
	log2Lanes := bits.Len(uint(lanesOfMachine) - 1)
	usualBits := float64(q.Bits()) + float64(log2Lanes)/2 + float64(finishedBits-1)
	return usualBits / float64(partialBits+finishedBits)
}
