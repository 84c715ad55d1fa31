package metrics

import (
	"math"
	"testing"
)

// The expected values are those of scikit-learn's average_precision_score.
func TestAveragePrecision(t *testing.T) {
	for _, tt := range []struct {
		scores []float64
		of     []bool
		want   float64
	}{
		{[]float64{0.9, -2, 0.3}, []bool{true, false, true}, 1},
		{[]float64{4, 3, 2, 1}, []bool{false, true, false, true}, 0.5},
		{[]float64{1, 1, 1, 1}, []bool{false, true, false, false}, 0.25},
		{[]float64{3, 2, 2, 2, 1, 1, 0}, []bool{true, true, false, true, false, true, false}, 19.0 / 24},
	} {
		near(t, "the average precision", AveragePrecision(tt.scores, tt.of), tt.want)
	}

	if got := AveragePrecision([]float64{1, 2}, []bool{false, false}); !math.IsNaN(got) {
		t.Errorf("without an example of the class it is %v", got)
	}
}

func TestCalibrationError(t *testing.T) {
	var c Calibration
	for i := range 4 {
		c.Add(0.25, i == 0) // as often as it says
		c.Add(0.9, i < 2)   // 0.4 too sure
	}
	c.Add(0, true)
	c.Add(1, true)

	near(t, "the calibration error", c.ExpectedError(), (4*0.4+1)/10)
}
