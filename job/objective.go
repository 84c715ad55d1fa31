package job

import (
	"slices"
)

// The values of loss_type.
const (
	LogisticLoss = "logistic"
	SoftmaxLoss  = "softmax"
)

// StepMetrics returns the names of the metrics that each step reports besides its loss. Steps report their metrics
// as a list of numbers without names, so the order of these names says which number is which.
func (s Objective) StepMetrics() []string {
	names := slices.Clone(s.TaskType.Groups().Metrics)
	for _, g := range s.Graders {
		names = append(names, "rewards/"+g.Label()+"/mean")
	}
	return names
}
