package ringtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/job"
	"carillon/job/rng"
)

// Run tests an implementation of allreduce.Mesh. join returns the meshes of all ranks of a
// new roster, and registers its cleanup with t.
func Run(t *testing.T, join func(t *testing.T, ranks int) []allreduce.Mesh) {
	t.Run("ranks count from 0", func(t *testing.T) {
		for r, m := range join(t, 3) {
			if m.Rank() != r || m.Size() != 3 {
				t.Errorf("mesh %d is rank %d of %d, want %d of 3", r, m.Rank(), m.Size(), r)
			}
		}
	})

	t.Run("messages reach their rank", func(t *testing.T) { messages(t, join(t, 3)) })
	t.Run("the caller may change out afterwards", func(t *testing.T) { reuse(t, join(t, 2)) })
	t.Run("a message that is too long is refused", func(t *testing.T) { tooLong(t, join(t, 2)) })
	t.Run("the context ends a wait", func(t *testing.T) { deadline(t, join(t, 2)) })

	for _, ranks := range []int{1, 2, 3, 5} {
		t.Run(fmt.Sprintf("sums of %d ranks", ranks), func(t *testing.T) { sums(t, join(t, ranks), 10*allreduce.Block+7) })
	}
	t.Run("sums of many segments", func(t *testing.T) { sums(t, join(t, 2), Segments(2, allreduce.Channels+1)) })
}

// messages sends messages of several lengths to the next rank.
func messages(t *testing.T, meshes []allreduce.Mesh) {
	text := func(from, n int) []byte { return bytes.Repeat([]byte{byte('a' + from)}, n) }

	check(t, meshes, func(ctx context.Context, m allreduce.Mesh) error {
		me := m.Rank()
		n := m.Size()

		for i, size := range []int{1, 100, 60<<10 + 1, 3 << 20} {
			out := make([][]byte, n)
			out[(me+1)%n] = text(me, size)
			previous := (me + n - 1) % n
			in, err := m.Exchange(ctx, allreduce.Hop{Phase: allreduce.PhaseReduce, N: uint16(i)}, out, []int{previous}, size)
			if err != nil {
				return err
			}

			want := text(previous, size)
			for r := range n {
				if r == previous && !bytes.Equal(in[r], want) {
					return fmt.Errorf("rank %d got %d bytes from the previous rank, want %d times %q", me, len(in[r]), size, want[0])
				}
				if r != previous && in[r] != nil {
					return fmt.Errorf("rank %d got a message from rank %d, which is not in from", me, r)
				}
			}
		}
		return nil
	})
}

// reuse checks that the caller owns the sent and the received buffer once Exchange returns, by overwriting both.
func reuse(t *testing.T, meshes []allreduce.Mesh) {
	check(t, meshes, func(ctx context.Context, m allreduce.Mesh) error {
		msg := make([]byte, 100_000)
		other := 1 - m.Rank()
		for i := range 20 {
			for j := range msg {
				msg[j] = byte(i + m.Rank())
			}

			out := make([][]byte, 2)
			out[other] = msg
			in, err := m.Exchange(ctx, allreduce.Hop{Phase: allreduce.PhaseReduce, N: uint16(i)}, out, []int{other}, len(msg))
			if err != nil {
				return err
			}

			if got := bytes.Count(in[other], []byte{byte(i + other)}); got != len(msg) {
				return fmt.Errorf("exchange %d: %d of %d bytes are right", i, got, len(msg))
			}
			clear(in[other])
		}
		return nil
	})
}

// tooLong lets rank 1 send 100 MiB where ten bytes are expected. Rank 0 must not wait for all of
// it, and its error must blame the sender.
func tooLong(t *testing.T, meshes []allreduce.Mesh) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	hop := allreduce.Hop{Phase: allreduce.PhaseReduce}
	errs := Each(meshes, func(m allreduce.Mesh) error {
		if m.Rank() == 0 {
			defer cancel()
			_, err := m.Exchange(ctx, hop, make([][]byte, 2), []int{1}, 10)
			return err
		}
		_, err := m.Exchange(ctx, hop, [][]byte{make([]byte, 100<<20), nil}, nil, 0)
		return err
	})

	suspectsSender := slices.Equal(allreduce.Suspects(errs[0]), []job.NodeID{meshes[0].ID(1)})
	if !suspectsSender || errors.Is(errs[0], context.DeadlineExceeded) {
		t.Errorf("err = %v; want one that names rank 1, before the deadline", errs[0])
	}
}

// deadline lets rank 0 wait for a rank that sends nothing.
func deadline(t *testing.T, meshes []allreduce.Mesh) {
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()

	_, err := meshes[0].Exchange(ctx, allreduce.Hop{Phase: allreduce.PhaseReduce}, make([][]byte, 2), []int{1}, 1)
	if err == nil {
		t.Error("Exchange with a silent rank returned no error")
	} else if ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Exchange with a silent rank ended early: %v", err)
	}
}

// sums all-reduces the same gradients with each algorithm, and checks that the result is bit-identical to what a
// single rank computes alone.
func sums(t *testing.T, meshes []allreduce.Mesh, values int) {
	const lanes = 5
	q, err := allreduce.NewQuantizer(allreduce.Q8, lanes)
	if err != nil {
		t.Fatal(err)
	}

	g := Gradients(lanes, values)
	want, _, err := Step(t.Context(), New(1).Mesh(0), allreduce.TwoShot, q, g, 0)
	if err != nil {
		t.Fatal(err)
	}

	check(t, meshes, func(ctx context.Context, m allreduce.Mesh) error {
		for _, alg := range []allreduce.Algorithm{allreduce.Ring, allreduce.TwoShot, allreduce.FanOut} {
			got, directive, err := Step(ctx, m, alg, q, g, 0)
			if err != nil {
				return fmt.Errorf("rank %d, %v: %w", m.Rank(), alg, err)
			}
			if !bytes.Equal(got, want) || string(directive) != Directive {
				return fmt.Errorf("rank %d, %v: the sum, or the directive %q, differs from a single rank's result",
					m.Rank(), alg, directive)
			}
		}
		return nil
	})
}

// check calls the function do concurrently for all ranks, and reports their errors.
func check(t *testing.T, meshes []allreduce.Mesh, do func(ctx context.Context, m allreduce.Mesh) error) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	for r, err := range Each(meshes, func(m allreduce.Mesh) error { return do(ctx, m) }) {
		if err != nil {
			t.Errorf("rank %d: %v", r, err)
		}
	}
}

// Directive is an arbitrary message that rank 0 broadcasts to all ranks in Step.
const Directive = "after this step, roster 1.2"

// Segments returns the length to pass to Gradients, so that an all-reduce among the given number of ranks splits
// the gradient into n segments. n must be at most 2*allreduce.Channels.
func Segments(ranks, n int) int {
	// Gradients fills every fourth quantization block with zeros, and the all-reduce does not send such blocks. So
	// the gradient needs 4/3 as many blocks as the segments hold.
	blocks := ranks * n * allreduce.PieceBlocks * 4 / 3
	return blocks*allreduce.Block + 1000
}

// Gradients returns a pseudorandom gradient of n values for each lane. Every fourth quantization block (allreduce.Block
// values) is zero in all lanes, and the other blocks differ widely in magnitude.
func Gradients(lanes, n int) [][]float32 {
	g := make([][]float32, lanes)
	for l := range g {
		key := rng.NewKey(1, rng.ForFingerprint, uint64(l))
		g[l] = make([]float32, n)
		for i := range g[l] {
			if b := i / allreduce.Block; b%4 != 3 {
				g[l][i] = (key.Uniform(uint64(i)) - 0.5) / float32(int(1)<<(b%20))
			}
		}
	}
	return g
}

// Step quantizes this rank's share of the lanes' gradients and all-reduces them, as a training step does. It returns
// the sum, encoded with allreduce.Pack, and the directive that rank 0 has broadcast.
func Step(
	ctx context.Context, m allreduce.Mesh, alg allreduce.Algorithm, q allreduce.Quantizer, lanes [][]float32, step uint64,
) (canonical, directive []byte, err error) {
	firstLane := m.Rank() * len(lanes) / m.Size()
	endLane := (m.Rank() + 1) * len(lanes) / m.Size()
	sum := make([]int32, len(lanes[0]))
	exps := make([]byte, allreduce.Blocks(len(sum)))

	var counters allreduce.Counters
	for _, g := range lanes[firstLane:endLane] {
		allreduce.MaxExponents(exps, g)
		counters[allreduce.Tokens] += 10
		counters.AddLoss(g[0])
	}

	counters, directive, err = allreduce.Agree(ctx, m, exps, counters, []byte(Directive))
	if err != nil {
		return nil, nil, err
	}

	const seed = 42
	var mine []allreduce.Lane
	for l := firstLane; l < endLane; l++ {
		mine = append(mine, allreduce.Lane{Gradient: lanes[l], Noise: rng.NewKey(seed, rng.ForRounding, step, uint64(l))})
	}
	q.SumLanes(sum, exps, mine...)

	err = allreduce.Sum(ctx, m, alg, q, sum, exps, rng.NewKey(seed, rng.ForRequantize, step))
	packed, _ := allreduce.Pack(nil, exps, sum, counters)
	return packed, slices.Clone(directive), err
}
