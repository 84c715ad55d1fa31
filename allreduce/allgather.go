package allreduce

import (
	"context"
	"fmt"
	"slices"

	"carillon/internal/floatbytes"
)

// AllGather sends the values of this rank's lanes to all ranks, and fills in the values of the other lanes, in
// one hop. values holds a slice for each lane, with the same lengths on all ranks. lanes lists the lanes of each
// rank. Nothing is quantized or added, so the result does not depend on which rank has which lane.
//
// A message consists of the float32 values of the sender's lanes, in the order of lanes[sender].
func AllGather(ctx context.Context, m Mesh, values [][]float32, lanes [][]int) error {
	if m.Size() == 1 {
		return nil
	}

	sizes := make([]int, m.Size())
	for rank := range sizes {
		for _, lane := range lanes[rank] {
			sizes[rank] += 4 * len(values[lane])
		}
	}

	// If this rank has no values, its message stays nil and is not sent.
	var outgoing []byte
	for _, lane := range lanes[m.Rank()] {
		outgoing = append(outgoing, floatbytes.Of(values[lane])...)
	}

	senders := slices.DeleteFunc(others(m), func(rank int) bool { return sizes[rank] == 0 })
	return exchange(ctx, m, Hop{Phase: PhaseOutputs}, toAll(m, outgoing), senders, slices.Max(sizes), func(rank int, msg []byte) error {
		if len(msg) != sizes[rank] {
			return fmt.Errorf("%d bytes, expected %d for the lanes %v", len(msg), sizes[rank], lanes[rank])
		}

		for _, lane := range lanes[rank] {
			floatbytes.Get(values[lane], msg)
			msg = msg[4*len(values[lane]):]
		}
		return nil
	})
}
