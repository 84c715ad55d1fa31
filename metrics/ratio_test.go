package metrics

import (
	"math"
	"testing"
)

func TestRatioCountsClusters(t *testing.T) {
	independent := Ratio{{1, 1, ""}, {2, 1, ""}, {6, 1, ""}}
	clustered := Ratio{{1, 1, "a"}, {1, 1, "a"}, {2, 1, "b"}, {2, 1, "b"}, {6, 1, "c"}, {6, 1, "c"}}

	margin := Margin([]float64{1, 2, 6})
	for _, r := range []Ratio{independent, clustered} {
		if e := r.Estimate(); e.Value != 3 || math.Abs(e.High-3-margin) > 1e-12 {
			t.Errorf("%v: %+v; expected 3 with the margin %v", r, e, margin)
		}
	}
}
