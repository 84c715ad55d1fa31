package optim

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"
)

// plainAdamW is the simplest loop, on one core.
func plainAdamW(w, g, m, v []float32, t int, lr, b1, b2, eps, decay float32) {
	step := lr / (1 - float32(math.Pow(float64(b1), float64(t))))
	c2 := float32(math.Sqrt(1 - math.Pow(float64(b2), float64(t))))
	for i := range w {
		m[i] = b1*m[i] + (1-b1)*g[i]
		v[i] = b2*v[i] + (1-b2)*g[i]*g[i]
		w[i] -= lr * decay * w[i]
		w[i] -= step * m[i] / (float32(math.Sqrt(float64(v[i])))/c2 + eps)
	}
}

var benchSizes = []int{32_768, 3 << 20} // the demo's LoRA, and about its base model

func BenchmarkAdamW(b *testing.B) {
	for _, n := range benchSizes {
		s := normal(n)
		a := AdamW{0.9, 0.999, 1e-8, 0.01, decaying([2]int{0, n})}
		b.Run(fmt.Sprintf("plain/%d", n), func(b *testing.B) {
			b.SetBytes(int64(4 * n))
			for b.Loop() {
				plainAdamW(s.w, s.g, s.m, s.v, 100, 1e-3, 0.9, 0.999, 1e-8, 0.01)
			}
		})
		b.Run(fmt.Sprintf("all/%d", n), func(b *testing.B) {
			b.SetBytes(int64(4 * n))
			for b.Loop() {
				a.UpdateAll(s.w, s.g, s.m, s.v, 99, 1e-3, 1)
			}
		})
	}
}

// BenchmarkAdamWAgainstPlain runs UpdateAll and the plain loop in turn, and reports how
// many times faster UpdateAll is (median of the ratios).
func BenchmarkAdamWAgainstPlain(b *testing.B) {
	for _, n := range benchSizes {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			s := normal(n)
			a := AdamW{0.9, 0.999, 1e-8, 0.01, decaying([2]int{0, n})}
			repeat := max(1, (1<<20)/n)
			timed := func(f func()) float64 {
				start := time.Now()
				for range repeat {
					f()
				}
				return time.Since(start).Seconds()
			}

			var ratios []float64
			for b.Loop() {
				plain := timed(func() { plainAdamW(s.w, s.g, s.m, s.v, 100, 1e-3, 0.9, 0.999, 1e-8, 0.01) })
				ours := timed(func() { a.UpdateAll(s.w, s.g, s.m, s.v, 99, 1e-3, 1) })
				ratios = append(ratios, plain/ours)
			}
			slices.Sort(ratios)
			b.ReportMetric(ratios[len(ratios)/2], "x-plain")
		})
	}
}

func BenchmarkMean(b *testing.B) {
	for _, n := range benchSizes {
		g := normal(n).g
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			b.SetBytes(int64(4 * n))
			for b.Loop() {
				meanAndNorm(g, 1)
			}
		})
	}
}

// normal returns vectors without denormals, as in training.
func normal(n int) vectors {
	s := newVectors(n)
	for i := range n {
		s.g[i] = s.w[i] * 1e-3
		s.m[i] = 0
		s.v[i] = 0
		if math.Abs(float64(s.g[i])) < 1e-12 {
			s.g[i] = 1e-3
		}
	}
	return s
}
