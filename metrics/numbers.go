package metrics

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/stat"
)

// OfNumbers returns the regression metrics of predictions. R2 is the fraction of the variance that is explained,
// so 0 is no better than predicting the mean.
func OfNumbers(truth, predicted []float64) Values {
	n := float64(len(truth))
	mse := math.Pow(floats.Distance(truth, predicted, 2), 2) / n

	v := Values{}
	v.Set(MSE, mse)
	v.Set(MAE, floats.Distance(truth, predicted, 1)/n)
	if isConstant(truth) {
		return v
	}

	v.Set(R2, 1-mse/stat.PopVariance(truth, nil))
	if !isConstant(predicted) {
		v.Set(Pearson, stat.Correlation(truth, predicted, nil))
		v.Set(Spearman, stat.Correlation(ranksOf(truth), ranksOf(predicted), nil))
	}
	return v
}

func isConstant(x []float64) bool { return len(x) == 0 || slices.Min(x) == slices.Max(x) }
