package cost

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
)

// Kernel is the work of one operation of a program, with the elementwise operations that are fused into it.
type Kernel struct {
	FLOPs float64 // floating-point operations in matmuls
	BF16  bool    // whether the matmuls have bfloat16 operands
	Bytes float64 // bytes read and written
}

// Work lists the kernels and counts the programs that a device runs for a part of a pass.
type Work struct {
	Kernels  []Kernel
	Programs int // the number of program launches, each of which the host waits for
}

// Bucket is a lane's work in the layers of one gradient bucket.
type Bucket struct {
	Parameters        int
	WeightBytes       int64 // size of the bucket's parameters on the device
	Forward, Backward Work
}

// Kernels lists the kernels that compute a graph's outputs.
func Kernels(outputs []*Node) []Kernel {
	l := kernelList{stored: map[storedResult]bool{}, read: map[*Node]bool{}}
	for _, out := range outputs {
		l.store(out)
	}
	return l.kernels
}

// kernelList divides a graph into kernels, roughly as XLA does for a GPU. The graph's outputs, the results of
// reductions, and the operands and results of matmuls are stored in memory. Elementwise operations are fused
// into their readers.
type kernelList struct {
	kernels []Kernel
	stored  map[storedResult]bool

	// read holds the nodes that elementwise operations have read. Operations with the same operand share a kernel,
	// so each operand counts once.
	read map[*Node]bool
}

// storedResult names a result. All conversions of a node to one type are the same result.
type storedResult struct {
	node  *Node
	dtype dtypes.DType
}

// store adds the kernel that computes n, and those that it depends on.
func (l *kernelList) store(n *Node) {
	n = source(n)
	result := storedResult{node: n, dtype: n.DType()}
	if n.Type() == NodeTypeConvertDType {
		result.node = source(n.Inputs()[0])
	}

	if l.stored[result] || ofParameter(n) {
		return
	}
	l.stored[result] = true

	k := Kernel{FLOPs: flopsOf(n), BF16: n.Inputs()[0].DType() == dtypes.BFloat16, Bytes: float64(resultBytes(n))}
	for _, in := range usedInputs(n) {
		k.Bytes += float64(l.reads(n, in))
	}
	l.kernels = append(l.kernels, k)
}

// reads returns the bytes that a kernel reads for one of its inputs.
func (l *kernelList) reads(kernel, in *Node) (bytes int64) {
	behindBarrier := in.Type() == NodeTypeOptimizationBarrier
	in = source(in)

	switch {
	case kernel.Type() == NodeTypeGather:
		return min(resultBytes(kernel), resultBytes(in))
	case kindOf(kernel) == stored:
		l.store(in)
		return resultBytes(in)
	case l.read[in]:
		return 0
	}

	l.read[in] = true
	if kindOf(in) != fused || behindBarrier {
		l.store(in)
		return resultBytes(in)
	}

	for _, x := range usedInputs(in) {
		bytes += l.reads(kernel, x)
	}
	return bytes
}

// usedInputs returns the inputs of n, without those that nn.Keep has replaced with a saved value.
func usedInputs(n *Node) []*Node {
	if in := n.Inputs(); n.Type() == NodeTypeWhere && in[0].Type() == NodeTypeConstant {
		return in[1:2]
	}
	return n.Inputs()
}

// contractingAxes matches the contracting axes of a matmul's left operand. GoMLX exposes them only in a node's description.
var contractingAxes = regexp.MustCompile(`lhsContractingAxes=\[(.*?)\]`)

func flopsOf(n *Node) float64 {
	first := n.Inputs()[0].Shape()
	switch n.Type() {
	case NodeTypeFusedScaledDotProductAttention:
		// Causal attention has two matmuls over half of the scores. The queries are [B, heads, T, d].
		return 2 * float64(first.Size()) * float64(first.Dim(2))
	case NodeTypeFusedScaledDotProductAttentionVJP:
		return 5 * float64(first.Size()) * float64(first.Dim(2))
	case NodeTypeDotGeneral:
		flops := 2 * float64(n.Shape().Size())
		for axis := range strings.FieldsSeq(contractingAxes.FindStringSubmatch(n.String())[1]) {
			i, _ := strconv.Atoi(axis)
			flops *= float64(first.Dim(i))
		}
		return flops
	}
	return 0
}
