package job

import (
	"slices"
)

// The values of loss_type.
const (
	LogisticLoss = "logistic"
	SoftmaxLoss  = "softmax"
)

// PassShapes returns the shapes of the batches that a job computes gradients for: the number of rows, and the ascending lengths.
func (s Spec) PassShapes() (rows int, lengths []int) {
	p := s.Passes(s.Objective, s.SequenceLen)
	return p.Rows, p.Lengths
}

// StepMetrics names the means that each step reports besides its loss, in the order of their counters.
func (s Objective) StepMetrics() []string {
	names := slices.Clone(s.TaskType.Groups().Metrics)
	for _, g := range s.Graders {
		names = append(names, "rewards/"+g.Label()+"/mean")
	}
	return names
}
