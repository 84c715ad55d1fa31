package data

import (
	"cmp"
	"math"

	"carillon/job"
)

// TargetScale returns the scale of a regression's training targets. A head without a bias cannot add their mean
// later, so for such a head they are only divided, by their root mean square.
func (c *Corpus) TargetScale(headHasBias bool) (s job.Scale) {
	if headHasBias {
		s.Mean = float32(c.meanOfTargets(func(y float64) float64 { return y }))
	}
	variance := c.meanOfTargets(func(y float64) float64 { return (y - float64(s.Mean)) * (y - float64(s.Mean)) })
	s.Std = cmp.Or(float32(math.Sqrt(variance)), 1) // all targets may be equal
	return s
}

// meanOfTargets returns the mean of f over the training targets, as the shard stores them.
func (c *Corpus) meanOfTargets(f func(y float64) float64) float64 {
	sum := 0.0
	for _, x := range c.examples {
		if !x.Validation {
			sum += float64(f(float64(float32(x.Value)))) // the outer conversion keeps Go from fusing f's product with the sum
		}
	}
	return sum / float64(max(1, c.Len()-countValidation(c.examples)))
}

// needsBias reports whether the targets lie so close together, far from 0, that a head without a bias can hardly
// tell them apart.
func (r Report) needsBias() bool {
	return r.Task.Output() == job.Number && r.Scale.Mean == 0 && !job.MethodNamed(r.Method).Fitted &&
		5*(r.MaxValue-r.MinValue) < math.Abs(r.ValueSum)/float64(r.Examples)
}
