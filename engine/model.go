package engine

import (
	"carillon/allreduce"
	"carillon/job/rng"
	"carillon/shard"
)

// Model is a job's model on the devices of a node. All its trainable parameters together are one flat vector.
type Model struct {
	Pool    *Pool
	Buckets Buckets

	// QuantizesOnDevice says that each device quantizes and sums the gradients of its lanes, instead of the host.
	QuantizesOnDevice bool
	// StreamsWeights says that the weights are uploaded during the forward pass, which therefore runs bucket by bucket for all
	// lanes together, unless they run ahead. It requires QuantizesOnDevice.
	StreamsWeights bool

	// RunsAhead reports whether a device's lanes run ahead, if it has the given number of them. Lanes that would keep their
	// activations (KeepsActivations) then run one at a time through all buckets, and keep only their gradients. With a BatchLoss,
	// each repeats its forward pass for that. No bit changes, but less of the step overlaps with the update and the all-reduce.
	//
	// With several buckets it requires QuantizesOnDevice. If it is nil, no lane runs ahead.
	RunsAhead func(lanes int) bool

	// Convert converts the parameters [from, to) to the devices' data type, such as bfloat16, in a staging copy on
	// the host. It may be called concurrently for different ranges. It is nil if no staging copy is needed.
	Convert func(from, to int)
	// BatchLoss is set if the loss uses in-batch negatives, and so needs the outputs of all lanes.
	BatchLoss *BatchLoss
	// Memo is set if the devices remember something about each example. A model with a BatchLoss has none.
	Memo Memo
	// Compiling reports whether a program is being compiled. It may be nil.
	Compiling func() bool
}

// Memo holds values that never change for an example, such as its reference log-probabilities in DPO. A node that lacks one computes it
// again with the same bits, so the nodes tell each other what they know only to save that work.
type Memo interface {
	// Begin is called before each step, with the number of steps that are done. If that has not risen, a device may have been faulty,
	// so the memo forgets what it has got since then.
	Begin(step uint64)
	// Tell encodes what the node knows of some examples. The length of the result depends only on their number.
	Tell(examples []int) []float32
	// Learn adds what another node's Tell has returned for the examples.
	Learn(examples []int, told []float32)
}

// Residency says what a lane keeps on its device while the device computes other lanes of the step.
type Residency int

const (
	// KeepsNothing means that a lane runs from start to end on the next free device, and leaves its gradient on the host.
	KeepsNothing Residency = iota
	// KeepsGradient means that a lane runs from start to end, and its gradient then waits on the device to be quantized.
	KeepsGradient
	// KeepsActivations means that a lane pauses after its forward pass, or between two buckets of its backward pass, unless it
	// runs ahead (Model.RunsAhead).
	KeepsActivations
)

// LaneResidency returns what each lane keeps on its device, for a Model with these properties. The engine and all predictions
// of its memory and time follow this rule.
func LaneResidency(buckets Buckets, quantizesOnDevice, hasBatchLoss bool) Residency {
	switch {
	case buckets.Count() > 1 || hasBatchLoss:
		return KeepsActivations
	case quantizesOnDevice:
		return KeepsGradient
	default:
		return KeepsNothing
	}
}

func (m Model) laneResidency() Residency {
	return LaneResidency(m.Buckets, m.QuantizesOnDevice, m.BatchLoss != nil)
}

// Buckets divides the flat vector into gradient buckets, in the order of the forward pass: bucket i is [b[i], b[i+1]). The
// backward pass computes one bucket's gradient at a time, the last one first.
type Buckets []int

// Count returns the number of buckets.
func (b Buckets) Count() int { return len(b) - 1 }

// Size returns the number of parameters in a bucket.
func (b Buckets) Size(bucket int) int { return b[bucket+1] - b[bucket] }

// Largest returns the number of parameters in the largest bucket.
func (b Buckets) Largest() (size int) {
	for bucket := range b.Count() {
		size = max(size, b.Size(bucket))
	}
	return size
}

// BatchLoss is a loss with in-batch negatives.
type BatchLoss struct {
	Width int // the number of outputs of a row

	// Compute takes the outputs of all lanes, [lanes][Rows*Width]. It returns the gradient of the loss in the same shape.
	Compute func(batches []shard.Batch, outputs [][]float32) (gradient [][]float32, counters allreduce.Counters)
}

// Device is a copy of the model on a GPU, a TPU chip or the host's cores. Package model/devices implements it.
//
// An error from any method counts as a failure of the device. The exceptions are errors with a code (package
// errcode), and errors that the caller's yield callback has returned.
type Device interface {
	// Number returns the device's number on its machine.
	Number() int
	// Concurrency returns how many batches should run at the same time, at least 1.
	Concurrency() int

	// Upload sets the trainable parameters. It returns a host buffer with the same values, which all devices
	// share. The caller must write later updates to that buffer. Every Pass must be closed before the call.
	Upload(weights []float32) ([]float32, error)
	// ReadBack returns the device's copy of a parameter.
	ReadBack(name string) ([]float32, error)
	// SelfTest runs a test batch whose result does not depend on the trainable parameters, and so must be the same
	// every time. It returns ErrWrongResults if the result has changed.
	SelfTest() error

	// Start opens the pass of a training batch. During long work, such as sampling, it calls yield regularly, and
	// stops if yield returns an error.
	Start(b *shard.Batch, dropout rng.Key, yield func() error) (Pass, error)
	// Evaluate runs a batch without dropout, and returns what Pass.Result would. For a single-label classifier, it
	// also counts the correct predictions.
	Evaluate(b *shard.Batch, yield func() error) (Result, error)

	// The methods below are called only with Model.QuantizesOnDevice.

	// Quantize quantizes, sums and frees the gradients of a bucket that Pass.BackwardOnDevice has left on the device. The
	// result equals that of q.SumLanes. A gradient that was offloaded to host memory is not in the sum, but is
	// passed to onHost. The caller must download or close the result.
	Quantize(bucket int, q allreduce.Quantizer, exps []byte, onHost func(allreduce.Lane)) (Sum, error)
	// Unload frees the device's copy of the trainable parameters. Later passes upload them again on demand. No
	// pass may be open during the call.
	Unload() error
}

// Sum is the sum of the quantized gradients of a device's lanes, on that device.
type Sum interface {
	// Download moves the sum to the host, where it is valid until release is called. The device may compute meanwhile.
	Download() (sum allreduce.DeviceSum, release func(), err error)
	// Close frees the sum.
	Close() error
}

// Pass is the forward and backward pass of a batch.
type Pass interface {
	// Forward continues the forward pass through the layers of a bucket. It may prefetch the weights of bucket+1.
	// It must not read the weights of later buckets, which the optimizer may still be updating.
	Forward(bucket int) error
	// SetOutputGradient supplies the gradient of a BatchLoss with respect to Result.Outputs, from which the backward
	// pass starts. It is called before Backward, and only if the model has a BatchLoss.
	SetOutputGradient(gradient []float32)
	// FreeActivations frees what the forward pass has saved, so that the backward pass must repeat it. Result.Outputs stay valid.
	// It is called only if the model has a BatchLoss.
	FreeActivations() error

	// Backward computes the next bucket's gradient, summed over the target tokens, and adds it to g.
	Backward(g *allreduce.Gradient) error
	// BackwardOnDevice is called instead of Backward if Model.QuantizesOnDevice is set. It keeps the gradient and
	// the RNG key for Device.Quantize, and returns the exponent of each quantization block. After bucket 0, the pass holds nothing
	// but such gradients.
	BackwardOnDevice(bucket int, noise rng.Key) (exps []byte, err error)

	// Result returns the outputs, which are valid after the forward pass, and the counters, which are valid after
	// the first bucket of the backward pass.
	Result() Result
	// Close frees the memory of the pass.
	Close() error
}

// Result holds the results of a batch other than its gradient.
type Result struct {
	Counters allreduce.Counters // zero with a BatchLoss
	Outputs  []float32          // [Rows*Width], only with a BatchLoss
}

// ResultOf builds the Result of a batch from its loss, summed over the target tokens. It is not for losses that
// compare several rows, such as DPO.
func ResultOf(b *shard.Batch, loss float32) Result {
	counters := allreduce.Counters{allreduce.Tokens: b.Predicted(), allreduce.Examples: int64(b.Real)}
	counters.AddLoss(loss)
	return Result{Counters: counters}
}
