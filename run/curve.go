package run

import (
	"math"
	"slices"

	"carillon/train"
)

// Curve holds the metrics of a run's steps, in order.
type Curve []train.Metrics

// Trained returns the curve without its skipped steps, which have no loss.
func (c Curve) Trained() Curve {
	return slices.DeleteFunc(slices.Clone(c), func(m train.Metrics) bool { return m.Skipped })
}

// meanLoss returns the mean loss over a range of steps, whose ends are given as fractions of the curve's length.
// The range includes at least one step.
func (c Curve) meanLoss(from, to float64) float64 {
	if c = c.Trained(); len(c) == 0 {
		return 0
	}

	first := min(int(from*float64(len(c))), len(c)-1)
	end := max(first+1, int(to*float64(len(c))))
	part := c[first:end]

	sum := 0.0
	for _, m := range part {
		sum += m.Loss
	}
	return sum / float64(len(part))
}

// Ends returns the mean losses of the first and of the last tenth of the steps. Both are 0 for an empty curve.
func (c Curve) Ends() (first, last float64) {
	if len(c) == 0 {
		return 0, 0
	}
	return c.meanLoss(0, 0.1), c.meanLoss(0.9, 1)
}

// HasRisen reports whether the training loss is more than 30 % higher at the end than at the start.
func (c Curve) HasRisen() bool {
	first, last := c.Ends()
	return last-first > (muchHigher-1)*math.Abs(first) // The loss can be negative if it is a negated reward.
}

// Evaluations returns the evaluations of the curve by their steps, with that of step 0.
func (c Curve) Evaluations() map[uint64]train.Evaluation {
	all := map[uint64]train.Evaluation{}
	for _, m := range c {
		if m.Initial != nil {
			all[0] = *m.Initial
		}
		if m.IsEvaluated() {
			all[m.Step] = m.Evaluation
		}
	}
	return all
}

// Collapse describes a run whose model has lost much of what it had learned.
type Collapse struct {
	// Step is the step with the lowest validation loss. It is 0 if the collapse shows only in the training loss.
	Step uint64
	// Best and Last are the lowest and the final validation loss. If Step is 0, they are training losses.
	Best, Last float64
}

// Collapse reports whether the training loss has fallen and then risen again.
//
// Such a rise could be the noise of a few batches, so it needs confirmation: either the validation loss has also
// fallen and risen, or a long run ends near its first loss. A rising validation loss alone is no evidence, because it
// also rises when a classifier grows confident.
func (c Curve) Collapse() (Collapse, bool) {
	const (
		startSteps   = 5    // the number of steps over which the first loss is averaged
		clearRise    = 0.25 // the smallest significant rise, as a fraction of the first loss
		learnedBelow = 0.8  // the fraction of the first loss below which a model has learned something
	)

	if len(c) == 0 {
		return Collapse{}, false
	}

	// Look for a dip in the training loss: some tenth of the steps must be clearly lower than both the start and the end.
	first := c.meanLoss(0, min(0.1, startSteps/float64(len(c))))
	_, last := c.Ends()

	lowest := last
	for tenth := range 9 {
		lowest = min(lowest, c.meanLoss(float64(tenth)/10, float64(tenth+1)/10))
	}
	if lowest > learnedBelow*first || last-lowest < clearRise*first {
		return Collapse{}, false
	}

	// The collapse is confirmed if the validation loss has the same dip.
	validation := c.validationDip()
	if validation.Best < learnedBelow*first && validation.Last-validation.Best > clearRise*first {
		return validation, true
	}

	// Otherwise, trust the training loss only if the run is long and has lost nearly all of its progress, and no good
	// final validation loss contradicts that.
	isBeyondNoise := len(c) >= 10*startSteps && last > learnedBelow*first
	endsWell := validation.Step > 0 && validation.Last < learnedBelow*first
	return Collapse{Best: lowest, Last: last}, isBeyondNoise && !endsWell
}

// validationDip returns the lowest validation loss with its step, and the last one. It is zero if c has no evaluation.
func (c Curve) validationDip() (dip Collapse) {
	for _, m := range c {
		if m.EvalLoss == nil {
			continue
		}

		loss := *m.EvalLoss
		dip.Last = loss
		if dip.Step == 0 || loss < dip.Best {
			dip.Step = m.Step
			dip.Best = loss
		}
	}
	return dip
}

// Overfits reports whether the validation loss has clearly risen from its minimum, while the training loss has fallen.
func (c Curve) Overfits() bool {
	if len(c) == 0 {
		return false
	}

	first, last := c.Ends()
	dip := c.validationDip()
	return last < first && dip.Best > 0 && dip.Last > clearlyWorse*dip.Best
}

// IsStillFalling reports whether the run has ended too early: its loss fell by a tenth in the last fifth of the
// steps, or it had fewer than 50 steps. It returns false if the validation loss has risen from its minimum.
func (c Curve) IsStillFalling() bool {
	if len(c) == 0 {
		return false
	}

	var validation []float64
	for _, m := range c {
		if m.EvalLoss != nil {
			validation = append(validation, *m.EvalLoss)
		}
	}
	if n := len(validation); n > 0 && validation[n-1] > slices.Min(validation) {
		return false
	}

	return len(c) < 50 || c.meanLoss(0.8, 1) < 0.9*c.meanLoss(0.6, 0.8)
}
