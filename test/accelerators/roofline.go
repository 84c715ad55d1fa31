//go:build cgo && linux && amd64

package main

import (
	"encoding/json"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	graphcost "carillon/model/cost"
	"carillon/model/steptime"
)

// cost is the estimated cost of running programs. It excludes transfers and waiting.
type cost struct {
	seconds, bytes, flops float64
	loops, float32Matmuls int
}

func (c *cost) add(other cost) {
	c.seconds += other.seconds
	c.bytes += other.bytes
	c.flops += other.flops
	c.loops += other.loops
	c.float32Matmuls += other.float32Matmuls
}

// cost adds up the costs of a module's kernels, and counts its loops and float32 matmuls.
func (m module) cost(ofKernel func(*instruction) cost) (sum cost) {
	for _, in := range m.computation(m.Entry).Instructions {
		if !slices.Contains([]string{"parameter", "constant", "bitcast", "get-tuple-element", "tuple"}, in.Opcode) {
			sum.add(ofKernel(in))
		}
	}

	for _, c := range m.Computations {
		for _, in := range c.Instructions {
			if in.Opcode == "while" {
				sum.loops++
			}
			if in.isMatmul() && (in.operands[0].Shape.ElementType == "F32" || in.operands[1].Shape.ElementType == "F32") {
				sum.float32Matmuls++
			}
		}
	}
	return sum
}

// isMatmul reports whether the instruction multiplies matrices. The TPU's compiler turns matmuls into convolutions.
func (in *instruction) isMatmul() bool {
	return in.Opcode == "dot" || in.Opcode == "convolution" || strings.HasPrefix(in.CustomCallTarget, "__cublas")
}

// gpuCost returns a function that estimates a compiled kernel's cost on a device, with the roofline model.
func gpuCost(d steptime.Device) func(*instruction) cost {
	return func(in *instruction) cost {
		k := graphcost.Kernel{Bytes: in.bytesMoved()}
		if call := in.libraryCall(); call != nil {
			k.FLOPs = call.flops()
			k.BF16 = call.operands[0].Shape.ElementType != "F32"
		}
		return cost{seconds: d.Roofline(k), bytes: k.Bytes, flops: k.FLOPs}
	}
}

// libraryCall returns the instruction with which a kernel calls a library such as cuBLAS (a "custom-call"), or nil.
// It also looks inside a fusion, because XLA wraps the call in one if its operands are slices.
func (in *instruction) libraryCall() *instruction {
	for _, x := range append([]*instruction{in}, in.fused...) {
		if x.Opcode == "custom-call" && len(x.operands) > 0 {
			return x
		}
	}
	return nil
}

// flops counts the floating-point operations of a call to cuBLAS or cuDNN. These libraries compute all matmuls,
// because XLA's own Triton matmuls are disabled.
func (in *instruction) flops() float64 {
	result := in.Shape.first()

	// cuDNN's fused attention ("fmha") does two matmuls forward and five backward. Each would take 2 * elements *
	// sequence length (axis 2) operations, but causal attention computes only half of the scores.
	if strings.Contains(in.CustomCallTarget, "fmha") {
		if strings.Contains(in.CustomCallTarget, "Backward") {
			return 5 * result.elements() * result.dim(2)
		}
		return 2 * result.elements() * result.dim(2)
	}

	if !in.isMatmul() {
		return 0
	}

	var config struct {
		Gemm struct {
			Dims struct {
				Summed []json.Number `json:"lhs_contracting_dimensions"`
			} `json:"dot_dimension_numbers"`
		} `json:"gemm_backend_config"`
	}
	if err := json.Unmarshal(in.BackendConfig, &config); err != nil || len(config.Gemm.Dims.Summed) == 0 {
		panic("the compiler describes a matmul in an unknown way: " + string(in.BackendConfig))
	}

	n := 2 * result.elements()
	for _, axis := range config.Gemm.Dims.Summed {
		i, _ := axis.Int64()
		n *= in.operands[0].Shape.dim(int(i))
	}
	return n
}

// bytesMoved returns the bytes that a kernel writes and reads.
func (in *instruction) bytesMoved() float64 {
	n := in.Shape.bytes()
	if last := len(in.Shape.TupleShapes) - 1; in.libraryCall() != nil && last > 0 {
		// The last result of a library call is its workspace.
		n -= in.Shape.TupleShapes[last].bytes()
	}

	for i, operand := range in.operands {
		n += min(operand.Shape.bytes(), in.bytesSliced(i))
	}
	return n
}

// bytesSliced returns the bytes that a fusion reads from an operand, if it only gathers or slices that operand.
// Otherwise it returns infinity.
func (in *instruction) bytesSliced(operand int) (n float64) {
	// aliases marks the fused instructions that stand for the whole operand: its parameter, and casts of it.
	aliases := map[*instruction]bool{}
	for _, x := range in.fused {
		reads := slices.ContainsFunc(x.operands, func(o *instruction) bool { return aliases[o] })
		switch {
		case x.Opcode == "parameter":
			aliases[x] = x.ParameterNumber.String() == strconv.Itoa(operand)
		case !reads:
		case x.Opcode == "bitcast" || x.Opcode == "convert":
			// Inside a fusion, a cast reads only the elements that later instructions use, so count those instead.
			aliases[x] = true
		case x.Opcode == "gather" || x.Opcode == "slice" || x.Opcode == "dynamic-slice":
			n += x.Shape.bytes()
		default:
			return math.Inf(1)
		}
	}

	if in.fused == nil {
		return math.Inf(1)
	}
	return n
}

const v5eClock = 1.5e9 // cycles/s

var estimatedCycles = regexp.MustCompile(`"estimated_cycles":"(\d+)"`)

// v5eCost returns a kernel's cost on a TPU v5e, from the compiler's own estimate of its cycles.
func v5eCost(in *instruction) cost {
	c := cost{bytes: in.bytesMoved()}
	if match := estimatedCycles.FindSubmatch(in.BackendConfig); match != nil {
		cycles, _ := strconv.ParseFloat(string(match[1]), 64)
		c.seconds = cycles / v5eClock
	}
	return c
}
