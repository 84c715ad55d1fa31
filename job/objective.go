package job

import (
	"slices"
)

// The values of loss_type.
const (
	LogisticLoss = "logistic"
	SoftmaxLoss  = "softmax"
)

// StepMetrics returns the names of the metrics that each step reports besides its loss. A step reports only the
// values, in this order.
func (s Objective) StepMetrics() []string {
	names := slices.Clone(s.TaskType.Groups().Metrics)
	for _, g := range s.Graders {
		names = append(names, "rewards/"+g.Label()+"/mean")
	}
	return names
}
