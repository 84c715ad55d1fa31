package train

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"testing"

	"carillon/allreduce"
	"carillon/checkpoint"
)

// The checksums are those of the state before and after, and each element is updated once, on any number of
// cores.
func TestUpdateAndCheck(t *testing.T) {
	for _, size := range []int{0, 5, 2*updateBlock + 5} {
		for _, cores := range []int{1, 4} {
			t.Run(fmt.Sprintf("%d parameters on %d cores", size, cores), func(t *testing.T) {
				defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cores))

				s := State{W: make([]float32, size), M: make([]float32, size), V: make([]float32, size)}
				for i := range size {
					s.V[i] = 1
				}
				old := s.checksums()

				var before, after checkpoint.Checksums
				change := updateAndCheck(&s, &before, &after)
				for _, r := range [][2]int{{0, size / 3}, {size / 3, size/3 + size/100}, {size/3 + size/100, size}} {
					change(r[0], r[1], func(from, to int) {
						for i := from; i < to; i++ {
							s.W[i] += float32(i)
							s.M[i]++
							s.V[i]++
						}
					})
				}

				for i := range size {
					if s.W[i] != float32(i) || s.M[i] != 1 || s.V[i] != 2 {
						t.Fatalf("element %d is %v, %v, %v; want one update", i, s.W[i], s.M[i], s.V[i])
					}
				}
				if want := s.checksums(); before != old || after != want {
					t.Errorf("checksums %x and %x, want %x and %x", before, after, old, want)
				}
			})
		}
	}
}

// The buffer must never grow, because that would copy a sum of gigabytes.
func TestTheReservedMemoryHoldsTheWidestSum(t *testing.T) {
	const size, buckets = 1 << 16, 16
	for _, codec := range []allreduce.Codec{allreduce.Q8, allreduce.Q12, allreduce.Q16, allreduce.Q32} {
		for _, lanes := range []int{1, 2, 64} {
			q, _ := allreduce.NewQuantizer(codec, lanes)
			u := &updater{quantizer: q}
			for bucket := range buckets + 1 {
				u.buckets = append(u.buckets, bucket*size)
			}

			g := u.newSum(1, u.reserve(nil))
			reserved := cap(g.canonical)
			for bucket := range buckets {
				sum := make([]int32, size)
				exps := make([]byte, allreduce.Blocks(size))
				widestSum(q, lanes, sum, exps)
				if err := u.addBucket(g, bucket, sum, exps); err != nil {
					t.Fatal(err)
				}
			}

			if cap(g.canonical) != reserved || reserved > len(g.canonical)*5/4 {
				t.Errorf("%s, %d lanes: %d bytes were reserved for a sum of %d", codec, lanes, reserved, len(g.canonical))
			}
		}
	}
}

// widestSum adds up lanes whose values all quantize to the largest integer.
func widestSum(q allreduce.Quantizer, lanes int, sum []int32, exps []byte) {
	lane := allreduce.Lane{Gradient: slices.Repeat([]float32{math.Nextafter32(1, 0)}, len(sum))}
	clear(exps)
	allreduce.MaxExponents(exps, lane.Gradient)
	q.SumLanes(sum, exps, slices.Repeat([]allreduce.Lane{lane}, lanes)...)
	q.Requantize(sum, exps, lane.Noise, 0)
}
