// Package memory predicts the host and device memory of a job from its plan, before any weights are loaded.
//
// A job that does not fit gets a *TooLargeError, which names the largest item and the setting that reduces it.
package memory

import (
	"fmt"

	"github.com/dustin/go-humanize/english"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/backend/offload"
	"carillon/cluster/node"
	"carillon/job"
	"carillon/model"
	"carillon/model/steptime"
	"carillon/train"
)

// Item is one use of a node's memory, in bytes.
type Item struct {
	Name   string
	Host   int64  // memory of the machine
	Device int64  // memory of the compute device, which for a CPU is also host memory
	Hint   string // how the user can reduce it
}

// Node lists the memory that one node needs.
type Node []Item

// Host returns the total host memory in bytes.
func (n Node) Host() (sum int64) {
	for _, item := range n {
		sum += item.Host
	}
	return sum
}

// Device returns the total device memory in bytes.
func (n Node) Device() (sum int64) {
	for _, item := range n {
		sum += item.Device
	}
	return sum
}

// These are the measured sizes of a process before it loads a model.
const (
	nodeBytes        = 330 << 20  // a node with XLA that has compiled its programs
	cudaBytes        = 1000 << 20 // in addition, for CUDA's libraries and XLA's compiler for GPUs
	goBytes          = 60 << 20   // a node without XLA
	operationBytes   = 40 << 10   // for each operation of a graph that XLA compiles
	coordinatorBytes = 60 << 20
)

// workspace returns the bytes that cuBLAS needs on a GPU, with a margin for a batch and other small inputs.
func (j Plan) workspace() int64 {
	if j.Kind == backend.CUDA {
		return 36 << 20
	}
	return 0
}

// minDeviceBytes returns the smallest device memory that can run the job: enough for one block, or the head, with its
// activations, while all other tensors are offloaded to the host.
func (j Plan) minDeviceBytes() int64 {
	bytes := j.Base.Memory.Least + j.workspace()
	if j.Kind == backend.CUDA {
		bytes += offload.InternalFragmentation(bytes)
	}
	return bytes
}

// fragmentation is the ratio of the memory that XLA allocates to the peak memory in use. The excess consists of
// gaps between buffers, and of copies of tensors in a different layout.
const fragmentation = 1.15

// nodeMemory predicts the memory of each node when the job has the given number of nodes.
func (j Plan) nodeMemory(nodes int) Node {
	const smaller = "method lora, or a smaller base_model"

	m := j.Base.Memory
	paramBytes := 4 * int64(j.Base.TrainableSize) // the trainable parameters in float32
	copies := node.CheckpointCopies(j.SaveSteps, j.MaxSteps, j.Base.TrainableSize)

	// A node's lanes are divided among its devices. So host memory depends on the lanes per node, and device memory on
	// the lanes per device.
	lanes := (j.Lanes + nodes - 1) / nodes
	devices := max(1, j.Devices)
	lanesPerDevice := (lanes + devices - 1) / devices

	// A device may keep the activations of all its lanes between their forward and backward passes.
	peak := j.stepPeak(lanesPerDevice)
	heldLanes := 1
	if backend.IsDevice(j.Kind) && peak.Activations > m.Activations {
		heldLanes = lanesPerDevice
	}

	n := Node{
		{Name: "program", Host: j.ProgramBytes()},
		j.frozenItem(lanes),
		{Name: "trained weights", Host: paramBytes + j.bf16Weights(), Device: j.deviceWeights(), Hint: smaller},
		{Name: "optimizer state", Host: 2 * paramBytes, Device: j.StateOnDevice, Hint: smaller},
		{
			Name:   "gradients of " + english.Plural(lanes, "lane", ""),
			Host:   j.gradientsOnHost(lanes),
			Device: peak.Gradients,
			Hint:   "fewer lanes with a larger micro_batch_size, or method lora",
		},
		{Name: "gradient sums", Host: j.sumBytes(paramBytes, m.Bucket, nodes), Hint: smaller},
		{Name: "copies for checkpoints", Host: int64(copies) * 3 * paramBytes, Hint: smaller},
		{
			Name:   fmt.Sprintf("activations of %d x %d tokens", heldLanes, j.LanePlan().Largest().Total()),
			Device: j.activationBytes(lanesPerDevice),
			Hint:   j.activationsHint(),
		},
	}

	if backend.IsDevice(j.Kind) {
		n = append(n, Item{
			Name: "tensors offloaded from the device",
			Host: int64(devices) * j.offloadedAtMost(n.Device()),
			Hint: "a smaller batch_size, " + j.activationsHint() + ", or " + j.frozenHint(),
		})
	}

	withoutProgram := n.Host() - j.ProgramBytes()
	garbage := garbageFactor * float64(node.GCPercent(j.Base.TrainableSize)) / 100 * float64(withoutProgram)

	if j.Kind == backend.CUDA { // Go's collector does not manage this memory.
		n = append(n, Item{Name: "pinned memory for copies", Host: j.pinnedBytes(n.Device())})
	}
	return append(n, Item{Name: "garbage collector overhead", Host: int64(garbage)})
}

// stepPeak returns what a device holds for the given number of lanes.
func (j Plan) stepPeak(lanes int) model.StepMemory {
	return j.Base.Memory.StepPeakOn(j.Settings, lanes, j.DeviceMemory, j.StateOnDevice)
}

// frozenItem returns the memory of the frozen weights on a node with the given number of lanes. If they are spread over its devices,
// the host keeps a copy, for when a device fails.
func (j Plan) frozenItem(lanes int) Item {
	m := j.Base.Memory
	item := Item{Name: "frozen base weights", Device: m.Frozen, Hint: j.frozenHint()}

	machine := steptime.Machines{Devices: j.Devices, Device: j.device}
	if spread := steptime.SpreadOf(m, j.Settings, j.DeviceMemory, machine, lanes); spread.Owned > 0 {
		item.Name += ", spread"
		item.Host = m.Base
		item.Device -= spread.Saved
	}
	return item
}

func (j Plan) frozenHint() string {
	if j.LoadIn4Bit || j.Method == "full" {
		return "a smaller base_model"
	}
	if j.UsesIntegers() {
		return "int16: false, or a smaller base_model"
	}
	return "load_in_4bit: true, or a smaller base_model"
}

// UsesIntegers reports whether the key int16 has an effect. Until a backend is chosen, the plan is for a CPU.
func (j Plan) UsesIntegers() bool { return j.Int16 && (j.Kind == "" || j.Kind == backend.CPU) }

// gradientsOnHost returns the host memory of the lanes' unquantized gradients. Each lane must keep its current gradient
// bucket until all nodes have agreed on the quantization scale. If the device quantizes them, they stay there.
func (j Plan) gradientsOnHost(lanes int) int64 {
	m := j.Base.Memory

	buckets := 0
	if !m.Quantizes {
		buckets = lanes
	}
	if m.Quantizes || backend.IsDevice(j.Kind) {
		buckets += max(1, j.Devices) // Each device has a download buffer.
	}
	return int64(buckets) * m.Bucket
}

// offloaded returns how many of the needed bytes do not fit on a device of the given capacity, and move to the host.
// A device that offloads also needs free space to copy tensors back in when they are used; reserve is the size of that
// space. A capacity of 0 means unknown, and nothing is offloaded.
func offloaded(needed, capacity, reserve int64) int64 {
	budget := offload.Budget(capacity)
	if capacity == 0 || needed <= budget {
		return 0
	}
	return min(needed, needed-budget+reserve)
}

// offloadedAtMost returns the peak host memory for tensors offloaded from one device, if the job would like to keep
// the wanted number of bytes there. That is usually just the excess. But if one XLA program needs over a quarter of a
// GPU's memory, all other tensors may have to be evicted to free a contiguous block for it.
func (j Plan) offloadedAtMost(wanted int64) int64 {
	bytes := offloaded(wanted, j.DeviceMemory, j.minDeviceBytes())
	mayCompact := j.Kind == backend.CUDA && j.DeviceMemory < 4*j.minDeviceBytes()
	if bytes > 0 && mayCompact {
		return wanted
	}
	return bytes
}

// pinnedBytes returns the size of XLA's pool for copies to and from the GPUs, if the job would like to keep the wanted number of bytes
// on each. A GPU downloads a bucket while it uploads a layer's weights or, if it offloads, all inputs of a program. The pool grows
// by doubling.
func (j Plan) pinnedBytes(wanted int64) int64 {
	m := j.Base.Memory
	gpus := max(1, j.Devices)

	upload := max(m.BaseUnit, m.Bucket)
	if j.offloadedAtMost(wanted) > 0 {
		upload = max(upload, m.Least)
	}
	return min(backend.PinnedMemory(gpus), 2*int64(gpus)*(upload+m.Bucket))
}

// ProgramBytes returns the memory of a node without its model.
func (j Plan) ProgramBytes() int64 {
	if j.Kind == backend.Go {
		return goBytes
	}

	bytes := nodeBytes + operationBytes*int64(j.Base.Memory.Operations)*int64(len(j.LanePlan().Sizes))
	if j.Kind == backend.CUDA {
		bytes += cudaBytes
	}
	return bytes
}

// bf16Weights returns the memory of the host's bfloat16 copy of the trained weights.
func (j Plan) bf16Weights() int64 {
	if j.DeviceSettings().BF16 {
		return 2 * int64(j.Base.TrainableSize)
	}
	return 0
}

// deviceWeights returns the memory of the device's copy of the trained weights. On the CPU, XLA uses the host's copy.
func (j Plan) deviceWeights() int64 {
	if j.Kind == backend.CPU {
		return 0
	}
	return j.Base.Memory.Trained
}

// activationBytes returns the memory of the activations on a device with the given number of lanes.
func (j Plan) activationBytes(lanes int) int64 {
	m := j.Base.Memory
	if backend.IsDevice(j.Kind) {
		// Fragmentation is not counted, because on a device it only causes more offloading.
		return j.stepPeak(lanes).Activations + j.workspace()
	}

	// The lanes of a single bucket pause only for in-batch negatives. On the host they then free their activations if
	// memory is short, so only the running lanes count.
	running := 1
	if j.Kind == backend.CPU {
		running = max(1, min(lanes, j.Threads))
	}
	if m.Buckets.Count() <= 1 {
		lanes = running
	}

	// StepPeak counts one running lane, and a CPU runs one on each thread.
	bytes := int64(running-1)*m.Activations + j.stepPeak(lanes-running+1).Activations
	if j.Kind == backend.Go {
		return bytes - m.Activations + m.Unfused
	}
	return int64(fragmentation * float64(bytes))
}

// sumBytes returns the memory of the all-reduce:
//   - the int32 buffers for one or two gradient buckets
//   - the compressed gradient sums of the last few steps, which are kept for nodes that missed them
//   - the messages in flight
func (j Plan) sumBytes(paramBytes, bucket int64, nodes int) int64 {
	partialBits, finishedBits := j.sumBits()
	hasJoiners := j.Processes() > max(1, j.Nodes)
	buffers := train.BufferSizes(j.Base.Memory.Buckets)
	secondBuffer := 4 * int64(min(buffers[0], buffers[1]))

	keptSums := int64(train.SumsInMemory(j.Base.TrainableSize, nodes, hasJoiners)) * paramBytes * finishedBits / 32
	sum := bucket + secondBuffer + keptSums
	if nodes > 1 || hasJoiners {
		sum += 2 * bucket * partialBits / 32 // one message sent, one received
	}
	return sum
}

// sumBits returns the maximum bits per gradient value during the all-reduce (partial sums), and in its result.
func (j Plan) sumBits() (partial, finished int64) {
	q, err := allreduce.NewQuantizer(allreduce.Codec(j.Compression), j.Lanes)
	if err != nil {
		return 32, 32
	}
	p, f := q.SumBits()
	return int64(p), int64(f)
}

func (j Plan) activationsHint() string {
	hint := "a smaller micro_batch_size or sequence_len"
	if j.DeviceSettings().GradientCheckpointingFrom == 0 {
		hint += ", or gradient_checkpointing: true"
	}
	return hint
}

// garbageFactor is the ratio of a node's peak garbage to the amount that its GOGC setting (node.GCPercent) allows. It
// is above 1, because more garbage is created while Go's collector runs.
const garbageFactor = 1.5

// Plan holds the settings and facts that determine a job's memory. The fields are copies, so a caller can change
// one to see what the job would need with another value.
type Plan struct {
	model.Settings
	SaveSteps       int
	Nodes, MinNodes int

	Base         model.Facts
	Coordinators int // coordinators on this machine; 0 if each node has its own machine
	Drills       []job.Drill
	Kind         string // the kind of backend
	Devices      int    // devices per node; 0 means 1
	DeviceMemory int64  // the bytes of each device that a node may use; 0 if unknown
	Threads      int    // CPU threads per node, each of which runs one lane at a time; 0 means 1

	// StateOnDevice is the optimizer state on each device, in bytes. The checks leave it at 0, because a node keeps the state there
	// only if it fits.
	StateOnDevice int64

	device steptime.Device
}

// NewPlan returns the memory plan of a job. The caller adds what it knows about the machine.
func NewPlan(spec job.Spec, base model.Facts) Plan {
	return Plan{
		Settings:  model.SettingsOf(spec),
		SaveSteps: spec.SaveSteps,
		Nodes:     spec.Nodes,
		MinNodes:  spec.MinNodes,
		Base:      base,
	}
}

// Prediction is the predicted memory of a job on one machine. It also covers the loss of two nodes, after which
// each remaining node computes more lanes and needs more memory.
type Prediction struct {
	Nodes          int // node processes, including those that a drill adds later
	Coordinators   int
	NodesLeft      int   // the number of nodes after two are lost
	SeparateDevice bool  // the compute device has its own memory
	DeviceMemory   int64 // the bytes of each device that a node may use; 0 if unknown
	DeviceLeast    int64 // the bytes that a device needs if everything else is offloaded
	Node           Node  // the memory of each node
	Lost           Node  // the memory of each remaining node after two are lost
	Reading        int64 // the bytes that this process allocated to read the data, before the nodes start

	Platform string // the backend's platform, if one was chosen
}

// Processes returns the number of node processes, including those that a drill adds later.
func (j Plan) Processes() int {
	n := max(1, j.Nodes)
	for _, d := range j.Drills {
		if d.Kind == job.DrillJoin {
			n++
		}
	}
	return n
}

// Predict predicts the job's memory from the plan alone.
func (j Plan) Predict() Prediction {
	nodes := max(1, j.Nodes)
	fewestThatTrain := max(1, min(j.MinNodes, nodes))
	remaining := max(nodes-2, fewestThatTrain)

	return Prediction{
		Nodes:          j.Processes(),
		Coordinators:   j.Coordinators,
		NodesLeft:      remaining,
		SeparateDevice: backend.IsDevice(j.Kind),
		DeviceMemory:   j.DeviceMemory,
		DeviceLeast:    j.minDeviceBytes(),
		Node:           j.nodeMemory(nodes),
		Lost:           j.nodeMemory(remaining),
	}
}

// Host returns the host memory that all of the job's processes need together. all is the total with every node
// running, and lost is the total after two nodes have failed.
func (p Prediction) Host() (all, lost int64) {
	others := int64(p.Coordinators+1) * coordinatorBytes // This process counts as one more coordinator.
	all = int64(p.Nodes)*p.nodeHostBytes(p.Node) + others
	lost = int64(p.NodesLeft)*p.nodeHostBytes(p.Lost) + others
	return all, lost
}

// Offloaded returns how many bytes do not fit on each of a node's devices.
func (p Prediction) Offloaded() int64 {
	return offloaded(p.Node.Device(), p.DeviceMemory, p.DeviceLeast)
}

// nodeHostBytes returns the machine's memory that one node needs.
func (p Prediction) nodeHostBytes(n Node) int64 {
	if p.SeparateDevice {
		return n.Host()
	}
	return n.Host() + n.Device()
}

// On returns the plan for nodes with a backend. recorded is as for model.Settings.ForBackend. It returns an error if the backend
// cannot train the job.
func (j Plan) On(c backend.Choice, recorded *job.DeviceSettings) (_ Plan, err error) {
	j.Kind = c.Kind
	j.DeviceMemory = c.Memory
	j.device = steptime.AssumedDevice(c)

	if j.Settings, err = j.ForBackend(c, recorded); err != nil {
		return j, job.BadInput(err)
	}
	return j.OnBackend()
}

// OnBackend returns the plan with the model's memory estimates recomputed for the backend in j.Kind, such as CUDA. It
// returns an error if that backend cannot train the job.
func (j Plan) OnBackend() (_ Plan, err error) {
	if backend.IsDevice(j.Kind) || j.DeviceSettings().BF16 || (j.Int16 && !j.UsesIntegers()) {
		j.Base.Memory, err = model.MemoryOn(j.Kind, j.Settings)
	}
	return j, job.BadInput(err)
}
