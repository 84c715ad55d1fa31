package shard

import (
	"carillon/job/tasks"
)

// Padding counts the tokens of training batches, in the encoder and the decoder together.
type Padding struct {
	Text     int // tokens of examples
	Computed int // tokens of the batches, including padding and empty rows
}

// maxCountedRows bounds the running time of CountPadding. The first steps are a fair sample of a longer job.
const maxCountedRows = 1 << 18

// CountPadding predicts how much of a job's batches will be padding, without writing a shard. It simulates the
// given number of steps, but stops after about 262,144 rows. It fails for the same reasons as Build and Check.
// It returns zero counts if the examples are groups of rows (see Group), which are padded only later.
func CountPadding(info Info, examples []Example, p Sampler, steps uint64, pools ...Pool) (Padding, error) {
	s, err := indexOf(info, examples, pools)
	if err != nil {
		return Padding{}, err
	}
	if err := s.Check(p); err != nil {
		return Padding{}, err
	}
	if info.Task.HasGroups() {
		return Padding{}, nil
	}

	maxSteps := uint64(max(1, maxCountedRows/(p.Lanes*p.MicroBatch)))

	var count Padding
	var picks []pick
	for step := range min(steps, maxSteps) {
		for lane := range p.Lanes {
			picks = s.lanePicks(picks, p, step, lane)
			count.add(s, p, picks)
		}
	}
	return count, nil
}

// add counts a lane's batch. A lane without examples computes nothing.
func (c *Padding) add(s *Set, p Sampler, picks []pick) {
	if len(picks) == 0 {
		return
	}

	c.Computed += p.MicroBatch * p.length(picks)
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

// indexOf builds an in-memory Set that contains the lengths and classes of the examples, but not their tokens.
// That is enough to draw the examples of a step, but not to fill a batch.
func indexOf(info Info, examples []Example, pools []Pool) (*Set, error) {
	h, order, err := prepare(info, examples, pools)
	if err != nil {
		return nil, err
	}

	s := &Set{header: h, data: appendIndex(h.encode(), order), mix: newMix(pools)}
	if info.Task.Output() != tasks.OneClass || len(pools) > 0 {
		return s, nil
	}

	for i, x := range order[:s.Len()] {
		if err := s.addClass(i, x.Labels[0]); err != nil {
			return nil, err
		}
	}
	return s, nil
}
