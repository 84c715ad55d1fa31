//go:build cgo && linux && (amd64 || arm64)

package backend_test

import (
	"math"
	"slices"
	"testing"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/backend/kernels"
	"carillon/nn"
)

// attentionCase has the operands of attention and its gradient.
type attentionCase struct {
	kernels.AttentionSizes
	q, k, v, dy, visibility tensor
}

// newAttentionCase returns rows whose key s is seen by the queries that the function gives, at the position s.
func newAttentionCase(s kernels.AttentionSizes, seenBy func(key int) (first, end int)) attentionCase {
	c := attentionCase{
		AttentionSizes: s,
		q:              randomTensor(1, s.Rows, s.Heads, s.Queries, s.Width),
		k:              randomTensor(2, s.Rows, s.KeyHeads, s.Keys, s.Width),
		v:              randomTensor(3, s.Rows, s.KeyHeads, s.Keys, s.Width),
		dy:             randomTensor(4, s.Rows, s.Heads, s.Queries, s.Width),
		visibility:     tensor{shape: shapes.Make(dtypes.Float32, s.Rows, 3, s.Keys), values: make([]float32, s.Rows*3*s.Keys)},
	}
	for i := range c.q.values {
		c.q.values[i] *= 8
	}

	for row := range s.Rows {
		for key := range s.Keys {
			first, end := seenBy(key)
			for i, x := range []int{first, end - row, key} {
				c.visibility.values[(row*3+i)*s.Keys+key] = float32(x)
			}
		}
	}
	return c
}

// run returns y, dq, dk and dv.
func (c attentionCase) run(t *testing.T, be *backend.Backend) [][]float32 {
	return compile(t, be, func(x []*Node) []*Node {
		cpu := x[0].Graph().Backend().(nn.AttentionKernels)
		visibility := ConvertDType(x[4], dtypes.Int32)

		y, statistics, err := cpu.Attend(x[0], x[1], x[2], visibility, c.Window)
		if err != nil {
			panic(err)
		}
		dq, dk, dv, err := cpu.AttendBackward(x[0], x[1], x[2], visibility, y, statistics, x[3], c.Window)
		if err != nil {
			panic(err)
		}
		return []*Node{y, dq, dk, dv}
	}, c.q, c.k, c.v, c.dy, c.visibility)()
}

// exact returns y, dq, dk and dv in float64.
func (c attentionCase) exact() [][]float64 {
	y, dq := make([]float64, len(c.q.values)), make([]float64, len(c.q.values))
	dk, dv := make([]float64, c.Rows*c.Heads*c.Keys*c.Width), make([]float64, c.Rows*c.Heads*c.Keys*c.Width)

	for head := range c.Rows * c.Heads {
		visibility := c.visibility.values[head/c.Heads*3*c.Keys:]
		k, v := c.k.values[head/(c.Heads/c.KeyHeads)*c.Keys*c.Width:], c.v.values[head/(c.Heads/c.KeyHeads)*c.Keys*c.Width:]

		for query := range c.Queries {
			at := (head*c.Queries + query) * c.Width
			weights, gradients := map[int]float64{}, map[int]float64{}
			var sum, mean float64

			for key := range c.Keys {
				distance := c.Keys - c.Queries + query - key
				isFar := c.Window > 0 && max(distance, -distance) >= c.Window
				if isFar || query < int(visibility[key]) || query >= int(visibility[c.Keys+key]) {
					continue
				}

				score := 0.0
				for d := range c.Width {
					score += float64(c.q.values[at+d]) * float64(k[key*c.Width+d])
					gradients[key] += float64(c.dy.values[at+d]) * float64(v[key*c.Width+d])
				}
				weights[key] = math.Exp(score)
				sum += weights[key]
				mean += weights[key] * gradients[key]
			}

			for key, weight := range weights {
				weight /= sum
				dScore := weight * (gradients[key] - mean/sum)
				for d := range c.Width {
					y[at+d] += weight * float64(v[key*c.Width+d])
					dq[at+d] += dScore * float64(k[key*c.Width+d])
					dk[(head*c.Keys+key)*c.Width+d] += dScore * float64(c.q.values[at+d])
					dv[(head*c.Keys+key)*c.Width+d] += weight * float64(c.dy.values[at+d])
				}
			}
		}
	}
	return [][]float64{y, dq, dk, dv}
}

func TestAttentionIsAccurateAndTheSameOnAllProcessors_XLA(t *testing.T) {
	sizes := func(queries, keys, width, window int) kernels.AttentionSizes {
		return kernels.AttentionSizes{Rows: 2, Heads: 4, KeyHeads: 2, Queries: queries, Keys: keys, Width: width, Window: window}
	}

	cases := []attentionCase{
		newAttentionCase(sizes(1, 1, 1, 0), func(int) (int, int) { return 0, 1 }), // In the second row, no key is seen.
		newAttentionCase(sizes(131, 131, 64, 0), func(key int) (int, int) { return key, 131 }),
		newAttentionCase(sizes(70, 75, 81, 0), func(key int) (int, int) { return max(0, key-5), 70 }),
		newAttentionCase(sizes(200, 200, 7, 0), func(key int) (int, int) { return key / 23 * 23, key/23*23 + 23 }),
		newAttentionCase(sizes(260, 263, 20, 30), func(int) (int, int) { return 0, 260 }),
		newAttentionCase(sizes(193, 193, 16, 0), func(key int) (int, int) { return key, key + 1 + key%3*90 }),
	}

	firsts := make([][][]float32, len(cases))
	backendtest.EachCPU(t, "", func(t *testing.T, be *backend.Backend) {
		for i, c := range cases {
			results := c.run(t, be)
			if firsts[i] != nil {
				if !slices.EqualFunc(results, firsts[i], slices.Equal) {
					t.Errorf("%+v: the bits differ from those of the first kernels", c.AttentionSizes)
				}
				continue
			}
			firsts[i] = results

			for j, want := range c.exact() {
				tolerance := 3e-6 * max(1, slices.Max(want))
				isNear := func(got float32, want float64) bool { return math.Abs(float64(got)-want) < tolerance }
				if !slices.EqualFunc(results[j], want, isNear) {
					t.Errorf("%+v: %s is inaccurate", c.AttentionSizes, []string{"y", "dq", "dk", "dv"}[j])
				}
			}
		}
	})
}

func TestATextsAttentionDoesNotDependOnItsPlace_XLA(t *testing.T) {
	const length, width, before = 90, 24, 37
	sizes := kernels.AttentionSizes{Rows: 1, Heads: 1, KeyHeads: 1, Queries: length, Keys: length, Width: width}
	alone := newAttentionCase(sizes, func(int) (int, int) { return 0, length })

	sizes.Queries, sizes.Keys = before+length, before+length
	second := newAttentionCase(sizes, func(key int) (int, int) {
		if key < before {
			return 0, before
		}
		return before, before + length
	})
	for to, from := range map[*tensor]tensor{&second.q: alone.q, &second.k: alone.k, &second.v: alone.v, &second.dy: alone.dy} {
		copy(to.values[before*width:], from.values)
	}

	backendtest.EachCPU(t, "", func(t *testing.T, be *backend.Backend) {
		isEnd := func(row, text []float32) bool { return slices.Equal(row[before*width:], text) }
		if !slices.EqualFunc(second.run(t, be), alone.run(t, be), isEnd) {
			t.Error("the text has other bits after another one")
		}
	})
}

func TestAttentionPassesOnWhatIsNotFinite_XLA(t *testing.T) {
	const length, width, faulty = 80, 8, 70
	sizes := kernels.AttentionSizes{Rows: 1, Heads: 1, KeyHeads: 1, Queries: length, Keys: length, Width: width}

	backendtest.EachCPU(t, "", func(t *testing.T, be *backend.Backend) {
		for _, x := range []float64{math.NaN(), math.Inf(1)} {
			c := newAttentionCase(sizes, func(key int) (int, int) { return key, length })
			c.q.values[faulty*width] = float32(x)

			for i, result := range c.run(t, be) {
				if got := result[faulty*width]; got-got == 0 {
					t.Errorf("after a query with %v, result %d is %v", x, i, got)
				}
			}
		}
	})
}
