package devicestate

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/gomlx/compute"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/engine"
	"carillon/model/devicechecksum"
	"carillon/train/optim"
)

// Update implements train.DeviceState. While the owners update a bucket, the new weights of the one before it are copied.
func (s *State) Update(step optim.Step) error {
	var badCopy error
	gathered := make(chan error, 1)
	gathered <- nil

	awaitGather := func() error {
		err := <-gathered
		if errors.Is(err, engine.ErrBadCopy) {
			badCopy = err
			return nil
		}
		return err
	}

	for bucket := range s.slices {
		g := newGather(s, bucket)
		scalars := scalarsOf(step, s.layout.Buckets[bucket], s.layout.Buckets[bucket+1])

		err := s.each(func(i int, _ Device) error {
			if err := s.update(bucket, i, scalars); err != nil {
				return err
			}
			return g.cut(i)
		})
		if err := engine.Worst(err, awaitGather()); err != nil {
			g.free(err)
			return s.lose(err)
		}

		go func() { gathered <- g.run() }()
	}

	return cmp.Or(s.lose(awaitGather()), badCopy)
}

// lose records that an error has left the state half updated. It returns nil if err is nil.
func (s *State) lose(err error) error {
	if err != nil {
		s.lost = fmt.Errorf("update the weights on the devices: %w", err)
	}
	return s.lost
}

// update runs AdamW on a slice.
func (s *State) update(bucket, owner int, scalars []float64) error {
	d := s.devices[owner]
	p := &s.slices[bucket][owner]
	q := s.layout.Quantizer

	onDevice, err := upload(d, scalars, len(scalars))
	if err != nil {
		return err
	}
	defer free(onDevice)

	inputs := []compute.Buffer{p.vectors[0], p.vectors[1], p.vectors[2], p.sum, p.exps, onDevice, p.rangeStarts, p.inVector}
	outputs, checksums, err := runChecked(d, fmt.Sprint("update ", q), inputs, func(in []*Node) []*Node { return updateGraph(q, in) })
	if err != nil {
		return err
	}

	free(p.vectors[0], p.vectors[1], p.vectors[2], p.sum, p.exps)
	p.vectors = [3]compute.Buffer(outputs)
	p.sum, p.exps = nil, nil
	d.Memory.Park(outputs)

	if checkpoint.Checksums(checksums[:3]) != p.checksums {
		return errChanged
	}
	p.checksums = checkpoint.Checksums(checksums[3:])
	return nil
}

// These are the indices of the update's scalars. The factor of the weight decay and the step size of each range follow them.
const (
	scalarOne = iota
	scalarTokens
	scalarClip
	scalarBeta1
	scalarOneMinusBeta1
	scalarBeta2
	scalarOneMinusBeta2
	scalarRoot
	scalarEpsilon
	scalarsOfRanges
)

// scalarsOf returns the scalars with which a step updates the elements [from, to).
func scalarsOf(step optim.Step, from, to int) []float64 {
	f := step.Factors(from, to)
	all := []float64{
		scalarOne:           1,
		scalarTokens:        step.Tokens,
		scalarClip:          float64(f.Clip),
		scalarBeta1:         float64(f.Beta1),
		scalarOneMinusBeta1: float64(f.OneMinusBeta1),
		scalarBeta2:         float64(f.Beta2),
		scalarOneMinusBeta2: float64(f.OneMinusBeta2),
		scalarRoot:          float64(f.Root),
		scalarEpsilon:       float64(f.Epsilon),
	}

	for i := range f.Keep {
		all = append(all, float64(f.Keep[i]), float64(f.StepSize[i]))
	}
	return all
}

// updateGraph computes the formulas of optim.Factors. It returns the three new vectors, and the checksums of the old and the new.
func updateGraph(q allreduce.Quantizer, in []*Node) []*Node {
	w, m, v := in[0], in[1], in[2]
	sum, exps, scalars, rangeStarts, position := in[3], in[4], in[5], in[6], in[7]

	exact := exactMath{one: element(scalars, scalarOne)}
	factor := func(i int) *Node { return toFloat(element(scalars, i)) }

	keep := broadcast(factor(scalarsOfRanges), w)
	stepSize := broadcast(factor(scalarsOfRanges+1), w)
	for i := 1; i < rangeStarts.Shape().Size(); i++ {
		applies := GreaterOrEqual(indices(w), element(rangeStarts, i))
		keep = Where(applies, broadcast(factor(scalarsOfRanges+2*i), w), keep)
		stepSize = Where(applies, broadcast(factor(scalarsOfRanges+2*i+1), w), stepSize)
	}

	x := Mul(exact.div(dequantize(q, sum, exps), element(scalars, scalarTokens)), factor(scalarClip))
	newM := flush(Add(Mul(m, factor(scalarBeta1)), Mul(x, factor(scalarOneMinusBeta1))))
	newV := flush(Add(Mul(v, factor(scalarBeta2)), Mul(Mul(x, x), factor(scalarOneMinusBeta2))))

	denominator := Add(exact.div(exact.sqrt(newV), factor(scalarRoot)), factor(scalarEpsilon))
	newW := flush(Sub(Mul(w, keep), Mul(exact.div(newM, denominator), stepSize)))

	return []*Node{newW, newM, newV, devicechecksum.Of(position, w, m, v, newW, newM, newV)}
}
