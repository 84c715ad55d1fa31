package metrics

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/stat"
	"gonum.org/v1/gonum/stat/distuv"
)

// OfNumbers compares predictions with the true numbers. R2 is the fraction of the variance that is explained: 0 is no
// better than the mean.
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

// Margin returns half the width of the 95 % confidence interval of the mean of x (Student's t). It is 0 for
// fewer than two numbers.
func Margin(x []float64) float64 {
	n := float64(len(x))
	if n < 2 {
		return 0
	}
	return distuv.StudentsT{Sigma: 1, Nu: n - 1}.Quantile(0.975) * stat.StdErr(stat.StdDev(x, nil), n)
}
