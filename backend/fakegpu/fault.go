package fakegpu

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
)

// Fault describes a permanent failure of one device. The zero value is no fault.
type Fault struct {
	device int
	after  int64  // number of programs that run correctly first
	kind   string // how the device misbehaves: a key of faults
}

// execution runs a program on the host.
type execution func() ([]compute.Buffer, error)

// faults are the ways in which a faulty device runs a program.
var faults = map[string]func(host compute.Backend, execute execution) ([]compute.Buffer, error){
	"fail":  fail,
	"hang":  hang,
	"abort": abort,
	"slow":  slowDown,
	"wrong": miscompute,

	spoilsCopies:     runCorrectly,
	failsDownloads:   runCorrectly,
	dividesInexactly: runCorrectly,
}

// These faults concern something other than running a program.
const (
	spoilsCopies     = "copy"
	failsDownloads   = "download"
	dividesInexactly = "divide"
)

// ParseFault parses DEVICE@PROGRAMS or DEVICE@PROGRAMS:KIND, such as "2@100:hang". DEVICE must be less than devices.
// An empty text means no fault. After PROGRAMS programs, the device misbehaves according to KIND:
//   - fail (the default): it returns errors.
//   - hang: it never returns.
//   - abort: it kills the process.
//   - slow: it takes ten times as long.
//   - wrong: it flips a bit in its results.
//   - copy: it flips a bit in what it receives from other devices.
//   - download: it fails to download float32 tensors, such as the optimizer state.
//   - divide: the programs that it compiles from then on divide float64 numbers inexactly.
func ParseFault(text string, devices int) (f Fault, err error) {
	if text == "" {
		return Fault{}, nil
	}

	where, kind, _ := strings.Cut(text, ":")
	f.kind = cmp.Or(kind, "fail")
	_, err = fmt.Sscanf(where+"\n", "%d@%d\n", &f.device, &f.after)

	isValid := err == nil && f.device >= 0 && f.device < devices && f.after >= 0 && faults[f.kind] != nil
	if !isValid {
		return Fault{}, fmt.Errorf("%q; expected a device from 0 to %d, a number of programs, and optionally one of %s, as in 0@100:hang",
			text, devices-1, strings.Join(slices.Sorted(maps.Keys(faults)), ", "))
	}
	return f, nil
}

// Of returns f if it applies to the device with this number, and otherwise no fault.
func (f Fault) Of(device int) Fault {
	if device != f.device {
		return Fault{}
	}
	return f
}

// run executes the device's nth program, counted from 1. It injects the fault once n exceeds f.after.
func (f Fault) run(n int64, host compute.Backend, execute execution) ([]compute.Buffer, error) {
	if f.kind == "" || n <= f.after {
		return execute()
	}
	return faults[f.kind](host, execute)
}

func runCorrectly(_ compute.Backend, execute execution) ([]compute.Buffer, error) { return execute() }

func fail(compute.Backend, execution) ([]compute.Buffer, error) {
	return nil, errors.New("the fake GPU fails, as requested")
}

func hang(compute.Backend, execution) ([]compute.Buffer, error) { select {} }

func abort(compute.Backend, execution) ([]compute.Buffer, error) {
	// Panic in a new goroutine, so that no caller can recover.
	go panic("the fake GPU aborts, as requested")
	select {}
}

func slowDown(_ compute.Backend, execute execution) ([]compute.Buffer, error) {
	began := time.Now()
	defer func() { time.Sleep(9 * time.Since(began)) }()
	return execute()
}

// miscompute flips a mantissa bit in the first element of each float32 output. The error is too small to show in a
// loss curve.
func miscompute(host compute.Backend, execute execution) ([]compute.Buffer, error) {
	outputs, err := execute()
	if err != nil {
		return nil, err
	}

	for i := range outputs {
		if outputs[i], err = flipped(host, outputs[i]); err != nil {
			return nil, err
		}
	}
	return outputs, nil
}

// flipped frees a float32 buffer, and returns a copy with one bit flipped. It returns other buffers unchanged.
func flipped(host compute.Backend, b compute.Buffer) (compute.Buffer, error) {
	shape, err := b.Shape()
	if err != nil {
		return nil, err
	}
	if shape.DType != dtypes.Float32 || shape.Size() == 0 {
		return b, nil
	}

	values := make([]float32, shape.Size())
	number, err := b.DeviceNum()
	if err := errors.Join(err, b.ToFlatData(values), b.Finalize()); err != nil {
		return nil, err
	}

	values[0] = math.Float32frombits(math.Float32bits(values[0]) ^ 1<<16)
	return host.BufferFromFlatData(number, values, shape)
}
