package eval

import (
	"carillon/job/tasks"
)

var _ = addScorer(tasks.Regression, numberScorer{lossOf: squaredError})

func squaredError(predicted, target float64) float64 {
	return (predicted - target) * (predicted - target)
}
