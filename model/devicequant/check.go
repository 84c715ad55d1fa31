package devicequant

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/allreduce"
	"carillon/job/rng"
)

// checkSize is the length of the test gradients in Check. Values are quantized in blocks that share an exponent, so
// there is a block for each of the 256 float32 exponents, plus a partial block to test the padding.
const checkSize = 256*allreduce.Block + 100

// Check verifies that the device quantizes gradients to the same exponents and integers as the host. When device
// memory runs short, some gradients are moved to the host and quantized there. If the two rounded differently, a
// job's result would depend on how much memory the device has.
//
// Check uses two test gradients with values of every magnitude. They are bfloat16 if half is set.
func (dq Quantizer) Check(q allreduce.Quantizer, half bool) error {
	noise := []rng.Key{rng.NewKey(1, rng.ForFingerprint), rng.NewKey(2, rng.ForFingerprint)}
	exps := make([]byte, allreduce.Blocks(checkSize))
	wantExps := make([]byte, allreduce.Blocks(checkSize))

	var onDevice []*Lane
	var onHost []allreduce.Lane
	for _, key := range noise {
		g, err := dq.keepValues(allMagnitudes(key), half)
		if err != nil {
			return err
		}

		values, err := g.download()
		if err != nil {
			return errors.Join(err, g.Close())
		}

		allreduce.MergeExponents(exps, g.Exponents())
		allreduce.MaxExponents(wantExps, values[:checkSize])
		onDevice = append(onDevice, g)
		onHost = append(onHost, allreduce.Lane{Gradient: values[:checkSize], Noise: key})
	}

	sum := make([]int32, checkSize)
	want := make([]int32, checkSize)
	q.SumLanes(want, wantExps, onHost...)
	if err := SumLanes(q, sum, exps, onDevice, noise); err != nil {
		return err
	}

	if !slices.Equal(exps, wantExps) || !slices.Equal(sum, want) {
		return fmt.Errorf(
			"the device and the host round gradients to different integers (compression %s); report it with the output of carillon doctor",
			q.Codec())
	}
	return nil
}

// keepValues uploads a vector, and keeps it on the device as a lane's gradient.
func (dq Quantizer) keepValues(x []float32, half bool) (*Lane, error) {
	b, err := dq.Device.BufferFromFlatData(0, x, shapes.Make(dtypes.Float32, len(x)))
	if err != nil {
		return nil, err
	}

	name := fmt.Sprint("a copy, in bfloat16: ", half)
	identity := func(_ *Graph, in []*Node) *Node { return in[0] }
	g, err := dq.Keep(name, []compute.Buffer{b}, len(x), half, identity)
	return g, errors.Join(err, b.Finalize())
}

// allMagnitudes returns random values with a different largest exponent in each block. They include zeros,
// denormals, infinities and NaN. Every second value has a short mantissa, so that some lie halfway between two
// integers after scaling.
func allMagnitudes(key rng.Key) []float32 {
	x := make([]float32, checkSize)
	for i := range x {
		random := key.Uint32(uint64(i))

		// Each block has its own maximum exponent, and a value's exponent lies up to 31 below that maximum.
		exponent := max(0, (i/allreduce.Block+127)%256-int(random>>23&31))

		signAndMantissa := random &^ (0xff << 23)
		if i%2 == 1 {
			signAndMantissa &^= 1<<20 - 1
		}
		x[i] = math.Float32frombits(signAndMantissa | uint32(exponent)<<23)
	}
	return x
}
