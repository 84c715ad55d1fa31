package launch

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"carillon/internal/hostmemory"
	"carillon/model"
	"carillon/model/backend"
)

// MachineMemory is a machine's memory, in bytes; 0 is unknown, and not checked.
type MachineMemory struct {
	Host   int64
	Device int64 // of the compute device, if it has its own
}

// LocalMemory returns the memory of this machine, or its container's limit, and that of
// the device that a kind of backend computes on.
func LocalMemory(ctx context.Context, kind string) MachineMemory {
	return MachineMemory{Host: hostmemory.Total(), Device: backend.DeviceBytes(ctx, kind)}
}

// TooLargeError says that a job needs more memory than a machine has.
type TooLargeError struct {
	What       string // "machine's" or "device's"
	Want, Have int64
	Largest    MemoryItem // of a node
	Bytes      int64      // size of Largest
	Hint       string
}

// Error names the largest item of a node and says what to change, in one line.
func (e *TooLargeError) Error() string {
	return fmt.Sprintf("the job needs about %s of the %s memory, which has %s; a node's largest item is %s, %s: %s",
		formatBytes(e.Want), e.What, formatBytes(e.Have), e.Largest.Name, formatBytes(e.Bytes), e.Hint)
}

// Check returns a *TooLargeError if a machine has less memory than the job needs with all
// its nodes. After a loss the job needs less: the other nodes take over only the lanes.
func (j MemoryPlan) Check(m MachineMemory) error {
	e := j.Predict().exceeds(m)
	if e == nil {
		return nil
	}
	e.Hint = "use " + e.Largest.Hint
	if e.Largest.Hint == "" {
		e.Hint = "use a larger machine"
	}
	for fewer := j.Spec.Nodes - 1; fewer > 0; fewer-- {
		j.Spec.Nodes = fewer
		if j.Predict().exceeds(m) == nil {
			e.Hint = fmt.Sprintf("use fewer nodes (nodes: %d)", fewer)
			break
		}
	}
	return e
}

// Fit returns j if the job fits a machine. Else it returns j with one lane at a time, which nodes see by themselves,
// or also with gradient_checkpointing, if it fits then. Both give the same bits on the CPU, and are slower.
// Otherwise the error is Check's.
func (j MemoryPlan) Fit(ctx context.Context, m MachineMemory) (MemoryPlan, error) {
	if j.Check(m) != nil {
		j.Threads = 1
	}
	tooLarge := j.Check(m)
	if tooLarge == nil || j.Kind != backend.CPU || j.Spec.GradientCheckpointing {
		return j, tooLarge
	}
	again := j
	again.Spec.GradientCheckpointing = true
	base, err := model.Inspect(ctx, again.Spec)
	if err != nil {
		return j, err
	}
	if again.Base = base; again.Check(m) != nil {
		return j, tooLarge
	}
	return again, nil
}

// exceeds is Check without a hint.
func (p Prediction) exceeds(m MachineMemory) *TooLargeError {
	host, _ := p.Host()
	device, _ := p.Device()
	hostSize := func(i MemoryItem) int64 { return i.Host + i.Device }
	if p.SeparateDevice {
		hostSize = func(i MemoryItem) int64 { return i.Host }
	}
	switch {
	case m.Host > 0 && host > m.Host:
		return p.tooLarge("machine's", host, m.Host, hostSize)
	case m.Device > 0 && device > m.Device:
		return p.tooLarge("device's", device, m.Device, func(i MemoryItem) int64 { return i.Device })
	}
	return nil
}

func (p Prediction) tooLarge(what string, want, have int64, size func(MemoryItem) int64) *TooLargeError {
	largest := slices.MaxFunc(p.Node, func(a, b MemoryItem) int { return cmp.Compare(size(a), size(b)) })
	return &TooLargeError{What: what, Want: want, Have: have, Largest: largest, Bytes: size(largest)}
}

// unchecked says that the device's memory is unknown, if it is.
func (p Prediction) unchecked(m MachineMemory) string {
	if p.SeparateDevice && m.Device == 0 {
		return "; the device's memory is unknown and not checked"
	}
	return ""
}
