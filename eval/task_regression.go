package eval

import (
	"carillon/job/tasks"
)

func init() {
	addScorer(tasks.Regression, numberScorer{lossOf: squaredError})
}

func squaredError(predicted, target float64) float64 {
	return (predicted - target) * (predicted - target)
}
