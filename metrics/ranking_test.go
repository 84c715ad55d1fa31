package metrics

import (
	"maps"
	"math"
	"testing"

	"gonum.org/v1/gonum/stat/combin"
)

func sameRanking(a, b Values) bool {
	return maps.EqualFunc(a, b, func(x, y float64) bool { return math.Abs(x-y) < 1e-12 })
}

func TestOfRanking(t *testing.T) {
	gains := []float64{2: 1, 10: 1} // the third and the eleventh
	want := Values{NDCG10: 0.5 / (1 + 1/math.Log2(3)), MRR10: 1.0 / 3, Accuracy1: 0, Accuracy10: 1, Recall1: 0, Recall10: 0.5}
	if got := OfRanking([]float64{11, 10, 9, 8, 7, 6, 5, 4, 3, 2, 1}, gains); !sameRanking(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	if got := OfRanking([]float64{1, 2}, []float64{0, 0.4}); got != nil {
		t.Errorf("without a relevant document: %v", got)
	}
}

func TestTiedDocumentsGetTheMeanOfTheirOrders(t *testing.T) {
	for _, ahead := range [][]float64{nil, {20, 19, 18, 17, 16, 15, 14, 13}} {
		gains := append([]float64{1, 0, 0.7, 0.2}, make([]float64, len(ahead))...)
		want := Values{}
		for _, p := range combin.Permutations(4, 4) {
			for key, x := range OfRanking(append([]float64{float64(p[0]), float64(p[1]), float64(p[2]), float64(p[3])}, ahead...), gains) {
				want[key] += x / 24
			}
		}

		if got := OfRanking(append(make([]float64, 4), ahead...), gains); !sameRanking(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}
