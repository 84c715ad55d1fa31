package decoding

import (
	"math"
	"testing"
)

// Beam search ends without a panic if all logits are NaN.
func TestBeamsSurviveNaN(t *testing.T) {
	nan := float32(math.NaN())
	s := newBeamSearch(sampler{config: Config{MaxNewTokens: 3, StopToken: -1, Strategy: Strategy{NumBeams: 2}}})
	for range 5 {
		if s.Done() {
			break
		}
		s.Add([]float32{nan, nan, nan, nan, nan, nan})
	}
	if !s.Done() || len(s.Text()) != 3 {
		t.Errorf("done %v with %v", s.Done(), s.Text())
	}
}
