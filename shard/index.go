package shard

import (
	"slices"

	"carillon/job/tasks"
)

// Padding counts the tokens of training batches, in the encoder and the decoder together.
type Padding struct {
	Text     int // tokens of examples
	Computed int // tokens of the batches, including padding and empty rows
}

// maxCountedRows bounds the running time of CountPadding. The first steps are a fair sample of a longer job.
const maxCountedRows = 1 << 18

// Check returns an error if the sampler does not fit the examples, as Set.Check does.
func (x Index) Check(p Sampler) error { return x.set.Check(p) }

// LaneLengths returns the padded length of each lane's rows in a step, or 0 for a lane without examples. The examples
// must not be groups of rows.
func (x Index) LaneLengths(p Sampler, step uint64) []int {
	lengths := make([]int, p.Lanes)

	var picks []pick
	for lane := range lengths {
		picks = x.set.lanePicks(picks, p, step, lane)
		if len(picks) > 0 {
			_, lengths[lane] = p.laneShape(picks)
		}
	}
	return lengths
}

// Draws returns the examples of a step, as Set.Draws does.
func (x Index) Draws(p Sampler, step uint64) []Draw { return x.set.Draws(p, step) }

// Outline returns the index among the outlines of the example with the given index in the shard, or -1 if there is none.
func (x Index) Outline(example int) int { return slices.Index(x.places, example) }

// StepsWith returns the steps from first to last, counted from 1, that draw one of the examples.
func (x Index) StepsWith(p Sampler, examples []int, first, last uint64) (steps []uint64) {
	for step := first; step <= last; step++ {
		from, n := x.set.positionsOf(p, step-1)
		for position := from; position < from+n; position++ {
			if slices.Contains(examples, x.set.example(p, position)) {
				steps = append(steps, step)
				break
			}
		}
	}
	return steps
}

// CountPadding predicts how much of a job's batches will be padding. It simulates the given number of steps, but stops
// after about 262,144 rows. It returns zero counts if the examples are groups of rows (see Group), which are padded
// only later.
func (x Index) CountPadding(p Sampler, steps uint64) Padding {
	s := x.set
	if s.Info().Task.HasGroups() {
		return Padding{}
	}

	var count Padding
	var picks []pick
	for step := range p.CountedSteps(steps) {
		for lane := range p.Lanes {
			picks = s.lanePicks(picks, p, step, lane)
			count.add(s, p, picks)
		}
	}
	return count
}

// CountedSteps returns how many of some steps CountPadding simulates.
func (p Sampler) CountedSteps(steps uint64) uint64 {
	return min(steps, uint64(max(1, maxCountedRows/(p.Lanes*p.MicroBatch))))
}

// add counts a lane's batch. A lane without examples computes nothing.
func (c *Padding) add(s *Set, p Sampler, picks []pick) {
	if len(picks) == 0 {
		return
	}

	rows, length := p.laneShape(picks)
	c.Computed += rows * length
	for _, x := range picks {
		c.Text += x.tokens
	}

	if s.header.info.Task.Output() == tasks.TargetTokens {
		c.Computed += p.MicroBatch * p.TargetLen
		for _, x := range picks {
			c.Text += s.entry(x.example).labels
		}
	}
}
