package allreduce

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// Channels is how many segments of a vector are added up at the same time. Each has connections of its own, so that one is
// packed while another is sent, and no core or TCP connection carries everything
// (docs/internals/protocol.md#a-large-sum-takes-several-channels).
const Channels = 8

// PieceBlocks is about how many present blocks a rank owns of a segment: 256 Ki values, which stay in a core's cache
// from unpacking to packing.
const PieceBlocks = 1 << 10

// segment is a range of a vector's blocks that is added up on its own. As a Mesh it puts its number into each hop.
type segment struct {
	Mesh
	number   uint32
	from, to int
	messages [][]byte // by piece: memory that the segments of a channel use in turn
}

// Exchange implements Mesh.
func (s segment) Exchange(ctx context.Context, hop Hop, out [][]byte, from []int, limit int) ([][]byte, error) {
	hop.Segment = s.number
	return s.Mesh.Exchange(ctx, hop, out, from, limit)
}

// eachSegment splits a vector into segments with equally many present blocks, and calls sum for each, on all channels at once.
// The first error ends the others.
func eachSegment(ctx context.Context, m Mesh, exps []byte, sum func(context.Context, segment) error) error {
	cut := Partition(exps, max(1, presentBlocks(exps)/(PieceBlocks*m.Size())))
	channels, ctx := errgroup.WithContext(ctx)
	for channel := range min(Channels, cut.count()) {
		channels.Go(func() (err error) {
			messages := make([][]byte, m.Size())
			for n := channel; n < cut.count() && err == nil; n += Channels {
				from, to := cut.Range(n)
				err = sum(ctx, segment{m, uint32(n), from, to, messages})
			}
			return err
		})
	}
	return channels.Wait()
}
