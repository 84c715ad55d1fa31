package backend

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/gomlx/core/graph"

	"carillon/backend/offload"
	"carillon/internal/parallel"
)

// Speed is what each device of a machine was measured to do in a second.
type Speed struct {
	BF16, Float32 float64 // FLOP/s of a large matmul; BF16 is Float32 without hardware for bfloat16
	Float64       float64 // FLOP/s without tensor cores; an instruction counts twice, as in a data sheet
	Bandwidth     float64 // bytes that a kernel reads and writes

	// All devices copy at once, as they do in a step, and the slowest counts.
	Copy float64 // bytes to or from the host
	Peer float64 // bytes to another device; 0 if there is none
}

// String lists the rates.
func (s Speed) String() string {
	flops := func(x float64) string { return humanize.SIWithDigits(x, 1, "FLOP/s") }
	bytes := func(x float64) string { return humanize.SIWithDigits(x, 1, "B/s") }

	text := fmt.Sprintf("bfloat16 %s, float32 %s, float64 %s, memory %s, host copies %s",
		flops(s.BF16), flops(s.Float32), flops(s.Float64), bytes(s.Bandwidth), bytes(s.Copy))
	if s.Peer > 0 {
		text += ", peer copies " + bytes(s.Peer)
	}
	return text
}

// The measurements use a square matrix.
const (
	largestSide = 8192     // 256 MiB of float32, which exceeds every GPU's cache
	hostBytes   = 32 << 20 // the most that a device copies to and from the host
	float64Adds = 64       // the additions for each element
)

// MeasureSpeed measures idle and empty devices of one model, in a few seconds at most. It leaves their memory and their
// offload.Stats as they were, also after an error.
func MeasureSpeed(devices []*Backend) (s Speed, err error) {
	var all []*meter
	for _, d := range devices {
		scratch, awaitFreed := d.Offload().Scratch()
		defer awaitFreed()

		m := &meter{device: scratch, programs: NewPrograms(scratch)}
		defer m.programs.Close()
		all = append(all, m)
	}

	c := devices[0].Choice()
	side := largestSide
	for c.Memory > 0 && int64(4*side*side) > c.Memory/8 && side > 1 {
		side /= 2
	}

	first := all[0]
	if first.wait, err = first.timeKernel("negate", dtypes.Float32, 1, graph.Neg); err != nil {
		return Speed{}, err
	}
	if err := first.checkIsFast(side); err != nil {
		return Speed{}, err
	}

	if s, err = first.kernelRates(side, c.HasBF16()); err != nil {
		return Speed{}, err
	}
	if s.Copy, err = hostCopyRate(all, min(hostBytes, 4*side*side)); err != nil {
		return Speed{}, err
	}
	if len(all) > 1 {
		if s.Peer, err = peerCopyRate(all, side); err != nil {
			return Speed{}, err
		}
	}
	return s, nil
}

// fastest calls f once to warm up, and returns the shortest duration of a few further calls. Noise only ever adds time.
func fastest(f func() error) (time.Duration, error) {
	const (
		runs   = 5
		enough = 200 * time.Millisecond
	)
	if err := f(); err != nil {
		return 0, err
	}

	best := time.Duration(math.MaxInt64)
	var total time.Duration
	for i := 0; i < runs && total < enough; i++ {
		began := time.Now()
		if err := f(); err != nil {
			return 0, err
		}

		took := time.Since(began)
		best = min(best, took)
		total += took
	}
	return max(best, time.Nanosecond), nil
}

// meter times the programs of one device.
type meter struct {
	device   *offload.Device
	programs *Programs
	wait     time.Duration // the time of a program that computes next to nothing
}

// rate divides an amount of work by its time without m.wait. If that leaves little, it is mostly noise, so a quarter always stays.
func (m *meter) rate(amount float64, took time.Duration) float64 {
	return amount / max((took-m.wait).Seconds(), took.Seconds()/4)
}

// matrix makes a square matrix on the device. Its values vary, because a GPU multiplies zeros at a higher clock rate.
func (m *meter) matrix(dtype dtypes.DType, side int) (compute.Buffer, error) {
	outputs, err := m.programs.Run(fmt.Sprint("matrix ", dtype, side), nil, func(g *graph.Graph, _ []*graph.Node) []*graph.Node {
		index := graph.IotaFull(g, shapes.Make(dtypes.Float32, side, side))
		return []*graph.Node{graph.ConvertDType(graph.Sqrt(index), dtype)}
	})
	if err != nil {
		return nil, err
	}
	return outputs[0], nil
}

// timeKernel returns the time of a program that applies a function to a matrix.
func (m *meter) timeKernel(name string, dtype dtypes.DType, side int, f func(*graph.Node) *graph.Node) (time.Duration, error) {
	x, err := m.matrix(dtype, side)
	if err != nil {
		return 0, err
	}

	took, err := fastest(func() error {
		outputs, err := m.programs.Run(name, []compute.Buffer{x}, func(_ *graph.Graph, in []*graph.Node) []*graph.Node {
			return []*graph.Node{f(in[0])}
		})
		return errors.Join(err, Free(outputs...))
	})
	return took, errors.Join(err, x.Finalize())
}

// fastEnough is the time that a small program may take. Tests change it.
var fastEnough = 20 * time.Millisecond

// checkIsFast returns an error if small matrices already take long, so that the largest could take minutes. A GPU needs a few
// milliseconds for them at most, unless it is busy with another process, or emulated.
func (m *meter) checkIsFast(side int) error {
	for _, k := range []struct {
		name string
		side int
		f    func(*graph.Node) *graph.Node
	}{
		{name: "float64", side: 512, f: addInFloat64},
		{name: "matmul", side: 2048, f: matmul},
	} {
		took, err := m.timeKernel(k.name, dtypes.Float32, min(k.side, side), k.f)
		if err != nil {
			return err
		}
		if took > fastEnough {
			return fmt.Errorf("a small program takes %v; expected less than %v", took, fastEnough)
		}
	}
	return nil
}

func (m *meter) kernelRates(side int, hasBF16 bool) (s Speed, err error) {
	elements := float64(side) * float64(side)
	narrowest := dtypes.Float32
	if hasBF16 {
		narrowest = dtypes.BFloat16
	}

	for _, k := range []struct {
		rate   *float64
		name   string
		dtype  dtypes.DType
		f      func(*graph.Node) *graph.Node
		amount float64
	}{
		{rate: &s.Bandwidth, name: "negate", dtype: dtypes.Float32, f: graph.Neg, amount: 2 * 4 * elements},
		{rate: &s.Float64, name: "float64", dtype: dtypes.Float32, f: addInFloat64, amount: 2 * float64Adds * elements},
		{rate: &s.Float32, name: "matmul", dtype: dtypes.Float32, f: matmul, amount: 2 * float64(side) * elements},
		{rate: &s.BF16, name: "matmul", dtype: narrowest, f: matmul, amount: 2 * float64(side) * elements},
	} {
		took, err := m.timeKernel(k.name, k.dtype, side, k.f)
		if err != nil {
			return Speed{}, err
		}
		*k.rate = m.rate(k.amount, took)
	}
	return s, nil
}

func addInFloat64(x *graph.Node) *graph.Node {
	wide := graph.ConvertDType(x, dtypes.Float64)
	sum := wide
	for range float64Adds {
		sum = graph.Add(sum, wide)
	}
	return graph.ConvertDType(sum, dtypes.Float32)
}

// matmul multiplies x by its transpose, as a linear layer does.
func matmul(x *graph.Node) *graph.Node {
	return graph.Dot(x, x).WithOutputDType(dtypes.Float32).General([]int{1}, nil, []int{1}, nil)
}

// hostCopyRate times a round trip of size bytes, because an upload alone returns before it has reached the device.
func hostCopyRate(all []*meter, size int) (float64, error) {
	values := make([][]float32, len(all))
	for i := range values {
		values[i] = make([]float32, size/4)
	}

	took, err := fastest(func() error {
		return parallel.Each(len(all), len(all), func(i int) error {
			b, err := all[i].device.BufferFromFlatData(0, values[i], shapes.Make(dtypes.Float32, size/4))
			if err == nil {
				err = b.ToFlatData(values[i])
			}
			return errors.Join(err, Free(b))
		})
	})
	return 2 * float64(size) / took.Seconds(), err
}

// peerCopyRate times copies in a ring, which shows if NVLink connects only pairs of devices. Devices that cannot reach each other
// get the rate of copies through the host.
func peerCopyRate(all []*meter, side int) (_ float64, err error) {
	sources := make([]compute.Buffer, len(all))
	defer func() { err = errors.Join(err, Free(sources...)) }()

	for i, m := range all {
		if sources[i], err = m.matrix(dtypes.Float32, side); err != nil {
			return 0, err
		}
	}

	took, err := fastest(func() error {
		return parallel.Each(len(all), len(all), func(i int) error {
			to := all[(i+1)%len(all)]
			return awaitPeerCopy(to.device, to.programs, sources[i])
		})
	})
	return all[0].rate(4*float64(side)*float64(side), took), err
}
