package allreduce_test

import (
	"errors"
	"testing"

	"carillon/allreduce"
	"carillon/allreduce/ringtest"
)

// The bound holds, and is near what is sent if every lane has the largest values.
func TestMaxBytesSent(t *testing.T) {
	const lanes = 16
	for _, n := range []int{1000, 40_000} { // Auto chooses FanOut, and TwoShot
		g := make([][]float32, lanes)
		for l := range g {
			g[l] = make([]float32, n)
			for i := range n {
				g[l][i] = 1.999
			}
		}

		for _, codec := range []allreduce.Codec{allreduce.Q8, allreduce.Q12, allreduce.Q16} {
			q := quantizer(t, codec, lanes)
			for _, alg := range []allreduce.Algorithm{allreduce.Auto, allreduce.Ring, allreduce.TwoShot, allreduce.FanOut} {
				for _, ranks := range []int{1, 2, 3, 9} {
					sent := meanBytesSent(t, alg, q, ranks, g)
					bound := allreduce.MaxBytesSent(alg, q, ranks, n)
					if sent > bound || sent < 0.65*bound {
						t.Errorf("%d values, %s, %v, %d ranks: sent %.0f bytes, the bound is %.0f", n, codec, alg, ranks, sent, bound)
					}
				}
			}
		}
	}
}

func meanBytesSent(t *testing.T, alg allreduce.Algorithm, q allreduce.Quantizer, ranks int, g [][]float32) float64 {
	t.Helper()
	group := ringtest.New(ranks)
	errs := ringtest.Each(group.Meshes(), func(m allreduce.Mesh) error {
		_, _, err := ringtest.Step(t.Context(), m, alg, q, g, 3)
		return err
	})
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}

	sent := 0
	for r := range ranks {
		sent += group.Sent(r)
	}
	return float64(sent) / float64(ranks)
}
