package backend

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"

	"carillon/internal/floatbytes"
)

// The trial graph has what fine-tuning needs and devices are known to get wrong: rows
// gathered from a table, some of them often and row 0 among them, whose gradient is a
// scatter; matrix products; attention; sums and maxima; products of bfloat16. It is
// independent of any model.
const (
	trialRows   = 8   // sequences
	trialLen    = 32  // tokens per sequence
	trialWidth  = 64  // numbers per token
	trialHidden = 256 // numbers per token in the hidden layer
	trialVocab  = 96  // rows of the table
)

// trialRuns is how often the compiled trial graph runs; each run must give the same bits.
const trialRuns = 3

// A trialOutput is one output of the trial graph. tolerance limits its difference from the
// Go backend's, relative to the largest value. Float32 leaves about 1e-6; TF32 (10-bit)
// products, the likeliest fault, 5e-4.
type trialOutput struct {
	name      string
	tolerance float64
	values    []float32
}

// trialOutputs returns the outputs in the graph's order, without values.
func trialOutputs() []trialOutput {
	const exact = 2e-5
	return []trialOutput{
		{name: "loss", tolerance: exact},
		{name: "attention", tolerance: exact},
		{name: "maxima", tolerance: exact},
		{name: "the product of bfloat16", tolerance: 2e-2},
		{name: "the gradient of the table", tolerance: exact},
		{name: "the gradient of the queries", tolerance: exact},
		{name: "the gradient of the layer", tolerance: exact},
	}
}

// trialGraph builds the graph. ids is [rows, len], table [vocab, width], q [width, width]
// and w [width, hidden].
func trialGraph(ids, table, q, w *Node) []*Node {
	x := Gather(table, ExpandAxes(ids, -1))                                            // [rows, len, width]
	scores := MulScalar(Einsum("btd,bsd->bts", Einsum("btd,de->bte", x, q), x), 0.125) // [rows, len, len]
	attention := Softmax(scores, -1)
	x = Add(x, Einsum("bts,bsd->btd", attention, x))
	h := Tanh(Einsum("btd,dh->bth", x, w)) // [rows, len, hidden]
	half := Einsum("btd,dh->bth", ConvertDType(x, dtypes.BFloat16), ConvertDType(w, dtypes.BFloat16))
	x = Add(x, Einsum("bth,dh->btd", h, w))
	logits := LogSoftmax(Einsum("btd,vd->btv", x, table), -1) // [rows, len, vocab]
	hits := OneHot(ids, trialVocab, dtypes.Float32)
	loss := Neg(ReduceAllMean(ReduceSum(Mul(hits, logits), -1)))
	outputs := []*Node{loss, attention, ReduceMax(h, 1), ConvertDType(half, dtypes.Float32)}
	return append(outputs, Gradient(loss, table, q, w)...)
}

// trialInputs returns the same inputs on every machine: no random numbers.
func trialInputs() []any {
	ids := make([]int32, trialRows*trialLen)
	for i := range ids {
		ids[i] = int32(i * i % 29 % trialVocab)
	}
	return []any{
		tensors.FromFlatDataAndDimensions(ids, trialRows, trialLen),
		ramp(trialVocab, trialWidth, 1),
		ramp(trialWidth, trialWidth, 0.3),
		ramp(trialWidth, trialHidden, 0.2),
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

// runTrialGraph compiles the trial graph once and runs it n times.
func runTrialGraph(b compute.Backend, n int) ([][]trialOutput, error) {
	return runGraph(b, n, trialGraph, trialInputs, trialOutputs)
}

// runGraph compiles a graph once and runs it n times.
func runGraph[Func ExecGraphFn](
	b compute.Backend, n int, graph Func, inputs func() []any, named func() []trialOutput,
) ([][]trialOutput, error) {
	e, err := NewExec(b, graph)
	if err != nil {
		return nil, fmt.Errorf("compile the trial's graph: %w", err)
	}
	defer e.Finalize()
	var runs [][]trialOutput
	for range n {
		out, err := e.Call(inputs()...)
		if err != nil {
			return nil, fmt.Errorf("run the trial's graph: %w", err)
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

// RunTestGraphs runs the programs of the device test once, and ignores their results: for a device that only compiles.
func RunTestGraphs(b *Backend) error {
	_, err := runTrialGraph(b.compute, 1)
	if err == nil && b.Kind() != TPU {
		_, _, err = runAttentions(b.compute)
	}
	return err
}

// compareOutputs compares the outputs of several runs with want. worst is the largest
// relative error of the float32 outputs. It is an error if an output is too far off or if the runs
// differ.
func compareOutputs(runs [][]trialOutput, want []trialOutput) (worst float64, err error) {
	for i, got := range runs[0] {
		diff := relativeError(got.values, want[i].values)
		if !(diff <= got.tolerance) { // also true for NaN
			return diff, fmt.Errorf("its results are wrong: %s is off by %.0e of its largest value, more than %.0e",
				got.name, diff, got.tolerance)
		}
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
// value of want, or NaN if there is one.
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
