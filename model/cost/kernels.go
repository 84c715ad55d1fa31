package cost

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/flash"
)

// Kernel describes the cost of one GPU kernel: an operation together with the elementwise operations that are fused
// into it.
type Kernel struct {
	FLOPs float64 // floating-point operations in matmuls
	BF16  bool    // whether the matmuls have bfloat16 operands
	Bytes float64 // bytes read and written

	// Attention and AttentionGradient mark flash attention's forward and backward pass, which run slower than plain matmuls.
	Attention, AttentionGradient bool
}

// Work describes what a device runs for a part of a forward or backward pass.
type Work struct {
	Kernels  []Kernel
	Programs int // the number of program launches, each of which the host waits for
}

// Bucket describes the layers of one gradient bucket, and the work that they take for one lane (micro-batch).
type Bucket struct {
	Parameters        int
	WeightBytes       int64 // size of the bucket's parameters on the device
	Forward, Backward Work
}

// Lane describes the work and the device memory of one lane with rows of a given length.
type Lane struct {
	Buckets   []Bucket
	Saved     int64 // bytes of the activations that are saved for the backward pass
	Workspace int64 // bytes that the largest program needs besides its inputs
}

// Kernels lists the kernels that compute a graph's outputs.
func Kernels(outputs []*Node) []Kernel {
	l := kernelList{stored: map[storedResult]bool{}, read: map[*Node]bool{}}
	for _, out := range outputs {
		l.store(out)
	}
	return l.kernels
}

// WithLessAttention returns the kernels, changed so that flash attention computes only a share of its scores.
func WithLessAttention(kernels []Kernel, share float64) []Kernel {
	for i, k := range kernels {
		if k.Attention || k.AttentionGradient {
			kernels[i].FLOPs *= share
		}
	}
	return kernels
}

// kernelList divides a graph into kernels, roughly as XLA does for a GPU. The graph's outputs, the results of
// reductions, and the operands and results of matmuls are stored in memory. Elementwise operations are fused
// into their readers.
type kernelList struct {
	kernels []Kernel
	stored  map[storedResult]bool

	// read holds the nodes whose bytes have already been counted as the input of an elementwise operation or a
	// reduction. Such operations are assumed to be fused into one kernel if they share an operand, so the operand
	// is read from memory only once.
	read map[*Node]bool
}

// storedResult identifies a tensor in memory. Repeated conversions of a node to the same dtype count as one tensor.
type storedResult struct {
	node  *Node
	dtype dtypes.DType
}

// store records that n's result is written to memory. It appends the kernel that computes n, after the kernels that
// compute its inputs. It does nothing for a parameter, or for a result that is already stored.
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
	k.Attention = n.Type() == NodeTypeFusedScaledDotProductAttention
	k.AttentionGradient = n.Type() == NodeTypeFusedScaledDotProductAttentionVJP

	for _, in := range usedInputs(n) {
		k.Bytes += float64(l.addInput(n, in))
	}
	l.kernels = append(l.kernels, k)
}

// addInput returns the bytes that a kernel reads for one of its inputs. If the input is fused into the kernel, its own
// inputs count instead. If the input must be stored in memory, addInput also adds the kernel that computes it.
func (l *kernelList) addInput(kernel, in *Node) (bytes int64) {
	behindBarrier := in.Type() == NodeTypeOptimizationBarrier
	in = source(in)

	switch {
	case kernel.Type() == NodeTypeGather:
		if behindBarrier {
			l.store(in)
		}
		return min(resultBytes(kernel), resultBytes(in))
	case kindOf(kernel) == needsStoredInputs:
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
		bytes += l.addInput(kernel, x)
	}
	return bytes
}

// usedInputs returns the inputs of n that XLA really computes. When a backward pass reuses a saved activation (nn.Keep),
// its graph contains Where(true, saved, recomputed). The condition is constant, so XLA drops the recomputation, which
// must not be counted.
func usedInputs(n *Node) []*Node {
	inputs := n.Inputs()
	reusesSaved := n.Type() == NodeTypeWhere && inputs[0].Type() == NodeTypeConstant
	if reusesSaved {
		return inputs[1:2]
	}
	return inputs
}

// contractingAxes matches the contracting axes of a matmul's left operand. GoMLX exposes them only in a node's description.
var contractingAxes = regexp.MustCompile(`lhsContractingAxes=\[(.*?)\]`)

func flopsOf(n *Node) float64 {
	first := n.Inputs()[0].Shape()
	switch n.Type() {
	case NodeTypeFusedScaledDotProductAttention:
		// The queries are [B, heads, T, d]. Attention has two matmuls, each with 2*d FLOPs for a score. The backward pass has five.
		return 2 * 2 * float64(first.Size()/first.Dim(2)) * flash.Scores(n)
	case NodeTypeFusedScaledDotProductAttentionVJP:
		return 5 * 2 * float64(first.Size()/first.Dim(2)) * flash.Scores(n)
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
