package allreduce

import (
	"context"
	"fmt"
	"slices"
)

// MaxDirective is the maximum size of a directive, in bytes. A directive is an instruction that rank 0 sends to all
// ranks with a step, such as "save a checkpoint".
const MaxDirective = 64 << 10

// fanOutRanks is the largest roster in which each rank sends all its exponents directly to every other rank. That
// traffic grows with the square of the number of ranks, so larger rosters divide the exponents among the ranks.
const fanOutRanks = 8

// Agree prepares an all-reduce. All ranks must quantize a block of the gradient on the same scale, so they first
// exchange exps, which holds the largest float32 exponent of each block. The step's counters and rank 0's directive
// travel in the same messages:
//   - each exponent becomes its maximum over all ranks, in place;
//   - the counters of all ranks are added up and returned;
//   - rank 0's directive, which is opaque to this package, is returned on every rank.
//
// It takes one hop (a round of messages) for up to 8 ranks, and two hops for more.
//
// An exponent of 255 means that a gradient is not finite. Dequantize then returns the same
// error on every rank.
//
// A message consists of the counters and one exponent byte per block. Rank 0 appends its directive.
func Agree(ctx context.Context, m Mesh, exps []byte, counters Counters, directive []byte) (Counters, []byte, error) {
	if m.Rank() != 0 {
		directive = nil
	}
	if len(directive) > MaxDirective {
		return Counters{}, nil, fmt.Errorf("the directive has %d bytes, at most %d are allowed", len(directive), MaxDirective)
	}
	if m.Size() == 1 {
		return counters, slices.Clone(directive), nil
	}

	a := agreement{exps: exps, counters: counters, directive: directive}
	var err error
	if m.Size() <= fanOutRanks {
		err = a.fanOut(ctx, m)
	} else {
		err = a.twoShot(ctx, m)
	}
	return a.counters, a.directive, err
}

// SumCounters returns the sums of all ranks' counters, for an evaluation. All ranks must pass equally many. It takes one hop.
func SumCounters(ctx context.Context, m Mesh, counters ...Counters) ([]Counters, error) {
	if m.Size() == 1 {
		return counters, nil
	}

	var own []byte
	for _, c := range counters {
		own = c.append(own)
	}

	totals := slices.Clone(counters)
	err := exchange(ctx, m, Hop{Phase: PhaseEval}, toAll(m, own), others(m), len(own), func(_ int, msg []byte) error {
		if len(msg) != len(own) {
			return fmt.Errorf("%d bytes, expected %d for the counters", len(msg), len(own))
		}

		for i := range totals {
			totals[i].Add(parseCounters(msg[i*countersSize:][:countersSize]))
		}
		return nil
	})
	return totals, err
}

// agreement is the state of a call to Agree: this rank's values, combined with those that it has received so far.
type agreement struct {
	exps      []byte
	counters  Counters
	directive []byte
}

// message encodes this rank's message about blocks [from, to).
func (a *agreement) message(from, to int) []byte {
	msg := a.counters.append(make([]byte, 0, countersSize+to-from+len(a.directive)))
	msg = append(msg, a.exps[from:to]...)
	return append(msg, a.directive...)
}

// maxMessage is the size of the longest message about n blocks.
func maxMessage(n int) int { return countersSize + n + MaxDirective }

// addMessage merges the counters, exponents and directive of another rank's message about blocks [from, to).
func (a *agreement) addMessage(rank int, msg []byte, from, to int) error {
	maxDirective := 0
	if rank == 0 {
		maxDirective = MaxDirective
	}

	directiveSize := len(msg) - countersSize - (to - from)
	if directiveSize < 0 || directiveSize > maxDirective {
		return fmt.Errorf("%d bytes, expected %d for the counters and %d exponents; only rank 0 may add a directive",
			len(msg), countersSize+to-from, to-from)
	}

	a.counters.Add(parseCounters(msg))
	msg = msg[countersSize:]
	MergeExponents(a.exps[from:to], msg[:to-from])
	if rank == 0 {
		a.directive = slices.Clone(msg[to-from:])
	}

	return nil
}

// fanOut sends all exponents to all ranks, in one hop.
func (a *agreement) fanOut(ctx context.Context, m Mesh) error {
	out := toAll(m, a.message(0, len(a.exps)))
	return exchange(ctx, m, Hop{Phase: PhaseExponents}, out, others(m), maxMessage(len(a.exps)), func(r int, msg []byte) error {
		return a.addMessage(r, msg, 0, len(a.exps))
	})
}

// twoShot splits the exponents into one piece per rank, and sends each piece to the rank that owns it, with the
// counters and the directive. Each owner then sends the maxima of its piece to all ranks.
func (a *agreement) twoShot(ctx context.Context, m Mesh) error {
	piece := func(r int) (from, to int) {
		return r * len(a.exps) / m.Size(), (r + 1) * len(a.exps) / m.Size()
	}

	// Hop 0: each owner computes the maxima of its piece.
	ownFrom, ownTo := piece(m.Rank())
	toOwners := make([][]byte, m.Size())
	for _, r := range others(m) {
		toOwners[r] = a.message(piece(r))
	}
	err := exchange(ctx, m, Hop{Phase: PhaseExponents}, toOwners, others(m), maxMessage(ownTo-ownFrom), func(r int, msg []byte) error {
		return a.addMessage(r, msg, ownFrom, ownTo)
	})
	if err != nil {
		return err
	}

	// Hop 1: the owners of pieces that are not empty broadcast their maxima.
	maxima := make([][]byte, m.Size())
	if ownFrom < ownTo {
		maxima = toAll(m, slices.Clone(a.exps[ownFrom:ownTo]))
	}
	owners := slices.DeleteFunc(others(m), func(r int) bool {
		from, to := piece(r)
		return from == to
	})
	maxPiece := len(a.exps)/m.Size() + 1
	return exchange(ctx, m, Hop{Phase: PhaseExponents, N: 1}, maxima, owners, maxPiece, func(r int, msg []byte) error {
		from, to := piece(r)
		return a.setMaxima(msg, from, to)
	})
}

// setMaxima sets the exponents of blocks [from, to) to the maxima in msg, which comes from the blocks' owner.
func (a *agreement) setMaxima(msg []byte, from, to int) error {
	if len(msg) != to-from {
		return fmt.Errorf("%d bytes, expected %d exponents", len(msg), to-from)
	}

	for i, e := range msg {
		if e < a.exps[from+i] {
			return fmt.Errorf("block %d has exponent %d, but this rank has %d", from+i, e, a.exps[from+i])
		}
	}

	copy(a.exps[from:], msg)
	return nil
}
