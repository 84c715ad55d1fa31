package metrics

import "testing"

// The references are from scipy.stats.binomtest.
func TestSignTestMargin(t *testing.T) {
	for n, want := range map[int]int{0: 0, 5: 5, 6: 5, 8: 7, 9: 6, 10: 7, 17: 8, 100: 21, 2001: 88} {
		if got := SignTestMargin(n); got != want {
			t.Errorf("%d pairs: the margin is %d, want %d", n, got, want)
		}
	}
}
