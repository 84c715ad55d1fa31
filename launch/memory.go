package launch

import (
	"fmt"

	"github.com/dustin/go-humanize/english"

	"carillon/allreduce"
	"carillon/cluster/node"
	"carillon/internal/model/devicequant"
	"carillon/internal/model/offload"
	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
	"carillon/train"
)

// MemoryItem is one use of a node's memory, in bytes.
type MemoryItem struct {
	Name   string
	Host   int64  // memory of the machine
	Device int64  // memory of the compute device; with the CPU, that is the machine's too
	Hint   string // how the user can reduce it
}

// NodeMemory lists the memory that one node needs.
type NodeMemory []MemoryItem

// Host is the sum of the machine's memory.
func (n NodeMemory) Host() (sum int64) {
	for _, item := range n {
		sum += item.Host
	}
	return sum
}

// Device is the sum of the compute device's memory.
func (n NodeMemory) Device() (sum int64) {
	for _, item := range n {
		sum += item.Device
	}
	return sum
}

// The memory of a process before it loads a model, measured (docs/guides/memory.md).
const (
	nodeBytes        = 330 << 20  // a node with XLA that has compiled its programs
	cudaBytes        = 1000 << 20 // in addition, for CUDA's libraries and XLA's compiler for GPUs
	goBytes          = 60 << 20   // a node without XLA
	operationBytes   = 40 << 10   // for each operation of a graph that XLA compiles
	coordinatorBytes = 60 << 20
)

// workspace is what cuBLAS needs on a GPU, with a margin for a batch and other small inputs.
func (j MemoryPlan) workspace() int64 {
	if j.Kind == backend.CUDA {
		return 36 << 20
	}
	return 0
}

// least is what a device must hold if all else is offloaded.
func (j MemoryPlan) least() int64 {
	least := j.Base.Memory.Least + j.workspace()
	if j.Kind == backend.CUDA {
		least += offload.InternalFragmentation(least)
	}
	return least
}

// fragmentation is the ratio of the memory that XLA allocates to the most that is in use
// at once. The rest is gaps, and copies in another layout.
const fragmentation = 1.15

// nodeMemory predicts the memory of each node, if there are that many.
func (j MemoryPlan) nodeMemory(nodes int) NodeMemory {
	m := j.Base.Memory
	flat := 4 * int64(j.Base.TrainableSize)
	lanes := (j.Lanes + nodes - 1) / nodes
	const smaller = "method lora, or a smaller base_model"
	devices := max(1, j.Devices)
	each := (lanes + devices - 1) / devices // the column for the device is for one of them
	onHost, _ := j.gradientBytes(int64(lanes))
	_, onDevice := j.gradientBytes(int64(each))
	passes := j.Passes()
	copies := node.CheckpointCopies(j.SaveSteps, j.MaxSteps, j.Base.TrainableSize)
	n := NodeMemory{
		{Name: "program", Host: j.programBytes()},
		{Name: "frozen base weights", Device: m.Frozen, Hint: j.frozenHint()},
		{Name: "trained weights", Host: flat + j.bf16Weights(), Device: j.deviceWeights(), Hint: smaller},
		{Name: "optimizer moments", Host: 2 * flat, Hint: smaller},
		{
			Name: "gradients of " + english.Plural(lanes, "lane", ""), Host: onHost, Device: onDevice,
			Hint: "fewer lanes with a larger micro_batch_size, or method lora",
		},
		{Name: "gradient sums", Host: j.sumBytes(flat, m.Bucket, nodes), Hint: smaller},
		{Name: "copies for checkpoints", Host: int64(copies) * 3 * flat, Hint: smaller},
		{
			Name:   fmt.Sprintf("activations of %d x %d tokens", passes.Rows*passes.Max, j.LongestBucket()+j.MaxCompletionLength),
			Device: j.activationBytes(each), Hint: j.activationsHint(),
		},
	}
	if backend.IsDevice(j.Kind) {
		n = append(n, MemoryItem{
			Name: "offloaded from the device", Host: int64(devices) * j.offloadedAtMost(n.Device()),
			Hint: "a smaller batch_size, " + j.activationsHint() + ", or " + j.frozenHint(),
		})
	}
	return append(n, MemoryItem{
		Name: "garbage, at most",
		Host: int64(garbageFactor * float64(node.GCPercent(j.Base.TrainableSize)) / 100 * float64(n.Host()-n[0].Host)),
	})
}

func (j MemoryPlan) frozenHint() string {
	if j.LoadIn4Bit || j.Method == "full" {
		return "a smaller base_model"
	}
	return "load_in_4bit: true, or a smaller base_model"
}

// gradientBytes is the memory of the gradients that wait for the agreed exponents. A device that rounds them itself has
// them in its precision, and the host one lane of each device at most. Tied gradients wait where they were computed, from bucket to bucket.
func (j MemoryPlan) gradientBytes(lanes int64) (host, device int64) {
	m := j.Base.Memory
	if m.Buckets.Count() > 1 {
		device = (lanes - 1) * m.Tied // the running lane's are among its activations
	}
	if m.Buckets.Count() > 1 && m.Quantizes { // A bucket's sum is downloaded while the lanes compute the next.
		q, _ := allreduce.NewQuantizer(allreduce.Codec(j.Compression), j.Lanes) // The recipe has checked it.
		device += m.Bucket / 4 * int64(devicequant.SumBytes(q, int(lanes)))
	}

	switch {
	case !m.Quantizes && backend.IsDevice(j.Kind):
		return (lanes + int64(max(1, j.Devices))) * m.Bucket, device // and what each device downloads into
	case !m.Quantizes:
		return lanes * m.Bucket, device
	case j.BF16:
		return int64(max(1, j.Devices)) * m.Bucket, device + lanes*m.Bucket/2
	}
	return int64(max(1, j.Devices)) * m.Bucket, device + lanes*m.Bucket
}

// offloaded is how many bytes move to the host if a node wants the given number on its device. The device also needs
// room to stream it.
func offloaded(wanted, have, least int64) int64 {
	if have == 0 || wanted <= have {
		return 0
	}
	return min(wanted, wanted-have+least)
}

// offloadedAtMost is offloaded at its peak. If one program needs much of a GPU, everything else may have to make way for its block.
func (j MemoryPlan) offloadedAtMost(wanted int64) int64 {
	bytes := offloaded(wanted, j.DeviceMemory, j.least())
	mayCompact := j.Kind == backend.CUDA && j.DeviceMemory < 4*j.least()
	if bytes > 0 && mayCompact {
		return wanted
	}
	return bytes
}

// programBytes is the memory of a node without its model.
func (j MemoryPlan) programBytes() int64 {
	if j.Kind == backend.Go {
		return goBytes
	}

	bytes := nodeBytes + operationBytes*int64(j.Base.Memory.Operations)*int64(max(1, len(j.LengthBuckets)))
	if j.Kind == backend.CUDA {
		bytes += cudaBytes
	}
	return bytes
}

// bf16Weights is the memory of the host's bfloat16 copy of the trained weights.
func (j MemoryPlan) bf16Weights() int64 {
	if j.BF16 {
		return 2 * int64(j.Base.TrainableSize)
	}
	return 0
}

// deviceWeights is the memory of the device's copy of the trained weights. XLA on the CPU computes
// with the host's.
func (j MemoryPlan) deviceWeights() int64 {
	if j.Kind == backend.CPU {
		return 0
	}
	return j.Base.Memory.Trained
}

// activationBytes is the memory of activations: of the lanes that run at the same time and, if the gradient is
// computed in buckets, what the others keep until the last bucket.
func (j MemoryPlan) activationBytes(lanes int) int64 {
	m := j.Base.Memory
	running := int64(1)
	others := int64(0)
	if j.Kind == backend.CPU {
		running = int64(max(1, min(lanes, j.Threads)))
	}
	if m.Buckets.Count() > 1 || j.TaskType.Groups().InBatch && backend.IsDevice(j.Kind) { // a CPU frees them if it must
		others = (int64(lanes) - running) * m.Kept
	}
	switch {
	case j.Kind == backend.Go:
		return m.Unfused + others
	case backend.IsDevice(j.Kind): // as its compiler counts; fragmentation only offloads more to the host
		return m.Activations + others + j.workspace()
	}
	return int64(fragmentation * float64(running*m.Activations+others))
}

// sumBytes is the memory of gradient sums: the integers of one or two of this step's buckets;
// those of the last steps, packed, for nodes that missed them; and messages.
func (j MemoryPlan) sumBytes(flat, bucket int64, nodes int) int64 {
	partial, finished := j.sumBits()
	joining := j.processes() > max(1, j.Nodes)
	buffers := train.BufferSizes(j.Base.Memory.Buckets)
	second := 4 * int64(min(buffers[0], buffers[1]))

	sum := bucket + second + int64(train.SumsInMemory(j.Base.TrainableSize, nodes, joining))*flat*finished/32
	if nodes > 1 || joining {
		sum += 2 * bucket * partial / 32 // one message sent, one received
	}
	return sum
}

// sumBits returns the maximum bits per value in the job's partial gradient sums, and in its final ones.
func (j MemoryPlan) sumBits() (partial, finished int64) {
	q, err := allreduce.NewQuantizer(allreduce.Codec(j.Compression), j.Lanes)
	if err != nil {
		return 32, 32
	}
	p, f := q.SumBits()
	return int64(p), int64(f)
}

func (j MemoryPlan) activationsHint() string {
	hint := "a smaller micro_batch_size or sequence_len"
	if !j.GradientCheckpointing {
		hint += ", or gradient_checkpointing: true"
	}
	return hint
}

// garbageFactor is the ratio of the most garbage to that of node.GCPercent: the collector starts at
// that bound, and more garbage is made while it runs.
const garbageFactor = 1.5

// MemoryPlan holds the facts of a job that decide how much memory it needs. They are its own copy, so
// changing one shows what the job would need with another value.
type MemoryPlan struct {
	model.Settings
	job.AllReduce
	SaveSteps       int
	Nodes, MinNodes int

	Base         model.Facts
	Coordinators int // on this machine; with 0, each node has a machine of its own
	Drills       []job.Drill
	Kind         string // of backend
	Devices      int    // of each node; 0 means 1
	DeviceMemory int64  // the bytes of each device that a node may use; 0: not known
	Threads      int    // of each node on the CPU: as many lanes run at the same time; 0 means 1

	// KeepsActivations means that Fit may not turn on gradient checkpointing, because the recipe turns it off.
	KeepsActivations bool
}

// NewMemoryPlan returns the memory plan of a job. The caller adds what it knows about the machine.
func NewMemoryPlan(spec job.Spec, base model.Facts) MemoryPlan {
	return MemoryPlan{
		Settings:  model.SettingsOf(spec),
		AllReduce: spec.AllReduce,
		SaveSteps: spec.SaveSteps,
		Nodes:     spec.Nodes,
		MinNodes:  spec.MinNodes,
		Base:      base,
	}
}

// Prediction is the predicted memory of a job on one machine.
type Prediction struct {
	Nodes          int // processes, including the joiners of drills
	Coordinators   int
	NodesLeft      int        // after two are lost
	SeparateDevice bool       // the compute device has its own memory
	DeviceMemory   int64      // see MemoryPlan
	DeviceLeast    int64      // what a node needs on its device if all else is offloaded
	Node           NodeMemory // of each node
	Lost           NodeMemory // of each remaining node, after two are lost
	Reading        int64      // bytes that this process took on to read the data, before the nodes start

	platform string // of the chosen backend, if one was
}

// processes returns the number of nodes, with the joiners of drills.
func (j MemoryPlan) processes() int {
	n := max(1, j.Nodes)
	for _, d := range j.Drills {
		if d.Kind == job.DrillJoin {
			n++
		}
	}
	return n
}

// Predict predicts the job's memory from the plan alone.
func (j MemoryPlan) Predict() Prediction {
	nodes := max(1, j.Nodes)
	left := max(1, nodes-2, min(j.MinNodes, nodes))
	return Prediction{
		Nodes: j.processes(), Coordinators: j.Coordinators, NodesLeft: left,
		SeparateDevice: backend.IsDevice(j.Kind), DeviceMemory: j.DeviceMemory, DeviceLeast: j.least(),
		Node: j.nodeMemory(nodes), Lost: j.nodeMemory(left),
	}
}

// Host is the machine's memory that all processes need together: with all nodes, and after
// two are lost.
func (p Prediction) Host() (all, lost int64) {
	others := int64(p.Coordinators+1) * coordinatorBytes // the extra one is this process
	return int64(p.Nodes)*p.nodeHostBytes(p.Node) + others, int64(p.NodesLeft)*p.nodeHostBytes(p.Lost) + others
}

// Offloaded is how many bytes do not fit on each of a node's devices.
func (p Prediction) Offloaded() int64 {
	return offloaded(p.Node.Device(), p.DeviceMemory, p.DeviceLeast)
}

// nodeHostBytes is the machine's memory that one node needs.
func (p Prediction) nodeHostBytes(n NodeMemory) int64 {
	if p.SeparateDevice {
		return n.Host()
	}
	return n.Host() + n.Device()
}

// OnBackend returns j with the memory of its kind of backend, and an error if that cannot train the job.
func (j MemoryPlan) OnBackend() (_ MemoryPlan, err error) {
	if backend.IsDevice(j.Kind) || j.BF16 {
		j.Base.Memory, err = model.MemoryOn(j.Kind, j.Settings)
	}
	return j, job.BadInput(err)
}
