package train

import (
	"errors"
	"fmt"

	"carillon/allreduce"
	"carillon/internal/errcode"
	"carillon/job/rng"
	"carillon/shard"
)

// Model computes losses and gradients. All trainable parameters together are one flat
// vector. Start, Loss and the passes of different batches may run at the same time.
type Model interface {
	// Upload copies the parameters, [parameters], to the device. It returns the memory in which
	// the trainer changes them from now on: flat or, if the device computes with the host's
	// memory, the device's own.
	Upload(flat []float32) ([]float32, error)
	// Concurrency returns how many batches should run concurrently, at least 1.
	Concurrency() int
	// Start runs one lane's batch. The parameters must not change until the returned pass is closed.
	Start(b *shard.Batch, dropout rng.Key) (Backward, error)
	// Loss returns a batch's loss as Backward.Next does, but without dropout.
	Loss(b *shard.Batch) (float32, error)
	// ReadBack reads one parameter back from the device.
	ReadBack(name string) ([]float32, error)
}

// Backward is the backward pass of a batch.
type Backward interface {
	// Next computes the gradient of the next part of the parameters (Config.Parts), the last part first.
	// The gradient is the sum of the pieces that it gives to add, each with its index in the part; add may not
	// keep them. Next returns the batch's loss, summed over the target tokens.
	Next(add func(at int, piece []float32)) (loss float32, err error)
	// Close frees the pass's memory.
	Close() error
}

// Rounder is a device that rounds and adds up its lanes itself, to the integers that the host would get.
type Rounder interface {
	// Keep is b.Next, but the gradient stays on the device.
	Keep(b Backward) (g DeviceGradient, loss float32, err error)
	// SumLanes is q.SumLanes for these gradients, each with the random key for rounding it. It closes them.
	SumLanes(q allreduce.Quantizer, sum []int32, exps []byte, lanes []DeviceGradient, noise []rng.Key) error
}

// DeviceGradient is one part of a lane's gradient, on the device.
type DeviceGradient interface {
	// MaxExponents is allreduce.MaxExponents for this gradient.
	MaxExponents(dst []byte)
	// Close frees it.
	Close() error
}

// ErrDeviceLost is in the chain of an error of a Model or a Rounder if one of its devices has failed, and it continues with the
// others. The step is then repeated on a new roster. All their other errors end the node.
var ErrDeviceLost = errors.New("a device has failed")

// ErrDeviceFailed is in the chain of Run's error if the last device has returned an error. Another machine may not.
var ErrDeviceFailed = errcode.New(errcode.DeviceFailed, "the device has failed")

// modelError marks an error of the Model as fatal, unless repeating the step can help.
func modelError(err error) error {
	switch {
	case err == nil || errors.Is(err, ErrDeviceLost) || errors.Is(err, errInterrupted):
		return err
	case errcode.Of(err) == "":
		return fatal(fmt.Errorf("%w: %w", ErrDeviceFailed, err))
	}
	return fatal(err)
}
