package allreduce_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"carillon/allreduce"
	"carillon/allreduce/ringtest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/rng"
)

var (
	codecs     = []allreduce.Codec{allreduce.Q8, allreduce.Q10, allreduce.Q12, allreduce.Q16, allreduce.Q32}
	algorithms = []allreduce.Algorithm{allreduce.Auto, allreduce.Ring, allreduce.TwoShot, allreduce.FanOut}
)

func TestMeshInMemory(t *testing.T) {
	ringtest.Run(t, func(_ *testing.T, ranks int) []allreduce.Mesh { return ringtest.New(ranks).Meshes() })
}

// If this test fails, correct the code, not the hashes (see
// TestQuantizingGivesTheGoldenIntegers).
func TestSumHasTheGoldenBits(t *testing.T) {
	g := ringtest.Gradients(8, 5000)
	for _, codec := range codecs {
		canonical, _, err := ringtest.Step(t.Context(), ringtest.New(1).Mesh(0), allreduce.TwoShot, quantizer(t, codec, 8), g, 3)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%x", sha256.Sum256(canonical)); got != goldenSums[string(codec)] {
			t.Errorf("%s: canonical sum is %s, want %s", codec, got, goldenSums[string(codec)])
		}
	}
}

func TestSumIsTheSameOnEveryNode(t *testing.T) {
	const lanes = 9
	for _, n := range []int{1, 255, 256, 257, 3000} { // fewer blocks than ranks, and more
		g := ringtest.Gradients(lanes, n)
		for _, codec := range codecs {
			q := quantizer(t, codec, lanes)
			want, _, err := ringtest.Step(t.Context(), ringtest.New(1).Mesh(0), allreduce.Auto, q, g, 3)
			if err != nil {
				t.Fatal(err)
			}

			for ranks := 1; ranks <= lanes; ranks++ {
				for _, alg := range algorithms {
					errs := ringtest.Each(ringtest.New(ranks).Meshes(), func(m allreduce.Mesh) error {
						got, directive, err := ringtest.Step(t.Context(), m, alg, q, g, 3)
						if err == nil && (!bytes.Equal(got, want) || string(directive) != ringtest.Directive) {
							err = errors.New("other bits than on one node, or another directive")
						}
						return err
					})

					for r, err := range errs {
						if err != nil {
							t.Errorf("%d values, %s, %v, rank %d of %d: %v", n, codec, alg, r, ranks, err)
						}
					}
				}
			}
		}
	}
}

// naive adds up the lanes one after another, in int64.
func naive(q allreduce.Quantizer, lanes [][]float32, exps []byte) []int64 {
	total := make([]int64, len(lanes[0]))
	for l, g := range lanes {
		one := make([]int32, len(g))
		q.SumLanes(one, exps, allreduce.Lane{Gradient: g, Noise: laneKey(l)})
		for i, s := range one {
			total[i] += int64(s)
		}
	}
	return total
}

func laneKey(lane int) rng.Key { return rng.NewKey(1, rng.ForRounding, 0, uint64(lane)) }

// Each node may have any lanes, or none.
func TestAnyDistributionOfLanesGivesTheSameSum(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		codec := rapid.SampledFrom(codecs).Draw(t, "codec")
		alg := rapid.SampledFrom(algorithms).Draw(t, "algorithm")
		lanes := rapid.IntRange(1, 9).Draw(t, "lanes")
		ranks := rapid.IntRange(1, 10).Draw(t, "ranks")
		n := rapid.IntRange(1, 1200).Draw(t, "values")
		top := rapid.SliceOfN(rapid.Byte().Filter(func(b byte) bool { return b < 248 }), 5, 5).Draw(t, "tops")
		seed := rapid.Uint64().Draw(t, "seed")
		owner := rapid.SliceOfN(rapid.IntRange(0, ranks-1), lanes, lanes).Draw(t, "owner of each lane")

		g := make([][]float32, lanes)
		for l := range g {
			g[l] = withExponents(n, top, rng.NewKey(seed, rng.ForFingerprint, uint64(l)))
		}
		q, err := allreduce.NewQuantizer(codec, lanes)
		if err != nil {
			t.Fatal(err)
		}

		exps := make([]byte, allreduce.Blocks(n))
		for _, lane := range g {
			allreduce.MaxExponents(exps, lane)
		}

		want := make([]int32, n)
		for i, s := range naive(q, g, exps) {
			if want[i] = int32(s); int64(want[i]) != s {
				t.Fatalf("the sum %d does not fit", s)
			}
		}
		wantExps := slices.Clone(exps)
		q.Requantize(want, wantExps, requantizing, 0)

		errs := ringtest.Each(ringtest.New(ranks).Meshes(), func(m allreduce.Mesh) error {
			sum := make([]int32, n)
			exps := make([]byte, allreduce.Blocks(n))
			for l, lane := range g {
				if owner[l] == m.Rank() {
					allreduce.MaxExponents(exps, lane)
				}
			}
			if _, _, err := allreduce.Agree(context.Background(), m, exps, allreduce.Counters{}, nil); err != nil {
				return err
			}

			var mine []allreduce.Lane
			for l, lane := range g {
				if owner[l] == m.Rank() {
					mine = append(mine, allreduce.Lane{Gradient: lane, Noise: laneKey(l)})
				}
			}
			q.SumLanes(sum, exps, mine...)
			if err := allreduce.Sum(context.Background(), m, alg, q, sum, exps, requantizing); err != nil {
				return err
			}

			if !slices.Equal(sum, want) || !slices.Equal(exps, wantExps) {
				return errors.New("not the sum of naive")
			}
			return nil
		})

		for r, err := range errs {
			if err != nil {
				t.Fatalf("rank %d: %v", r, err)
			}
		}
	})
}

// withExponents returns n random values. The exponents of block b are at most tops[b mod len(tops)], so 0 gives
// a block of denormals.
func withExponents(n int, tops []byte, key rng.Key) []float32 {
	g := make([]float32, n)
	for i := range g {
		w := key.Uint32(uint64(i))
		e := uint32(tops[i/allreduce.Block%len(tops)])
		e -= min(e, w>>24&7)
		g[i] = math.Float32frombits(w&0x807fffff | e<<23)
	}
	return g
}

func TestAgree(t *testing.T) {
	for ranks := 1; ranks <= 12; ranks++ {
		for _, nblocks := range []int{0, 1, 5, 40} {
			want := make([]byte, nblocks)
			own := func(r int) []byte {
				e := make([]byte, nblocks)
				for b := range e {
					e[b] = byte(rounding.Uint32(uint64(r*1000+b)) % 250)
					if r == ranks-1 && b == 3 {
						e[b] = 255 // this rank has met a NaN
					}
				}
				return e
			}

			for r := range ranks {
				for b, e := range own(r) {
					want[b] = max(want[b], e)
				}
			}

			errs := ringtest.Each(ringtest.New(ranks).Meshes(), func(m allreduce.Mesh) error {
				exps := own(m.Rank())
				r := int64(m.Rank())
				counters, directive, err := allreduce.Agree(t.Context(), m, exps, allreduce.Counters{1, r, -r},
					fmt.Appendf(nil, "rank %d", r))
				if err != nil {
					return err
				}

				n := int64(ranks)
				wantCounters := allreduce.Counters{n, n * (n - 1) / 2, -n * (n - 1) / 2}
				if counters != wantCounters || !bytes.Equal(exps, want) || string(directive) != "rank 0" {
					return fmt.Errorf("exponents %v, counters %v, directive %q; expected %v, %v, rank 0",
						exps, counters, directive, want, wantCounters)
				}
				return nil
			})

			for r, err := range errs {
				if err != nil {
					t.Errorf("%d blocks, rank %d of %d: %v", nblocks, r, ranks, err)
				}
			}
		}
	}

	tooLong := make([]byte, allreduce.MaxDirective+1)
	if _, _, err := allreduce.Agree(t.Context(), ringtest.New(2).Mesh(0), nil, allreduce.Counters{}, tooLong); err == nil {
		t.Error("a directive that is too long was sent")
	}
}

func TestSumCounters(t *testing.T) {
	for _, ranks := range []int{1, 2, 5, 12} {
		errs := ringtest.Each(ringtest.New(ranks).Meshes(), func(m allreduce.Mesh) error {
			got, err := allreduce.SumCounters(t.Context(), m, allreduce.Counters{3, 0, int64(-m.Rank())}, allreduce.Counters{1})
			n := int64(ranks)
			if want := []allreduce.Counters{{3 * n, 0, -n * (n - 1) / 2}, {n}}; err == nil && !slices.Equal(got, want) {
				err = fmt.Errorf("got %v, expected %v", got, want)
			}
			return err
		})
		if err := errors.Join(errs...); err != nil {
			t.Errorf("%d ranks: %v", ranks, err)
		}
	}
}

// If one lane has a NaN, or the sum is too large, all ranks get the same error.
func TestAllRanksGetTheSameError(t *testing.T) {
	for _, tt := range []struct {
		name string
		x    float32
	}{
		{"infinity", math.Float32frombits(0x7f800000)},
		{"the sum does not fit into a float32", 0x1.fffffep127},
	} {
		const lanes = 4
		g := make([][]float32, lanes)
		for l := range g {
			g[l] = []float32{tt.x, 1}
		}

		q := quantizer(t, allreduce.Q8, lanes)
		errs := ringtest.Each(ringtest.New(3).Meshes(), func(m allreduce.Mesh) error {
			canonical, _, err := ringtest.Step(t.Context(), m, allreduce.Auto, q, g, 0)
			if err != nil {
				return fmt.Errorf("unexpected: %w", err)
			}

			exps, sum, _, err := allreduce.ParseCanonical(canonical, 2)
			if err != nil {
				return err
			}
			_, err = q.Floats(sum, exps)
			return err
		})

		for r, err := range errs {
			if !errors.Is(err, allreduce.ErrNotFinite) {
				t.Errorf("%s: rank %d got %v, want ErrNotFinite", tt.name, r, err)
			}
		}
	}
}

// If a node sends nothing any more, the others stop at their deadline. Some may have the
// sum by then, and it must be the right one.
func TestSumWithALostNode(t *testing.T) {
	const ranks, lost, timeout = 4, 2, 30 * time.Second
	reduce := func(n uint16) allreduce.Hop { return allreduce.Hop{Phase: allreduce.PhaseReduce, N: n} }
	gather := func(n uint16) allreduce.Hop { return allreduce.Hop{Phase: allreduce.PhaseGather, N: n} }
	exponents := allreduce.Hop{Phase: allreduce.PhaseExponents}

	for _, tt := range []struct {
		alg      allreduce.Algorithm
		at       allreduce.Hop
		finished []int // ranks that have the sum nevertheless
	}{
		{allreduce.Ring, exponents, nil},
		{allreduce.Ring, reduce(0), nil},
		{allreduce.Ring, gather(0), nil},
		{allreduce.Ring, gather(2), []int{0, 1}}, // the last hop of all
		{allreduce.TwoShot, reduce(0), nil},
		{allreduce.TwoShot, gather(0), nil},
		{allreduce.FanOut, reduce(0), nil},
	} {
		t.Run(fmt.Sprintf("%v at %v", tt.alg, tt.at), func(t *testing.T) {
			g := ringtest.Gradients(8, 3000)
			q := quantizer(t, allreduce.Q8, 8)
			want, _, err := ringtest.Step(t.Context(), ringtest.New(1).Mesh(0), tt.alg, q, g, 3)
			if err != nil {
				t.Fatal(err)
			}

			testtool.Bubble(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()

				start := time.Now()
				group := ringtest.New(ranks).LoseAt(lost, tt.at)
				sums := make([][]byte, ranks)
				errs := ringtest.Each(group.Meshes(), func(m allreduce.Mesh) (err error) {
					sums[m.Rank()], _, err = ringtest.Step(ctx, m, tt.alg, q, g, 3)
					return err
				})

				if took := time.Since(start); took != timeout || group.Fired() != 1 {
					t.Errorf("the slowest rank took %v, want %v; the fault fired %d times", took, timeout, group.Fired())
				}
				for rank, err := range errs {
					switch done := slices.Contains(tt.finished, rank); {
					case done && (err != nil || !bytes.Equal(sums[rank], want)):
						t.Errorf("rank %d: err = %v; want the sum", rank, err)
					case !done && !errors.Is(err, context.DeadlineExceeded):
						t.Errorf("rank %d: err = %v; want deadline exceeded", rank, err)
					}
				}
			})
		})
	}
}

// If a connection breaks, the ranks that need it fail at once, not at their deadline.
func TestSumWithABrokenConnection(t *testing.T) {
	g := ringtest.Gradients(8, 3000)
	q := quantizer(t, allreduce.Q8, 8)

	testtool.Bubble(t, func(t *testing.T) {
		start := time.Now()
		group := ringtest.New(3).BreakAt(1, allreduce.Hop{Phase: allreduce.PhaseGather})
		errs := ringtest.Each(group.Meshes(), func(m allreduce.Mesh) error {
			_, _, err := ringtest.Step(t.Context(), m, allreduce.TwoShot, q, g, 3)
			return err
		})

		for rank, err := range errs {
			if !errors.Is(err, ringtest.ErrBroken) {
				t.Errorf("rank %d: %v, want ErrBroken", rank, err)
			}
		}

		if time.Since(start) != 0 {
			t.Errorf("it took %v", time.Since(start))
		}
		if want := "all-gather hop 0: rank 1: link is broken"; errs[0] == nil || errs[0].Error() != want {
			t.Errorf("got %v, want %s", errs[0], want)
		}
	})
}

// An invalid message is an error that suspects its sender.
func TestSumWithACorruptMessage(t *testing.T) {
	g := ringtest.Gradients(8, 3000)
	q := quantizer(t, allreduce.Q8, 8)
	cut := func(b []byte) []byte { return b[:len(b)/2] }

	for _, tt := range []struct {
		alg   allreduce.Algorithm
		ranks int
		at    allreduce.Hop
	}{
		{allreduce.Ring, 3, allreduce.Hop{Phase: allreduce.PhaseReduce, N: 1}},
		{allreduce.Ring, 3, allreduce.Hop{Phase: allreduce.PhaseGather}},
		{allreduce.TwoShot, 3, allreduce.Hop{Phase: allreduce.PhaseReduce}},
		{allreduce.TwoShot, 3, allreduce.Hop{Phase: allreduce.PhaseGather}},
		{allreduce.FanOut, 3, allreduce.Hop{Phase: allreduce.PhaseReduce}},
		{allreduce.TwoShot, 3, allreduce.Hop{Phase: allreduce.PhaseExponents}},
		{allreduce.TwoShot, 10, allreduce.Hop{Phase: allreduce.PhaseExponents, N: 1}},
	} {
		testtool.Bubble(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()

			group := ringtest.New(tt.ranks).CorruptAt(1, tt.at, cut)
			errs := ringtest.Each(group.Meshes(), func(m allreduce.Mesh) error {
				_, _, err := ringtest.Step(ctx, m, tt.alg, q, g, 3)
				return err
			})

			suspected := 0
			for _, err := range errs {
				suspects := allreduce.Suspects(err)
				if len(suspects) == 0 {
					continue // This rank waited for one that had stopped.
				}

				suspected++
				if !slices.Equal(suspects, []job.NodeID{"n2"}) ||
					!strings.Contains(err.Error(), tt.at.String()+": rank 1 (n2): invalid message") {
					t.Errorf("%v at %v: %v", tt.alg, tt.at, err)
				}
			}

			if suspected == 0 || group.Fired() != 1 {
				t.Errorf("%v at %v: no rank suspects the sender", tt.alg, tt.at)
			}
		})
	}
}

func TestAVectorThatDoesNotFitIsAnError(t *testing.T) {
	q := quantizer(t, allreduce.Q8, 8)
	err := allreduce.Sum(t.Context(), ringtest.New(2).Mesh(0), allreduce.Ring, q, make([]int32, 300), []byte{1}, requantizing)
	if want := "sum of 300 values has 2 blocks, but 1 exponents were given"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

// Absent blocks are not sent, and TwoShot sends about as much as Ring.
func TestBytesSent(t *testing.T) {
	q := quantizer(t, allreduce.Q8, 8)
	sent := func(alg allreduce.Algorithm, g [][]float32) int {
		group := ringtest.New(3)
		errs := ringtest.Each(group.Meshes(), func(m allreduce.Mesh) error {
			_, _, err := ringtest.Step(t.Context(), m, alg, q, g, 3)
			return err
		})
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
		return group.Sent(1)
	}

	zeros := make([][]float32, 8)
	for l := range zeros {
		zeros[l] = make([]float32, 32<<10)
	}
	const agree = 2 * (128 + 128) // counters and exponents to two ranks
	if got := sent(allreduce.TwoShot, zeros); got != agree {
		t.Errorf("a vector of zeros takes %d bytes, want %d", got, agree)
	}

	g := ringtest.Gradients(8, 32<<10) // a quarter is zero
	ring := sent(allreduce.Ring, g)
	twoShot := sent(allreduce.TwoShot, g)
	if values := 24 << 10; twoShot > 4*values/3*10/8+agree || ring > 4*values/3*11/8+agree {
		t.Errorf("%d values in three nodes take %d bytes by ring, %d by two shots", values, ring, twoShot)
	}
	t.Logf("rank 1 of 3 sends %d bytes by ring, %d by two shots", ring, twoShot)
}

func TestNames(t *testing.T) {
	for _, a := range algorithms {
		if got, err := allreduce.ParseAlgorithm(a.String()); err != nil || got != a {
			t.Errorf("ParseAlgorithm(%v) = %v, %v", a, got, err)
		}
	}

	if _, err := allreduce.ParseAlgorithm("tree"); err == nil {
		t.Error("tree is an algorithm")
	}

	for want, got := range map[string]fmt.Stringer{
		"all-gather hop 2": allreduce.Hop{Phase: allreduce.PhaseGather, N: 2},
		"eval hop 0":       allreduce.Hop{Phase: allreduce.PhaseEval},
		"phase 9 hop 0":    allreduce.Hop{Phase: 9},
		"algorithm 9":      allreduce.Algorithm(9),
	} {
		if got.String() != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}

// A rank that is lost in one segment ends the all-reduce on all channels.
func TestAFailedSegmentEndsTheOthers(t *testing.T) {
	g := ringtest.Gradients(2, ringtest.Segments(2, 3))
	testtool.Bubble(t, func(t *testing.T) {
		group := ringtest.New(2).
			LoseAt(0, allreduce.Hop{Phase: allreduce.PhaseReduce}).
			BreakAt(0, allreduce.Hop{Phase: allreduce.PhaseGather, Segment: 2})
		errs := ringtest.Each(group.Meshes(), func(m allreduce.Mesh) error {
			_, _, err := ringtest.Step(t.Context(), m, allreduce.TwoShot, quantizer(t, allreduce.Q8, 2), g, 3)
			return err
		})

		for r, err := range errs {
			if !errors.Is(err, ringtest.ErrBroken) {
				t.Errorf("rank %d: %v; want a broken link", r, err)
			}
		}
	})
}
