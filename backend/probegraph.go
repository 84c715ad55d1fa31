package backend

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/gomlx/core/autodiff"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"

	"carillon/internal/flash"
	"carillon/internal/floatbytes"
)

// These are the dimensions of the probe graph, which the device test runs. The graph is independent of any model. It
// contains the operations that fine-tuning needs and that devices are known to get wrong:
//   - an embedding lookup with repeated rows, including row 0 (the lookup's gradient is a scatter),
//   - matmuls in float32 and bfloat16,
//   - attention, sums and maxima.
const (
	probeRows   = 8   // sequences
	probeLen    = 32  // tokens per sequence
	probeWidth  = 64  // numbers per token
	probeHidden = 256 // numbers per token in the hidden layer
	probeVocab  = 96  // rows of the embedding table
)

// probeRuns is how often the compiled probe graph runs; each run must give the same bits.
const probeRuns = 3

// A probeOutput is one output of the probe graph. tolerance limits its difference from the Go backend's output,
// relative to the largest value. Rounding in float32 causes differences of about 1e-6. Matmuls in TF32, the
// likeliest fault, cause 5e-4.
type probeOutput struct {
	name      string
	tolerance float64
	values    []float32
}

// probeOutputs returns the outputs in the graph's order, without values.
func probeOutputs() []probeOutput {
	const exact = 2e-5
	return []probeOutput{
		{name: "loss", tolerance: exact},
		{name: "attention", tolerance: exact},
		{name: "maxima", tolerance: exact},
		{name: "the product of bfloat16", tolerance: 2e-2},
		{name: bareProduct, tolerance: exact},
		{name: "the gradient of the table", tolerance: exact},
		{name: "the gradient of the queries", tolerance: exact},
		{name: "the gradient of the layer", tolerance: exact},
	}
}

// bareProduct names the output of a matmul alone, which shows TF32 on every kind of device.
const bareProduct = "the product of float32"

// allowApproximations raises the tolerance of the outputs that pass through exp, log or tanh. A TPU v4 or v5e computes these to within
// about 3e-4, by JAX's table of accuracies.
func allowApproximations(outputs []probeOutput) {
	const approximate = 2e-3

	for i, output := range outputs {
		if output.name != bareProduct {
			outputs[i].tolerance = max(output.tolerance, approximate)
		}
	}
}

// probeGraph builds the graph. ids is [rows, len], table [vocab, width], q [width, width]
// and w [width, hidden].
func probeGraph(ids, table, q, w *Node) []*Node {
	x := Gather(table, ExpandAxes(ids, -1))                                            // [rows, len, width]
	scores := MulScalar(Einsum("btd,bsd->bts", Einsum("btd,de->bte", x, q), x), 0.125) // [rows, len, len]
	attention := Softmax(scores, -1)
	x = Add(x, Einsum("bts,bsd->btd", attention, x))

	h := Tanh(Einsum("btd,dh->bth", x, w)) // [rows, len, hidden]
	half := Einsum("btd,dh->bth", ConvertDType(x, dtypes.BFloat16), ConvertDType(w, dtypes.BFloat16))
	x = Add(x, Einsum("bth,dh->btd", h, w))

	logits := LogSoftmax(Einsum("btd,vd->btv", x, table), -1) // [rows, len, vocab]
	hits := OneHot(ids, probeVocab, dtypes.Float32)
	loss := Neg(ReduceAllMean(ReduceSum(Mul(hits, logits), -1)))

	outputs := []*Node{loss, attention, ReduceMax(h, 1), ConvertDType(half, dtypes.Float32), Einsum("vd,dh->vh", table, w)}
	return append(outputs, autodiff.Gradient(loss, table, q, w)...)
}

// probeInputs returns the inputs of the probe graph, which are the same on every machine.
func probeInputs() []any {
	ids := make([]int32, probeRows*probeLen)
	for i := range ids {
		ids[i] = int32(i * i % 29 % probeVocab)
	}

	return []any{
		tensors.FromFlatDataAndDimensions(ids, probeRows, probeLen),
		ramp(probeVocab, probeWidth, 1),
		ramp(probeWidth, probeWidth, 0.3),
		ramp(probeWidth, probeHidden, 0.2),
	}
}

// ramp returns a matrix of numbers between -scale and scale.
func ramp(rows, cols int, scale float32) *tensors.Tensor {
	v := make([]float32, rows*cols)
	for i := range v {
		v[i] = (float32(i*7919%1013)/506 - 1) * scale
	}
	return tensors.FromFlatDataAndDimensions(v, rows, cols)
}

// runProbeGraph compiles the probe graph once and runs it n times.
func runProbeGraph(b compute.Backend, n int) ([][]probeOutput, error) {
	return runGraph(b, n, probeGraph, probeInputs, probeOutputs)
}

// runGraph compiles a graph once and runs it n times.
func runGraph[Func ExecGraphFn](
	b compute.Backend, n int, graph Func, inputs func() []any, named func() []probeOutput,
) ([][]probeOutput, error) {
	e, err := NewExec(b, graph)
	if err != nil {
		return nil, fmt.Errorf("compile the test's graph: %w", err)
	}
	defer e.Finalize()

	var runs [][]probeOutput
	for range n {
		out, err := e.Call(inputs()...)
		if err != nil {
			return nil, fmt.Errorf("run the test's graph: %w", err)
		}

		outputs := named()
		for i, t := range out {
			if err := tensors.ConstFlatData(t, func(v []float32) { outputs[i].values = slices.Clone(v) }); err != nil {
				return nil, fmt.Errorf("read %s back: %w", outputs[i].name, err)
			}
		}
		runs = append(runs, outputs)
	}
	return runs, nil
}

// RunTestGraphs runs the programs of the device test once, with the given kernels of flash attention, and ignores their results. On a
// backend that compiles programs for an absent device without computing anything, this checks that they compile.
func RunTestGraphs(b *Backend, kernels flash.Kernels) error {
	if _, err := runProbeGraph(b.compute, 1); err != nil {
		return err
	}

	for _, k := range kernels.List() {
		if _, _, err := runAttentions(b.compute, k); err != nil {
			return err
		}
	}
	return nil
}

// compareOutputs returns an error if an output differs from want by more than its tolerance, or if the runs differ
// from each other in any bit. worst is the largest relative error of the outputs that are computed in float32.
func compareOutputs(runs [][]probeOutput, want []probeOutput) (worst float64, err error) {
	for i, got := range runs[0] {
		diff := relativeError(got.values, want[i].values)
		if diff > got.tolerance || math.IsNaN(diff) {
			return diff, fmt.Errorf("its results are wrong: %s is off by %.0e of its largest value, more than %.0e",
				got.name, diff, got.tolerance)
		}

		// Leave the bfloat16 and the approximate outputs out of worst. Only they have a tolerance of 1e-3 or more.
		if got.tolerance < 1e-3 {
			worst = max(worst, diff)
		}
	}

	for _, run := range runs[1:] {
		for i, got := range run {
			if !bytes.Equal(floatbytes.Of(got.values), floatbytes.Of(runs[0][i].values)) {
				return worst, errors.New("its bits differ from run to run")
			}
		}
	}
	return worst, nil
}

// relativeError returns the largest difference between two tensors relative to the largest
// value of want. It returns NaN if any difference is NaN.
func relativeError(got, want []float32) float64 {
	if len(got) != len(want) {
		return math.Inf(1)
	}

	var diff, largest float64
	for i, w := range want {
		d := math.Abs(float64(got[i]) - float64(w))
		if math.IsNaN(d) {
			return d
		}
		diff = max(diff, d)
		largest = max(largest, math.Abs(float64(w)))
	}
	return diff / largest
}
