package launch

import (
	"cmp"
	"fmt"
	"slices"

	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
)

// TooLargeError says that a job needs more memory than a machine has.
type TooLargeError struct {
	What       string // "machine's" or "device's"
	Want, Have int64
	Largest    MemoryItem // a node's largest item
	Bytes      int64      // size of Largest
	Hint       string
}

// Error names the largest item of a node and says what to change, in one line.
func (e *TooLargeError) Error() string {
	return fmt.Sprintf("the job needs about %s of the %s memory, which has %s; a node's largest item is %s, %s: %s",
		formatBytes(e.Want), e.What, formatBytes(e.Have), e.Largest.Name, formatBytes(e.Bytes), e.Hint)
}

// Check returns a *TooLargeError if a machine with host bytes has less memory than the job needs with all its nodes,
// or if a device cannot hold one program. A size of 0 is unknown, and is not checked. Losing a node lowers the total,
// because the other nodes take over only its lanes.
func (j MemoryPlan) Check(host int64) error {
	least := j.minDeviceBytes()
	deviceTooSmall := backend.IsDevice(j.Kind) && j.DeviceMemory > 0 && least > j.DeviceMemory
	if deviceTooSmall {
		hint := "use a smaller micro_batch_size or sequence_len"
		if j.Coordinators > 0 && j.processes() > 1 {
			hint += ", or fewer nodes on this device"
		}
		return &TooLargeError{
			What:    "device's",
			Want:    least,
			Have:    j.DeviceMemory,
			Largest: MemoryItem{Name: "one block, or the head, with its activations"},
			Bytes:   least,
			Hint:    hint,
		}
	}

	e := j.Predict().exceeds(host)
	if e == nil {
		return nil
	}

	for fewer := j.Nodes - 1; fewer > 0; fewer-- {
		j.Nodes = fewer
		if j.Predict().exceeds(host) == nil {
			e.Hint = fmt.Sprintf("use fewer nodes (nodes: %d)", fewer)
			break
		}
	}
	return e
}

// CheckMachine returns a *TooLargeError if a machine with host bytes is too small for one node of the job, including
// the lanes that the node takes over when two others are lost.
func (j MemoryPlan) CheckMachine(host int64) error {
	if err := j.Check(0); err != nil {
		return err
	}

	p := j.Predict()
	p.Nodes = 1
	p.Node = p.Lost
	if e := p.exceeds(host); e != nil {
		return e
	}
	return nil
}

// Fit returns the first of these plans that fits a machine with host bytes: j itself, j with one lane at a time (which
// nodes choose by themselves), and that plan with gradient_checkpointing. The last two are slower, and give the same
// bits on the CPU. If none fits, Fit returns Check's error for the smallest.
func (j MemoryPlan) Fit(host int64) (MemoryPlan, error) {
	if j.Check(host) != nil {
		j.Threads = 1
	}

	tooLarge := j.Check(host)
	mayRecompute := j.Kind == backend.CPU && !j.GradientCheckpointing && !j.KeepsActivations
	if tooLarge == nil || !mayRecompute {
		return j, tooLarge
	}

	recomputing := j
	recomputing.GradientCheckpointing = true
	base, err := model.Inspect(recomputing.Settings)
	if err != nil {
		return j, err
	}

	recomputing.Base = base
	if err := recomputing.Check(host); err != nil {
		return j, err
	}
	return recomputing, nil
}

// exceeds returns an error if the processes need more than have bytes of host memory. 0 means unknown.
func (p Prediction) exceeds(have int64) *TooLargeError {
	want, _ := p.Host()
	if have == 0 || want <= have {
		return nil
	}

	size := func(i MemoryItem) int64 { return p.nodeHostBytes(NodeMemory{i}) }
	largest := slices.MaxFunc(p.Node, func(a, b MemoryItem) int { return cmp.Compare(size(a), size(b)) })
	return &TooLargeError{
		What:    "machine's",
		Want:    want,
		Have:    have,
		Largest: largest,
		Bytes:   size(largest),
		Hint:    "use " + cmp.Or(largest.Hint, "a larger machine"),
	}
}

// lowerBound returns the memory below which a machine cannot be one of min_nodes nodes: two thirds of the prediction for one lane at
// a time. Predictions have been up to 22 % too high.
func (j MemoryPlan) lowerBound() (m job.NodeMemory) {
	j.Kind = backend.CPU
	n := j.nodeMemory(max(1, j.MinNodes))
	m.CPU = (n.Host() + n.Device()) * 2 / 3

	// If a GPU cannot train the job, its bounds stay 0, and the nodes report the reason.
	j.Kind = backend.CUDA
	if j, err := j.OnBackend(); err == nil {
		m.Host = j.nodeMemory(max(1, j.MinNodes)).Host() * 2 / 3
		m.Device = j.minDeviceBytes() * 2 / 3
	}
	return m
}
