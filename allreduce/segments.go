package allreduce

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// Channels is how many segments of a vector are added up at the same time. Each has connections of its own, so that one is
// packed while another is sent, and no core or TCP connection carries everything
// (cluster/PROTOCOL.md#a-large-sum-takes-several-channels).
const Channels = 8

// PieceBlocks is the fewest present blocks that a rank owns of a segment, if there are several segments: 256 Ki values.
const PieceBlocks = 1 << 10

// growthRounds is how many segments each channel gets before the segments grow instead. So a vector of medium size keeps
// small pieces, which stay in a core's cache, and only half of a larger one is in messages at a time.
const growthRounds = 2

// maxSegmentBlocks is the size to which segments grow: 4 Mi values. It limits the memory of a node's messages, and what a
// coordinator buffers for a node that it relays.
const maxSegmentBlocks = 1 << 14

// segmentCount returns the number of segments for a vector with that many present blocks. A channel waits for a round trip
// in each of its segments, so their size decides how much data is in flight. The Mesh's flow control reduces that on a slow link.
//
// All ranks must get the same number, so a change needs a new wire.Version. It does not change the sum.
func segmentCount(present, ranks int) int {
	const maxRoundBlocks = Channels * maxSegmentBlocks

	rounds := max(growthRounds, (present+maxRoundBlocks-1)/maxRoundBlocks)
	withSmallestPieces := max(1, present/(PieceBlocks*ranks))

	return min(rounds*Channels, withSmallestPieces)
}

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
	cut := Partition(exps, segmentCount(presentBlocks(exps), m.Size()))
	channels, ctx := errgroup.WithContext(ctx)
	for channel := range min(Channels, cut.count()) {
		channels.Go(func() (err error) {
			messages := make([][]byte, m.Size())
			for n := channel; n < cut.count() && err == nil; n += Channels {
				from, to := cut.Range(n)
				err = sum(ctx, segment{
					Mesh:     m,
					number:   uint32(n),
					from:     from,
					to:       to,
					messages: messages,
				})
			}
			return err
		})
	}
	return channels.Wait()
}
