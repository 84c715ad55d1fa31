package metrics

import (
	"math"

	"gonum.org/v1/gonum/stat"
	"gonum.org/v1/gonum/stat/distuv"
)

// Numbers is how near predicted numbers are to the true ones.
type Numbers struct {
	MSE      float64 `json:"mean_squared_error"`
	MAE      float64 `json:"mean_absolute_error"`
	R2       float64 `json:"r2"`       // share of the variance that is explained: 0 is no better than the mean
	Pearson  float64 `json:"pearson"`  // linear correlation
	Spearman float64 `json:"spearman"` // correlation of the ranks
}

// OfNumbers compares predictions with the true numbers.
func OfNumbers(truth, predicted []float64) (n Numbers) {
	for i, want := range truth {
		d := predicted[i] - want
		n.MSE += d * d / float64(len(truth))
		n.MAE += math.Abs(d) / float64(len(truth))
	}
	if variance := stat.PopVariance(truth, nil); variance > 0 {
		n.R2 = 1 - n.MSE/variance
	}
	n.Pearson = correlation(truth, predicted)
	n.Spearman = correlation(ranksOf(truth), ranksOf(predicted))
	return n
}

// correlation returns 0 if one side is constant.
func correlation(x, y []float64) float64 {
	if c := stat.Correlation(x, y, nil); !math.IsNaN(c) {
		return c
	}
	return 0
}

// Margin returns half the width of the 95 % confidence interval of the mean of x (Student's t). It is 0 for
// fewer than two numbers.
func Margin(x []float64) float64 {
	n := float64(len(x))
	if n < 2 {
		return 0
	}
	return distuv.StudentsT{Sigma: 1, Nu: n - 1}.Quantile(0.975) * stat.StdErr(stat.StdDev(x, nil), n)
}
