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
	FLOPs float64 // of its matrix products
	BF16  bool    // their factors are bfloat16
	Bytes float64 // read and written
}

// Work is what a device runs for a part of a pass.
type Work struct {
	Kernels  []Kernel
	Programs int // The host waits for each.
}

// Bucket is a lane's work in the layers of one gradient bucket.
type Bucket struct {
	Parameters        int
	WeightBytes       int64 // of the device's copy of those parameters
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

// kernelList divides a graph into kernels, roughly as XLA does for a GPU. Products, reductions and outputs are stored in
// memory, and so are the factors of products. Elementwise operations are fused into their readers.
type kernelList struct {
	kernels []Kernel
	stored  map[storedResult]bool
	read    map[*Node]bool // by elementwise operations. Those with the same operand share a kernel, so it counts once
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

	switch in = source(in); {
	case kernel.Type() == NodeTypeGather:
		return min(resultBytes(kernel), resultBytes(in))
	case fateOf(kernel) == stored:
		l.store(in)
		return resultBytes(in)
	case l.read[in]:
		return 0
	}
	l.read[in] = true
	if fateOf(in) != fused || behindBarrier {
		l.store(in)
		return resultBytes(in)
	}
	for _, x := range usedInputs(in) {
		bytes += l.reads(kernel, x)
	}
	return bytes
}

// usedInputs leaves out what nn.Keep has replaced by a saved value.
func usedInputs(n *Node) []*Node {
	if in := n.Inputs(); n.Type() == NodeTypeWhere && in[0].Type() == NodeTypeConstant {
		return in[1:2]
	}
	return n.Inputs()
}

// summedAxes finds the contracting axes of a product's first factor, which GoMLX tells only in a node's description.
var summedAxes = regexp.MustCompile(`lhsContractingAxes=\[(.*?)\]`)

func flopsOf(n *Node) float64 {
	first := n.Inputs()[0].Shape()
	switch n.Type() {
	case NodeTypeFusedScaledDotProductAttention: // two products with half of the scores; the queries are [B, heads, T, d]
		return 2 * float64(first.Size()) * float64(first.Dim(2))
	case NodeTypeFusedScaledDotProductAttentionVJP:
		return 5 * float64(first.Size()) * float64(first.Dim(2))
	case NodeTypeDotGeneral:
		flops := 2 * float64(n.Shape().Size())
		for axis := range strings.FieldsSeq(summedAxes.FindStringSubmatch(n.String())[1]) {
			i, _ := strconv.Atoi(axis)
			flops *= float64(first.Dim(i))
		}
		return flops
	}
	return 0
}
