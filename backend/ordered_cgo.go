//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/go-xla/compute/xla"
	"github.com/gomlx/go-xla/stablehlo"
	xlashapes "github.com/gomlx/go-xla/types/shapes"
	"github.com/gomlx/gomlx/core/graph"

	"carillon/backend/kernels"
	"carillon/internal/rawgraph"
)

// ordered wraps XLA's CPU backend. It hands float32 matmuls and sums to package kernels, which adds in a defined
// order, so that the rounding does not depend on the processor or the number of threads.
type ordered struct{ *xla.Backend }

func (o ordered) Builder(name string) compute.Builder {
	return orderedBuilder{Builder: o.Backend.Builder(name)}
}

// UseExpansionKernel speeds up the dequantization of a weight. y must be the node that computes the weight from its
// quantized form: the codes, the scales of their blocks, and the table of levels that the codes stand for. y is
// changed to call kernels.Expansion, which gives the same values. XLA's own loop is slow: it takes half as long as
// the matmuls of a short text.
func (ordered) UseExpansionKernel(y, codes, scales, levels *graph.Node) error {
	operands := []compute.Value{valueOf(codes), valueOf(scales), valueOf(levels)}
	rawgraph.Of(y.Graph()).AttachState(expansionKey{result: y}, operands)
	return replace(valueOf(y), kernels.Expansion(y.Shape().Dim(0)), operands...)
}

// expansionKey is the key of a dequantization's operands in a graph's state.
type expansionKey struct{ result *graph.Node }

// UseGroupedKernel changes the new node y to a grouped matmul of a and b. ends has the row of a after each group's last. Either b has a
// matrix for each group (kernels.GroupedMatMul), or y has (kernels.GroupedWeightGradient).
func (ordered) UseGroupedKernel(y, a, b, ends *graph.Node, bTransposed bool) error {
	groups := ends.Shape().Dim(0)
	rows := a.Shape().Dim(0)
	width := a.Shape().Dim(1)
	n := y.Shape().Dim(-1)

	if y.Rank() == 3 {
		return replace(valueOf(y), kernels.GroupedWeightGradient(groups, width, n, rows), valueOf(a), valueOf(b), valueOf(ends))
	}

	operands := slices.Concat([]compute.Value{valueOf(a)}, storedForm(b), []compute.Value{valueOf(ends)})
	return replace(valueOf(y), kernels.GroupedMatMul(groups, rows, n, width, bTransposed), operands...)
}

// storedForm returns the 4-bit form of the experts' weights, so that the kernel expands only those that it uses. If they have none, or
// their blocks span rows, it returns the weights themselves.
func storedForm(w *graph.Node) []compute.Value {
	blocks := w
	for blocks.Type() == graph.NodeTypeIdentity || blocks.Type() == graph.NodeTypeReshape {
		blocks = blocks.Inputs()[0]
	}

	operands, isExpanded := rawgraph.Of(w.Graph()).State(expansionKey{result: blocks}).([]compute.Value)
	if isExpanded && w.Shape().Dim(-1)%blocks.Shape().Dim(-1) == 0 {
		return operands
	}
	return []compute.Value{valueOf(w)}
}

// PackIntegers implements nn.IntegerKernels.
func (ordered) PackIntegers(w *graph.Node, transposed bool) (*graph.Node, error) {
	k := w.Shape().Dim(0)
	n := w.Shape().Dim(1)
	if transposed {
		n, k = k, n
	}

	// GoMLX reuses equal nodes, so the placeholders of the two forms must differ.
	mark := graph.ConvertDType(graph.Const(w.Graph(), transposed), dtypes.Int32)
	packed := graph.BroadcastToDims(mark, kernels.PackedSize(n, k))
	return packed, replace(valueOf(packed), kernels.Packing(n, k, transposed), valueOf(w))
}

// UseIntegerKernel implements nn.IntegerKernels.
func (ordered) UseIntegerKernel(y, x, packed *graph.Node) error {
	k := x.Shape().Dim(-1)
	return replace(valueOf(y), kernels.IntegerMatMul(x.Shape().Size()/k, y.Shape().Dim(-1), k), valueOf(x), valueOf(packed))
}

type orderedBuilder struct{ compute.Builder }

func (b orderedBuilder) Main() compute.Function { return orderedFunction{Function: b.Builder.Main()} }

type orderedFunction struct{ compute.Function }

// DotGeneral implements compute.Function. It lets XLA build the matmul, which checks the operands and finds the
// result's shape. For float32 it then substitutes the matmul of package kernels.
func (f orderedFunction) DotGeneral(
	lhs compute.Value, lhsSummed, lhsBatch []int, rhs compute.Value, rhsSummed, rhsBatch []int, config compute.DotGeneralConfig,
) (compute.Value, error) {
	result, err := f.Function.DotGeneral(lhs, lhsSummed, lhsBatch, rhs, rhsSummed, rhsBatch, config)
	if err != nil {
		return nil, err
	}
	if !f.areFloat32(lhs, rhs, result) {
		return result, nil
	}

	a, err := f.arrange(lhs, lhsBatch, lhsSummed)
	if err != nil {
		return nil, err
	}
	b, err := f.arrange(rhs, rhsBatch, rhsSummed)
	if err != nil {
		return nil, err
	}

	matmul := kernels.MatMul(a.batch, a.free, b.free, a.summed, a.summedFirst, !b.summedFirst)
	err = replace(result, matmul, a.value, b.value)
	return result, err
}

// ReduceSum implements compute.Function. Without axes, it sums over all of them.
func (f orderedFunction) ReduceSum(x compute.Value, axes ...int) (compute.Value, error) {
	result, err := f.Function.ReduceSum(x, axes...)
	if err != nil {
		return nil, err
	}
	if !f.areFloat32(x) {
		return result, nil
	}

	axes = slices.Sorted(slices.Values(axes))
	if len(axes) == 0 {
		axes = sequence(f.shape(x).Rank())
	}
	if len(axes) == 0 {
		return x, nil // x is a scalar.
	}

	a, err := f.arrange(x, sequence(axes[0]), axes)
	if err != nil {
		return nil, err
	}
	if !a.summedFirst {
		// The kernel expects [batch, summed, free], so view [batch, free, summed] as [batch*free, summed, 1].
		a.batch *= a.free
		a.free = 1
	}

	err = replace(result, kernels.Sum(a.batch, a.summed, a.free), a.value)
	return result, err
}

// shape returns the shape of x. It ignores errors, because an earlier operation has validated x.
func (f orderedFunction) shape(x compute.Value) shapes.Shape {
	shape, _ := f.Shape(x)
	return shape
}

// areFloat32 reports whether all values are float32, and not empty.
func (f orderedFunction) areFloat32(values ...compute.Value) bool {
	for _, x := range values {
		if shape := f.shape(x); shape.DType != dtypes.Float32 || shape.IsZeroSize() {
			return false
		}
	}
	return true
}

// An operand is a tensor whose axes are merged into three: the batch axes, the axes that are summed over, and the
// remaining free axes. Its layout is [batch, summed, free] if summedFirst is set, and otherwise [batch, free, summed].
type operand struct {
	value               compute.Value
	batch, free, summed int
	summedFirst         bool
}

// arrange merges the axes of x into [batch, summed, free] or [batch, free, summed]. It transposes x only if its axes are in
// neither order.
func (f orderedFunction) arrange(x compute.Value, batch, summed []int) (a operand, err error) {
	shape := f.shape(x)
	size := func(axes []int) int {
		n := 1
		for _, axis := range axes {
			n *= shape.Dim(axis)
		}
		return n
	}

	free := slices.DeleteFunc(sequence(shape.Rank()), func(axis int) bool {
		return slices.Contains(batch, axis) || slices.Contains(summed, axis)
	})
	a = operand{
		value:       x,
		batch:       size(batch),
		free:        size(free),
		summed:      size(summed),
		summedFirst: slices.IsSorted(slices.Concat(batch, summed, free)),
	}

	summedLast := slices.Concat(batch, free, summed)
	if a.summedFirst || slices.IsSorted(summedLast) {
		return a, nil
	}

	a.value, err = f.Transpose(x, summedLast...)
	return a, err
}

// replace modifies a newly created node, so that a custom call to a kernel computes its value. XLA then removes the
// node's original operation as dead code.
func replace(node compute.Value, call kernels.Call, operands ...compute.Value) error {
	return replaceAll([]compute.Value{node}, call, operands...)
}

// replaceAll is replace for a kernel with several results.
func replaceAll(nodes []compute.Value, call kernels.Call, operands ...compute.Value) error {
	hloOf := func(node compute.Value) **stablehlo.Value { return field[*stablehlo.Value](node, "value") }
	var inputs []*stablehlo.Value
	for _, x := range operands {
		inputs = append(inputs, *hloOf(x))
	}

	var resultShapes []xlashapes.Shape
	for _, node := range nodes {
		resultShapes = append(resultShapes, (*hloOf(node)).Shape())
	}

	config := stablehlo.CustomCallConfig{
		Target:         call.Target,
		APIVersion:     stablehlo.CustomCallAPIVersionTypedFFI,
		BackendConfig:  "{sizes = array<i64: " + joinInts(call.Sizes, ", ") + ">}",
		OperandLayouts: make([][]int, len(inputs)), // A nil layout means row-major.
		OutputLayouts:  make([][]int, len(nodes)),
	}
	outputs, err := stablehlo.CustomCall(config, inputs, resultShapes)
	if err != nil {
		return err
	}

	for i, node := range nodes {
		*hloOf(node) = outputs[i]
	}
	return nil
}
