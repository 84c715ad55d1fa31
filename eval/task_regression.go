package eval

import (
	"carillon/job"
)

var _ = addScorer(job.Regression, numberScorer{lossOf: squaredError})

func squaredError(predicted, target float64) float64 {
	return (predicted - target) * (predicted - target)
}
