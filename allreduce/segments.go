package allreduce

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// Channels is the number of segments that are all-reduced concurrently. Each channel has its own connections, so
// one segment is packed while another is sent, and no core or TCP connection carries all the traffic
// (cluster/PROTOCOL.md#a-large-all-reduce-takes-several-channels).
const Channels = 8

// PieceBlocks is the minimum number of present blocks in a rank's piece of a segment (256 Ki values). A vector is
// split into segments only as far as this minimum allows.
const PieceBlocks = 1 << 10

// growthRounds is the preferred number of segments per channel. Up to this number, a longer vector gets more
// segments, which are small enough to stay in a core's cache. Beyond it, the segments grow instead, up to
// maxSegmentBlocks. With two segments per channel, at most half of the vector is in message buffers at a time.
const growthRounds = 2

// maxSegmentBlocks is the size to which segments grow: 4 Mi values. It bounds the message buffers of a node, and of a
// coordinator that relays a node's traffic.
const maxSegmentBlocks = 1 << 14

// segmentCount returns the number of segments for a vector with that many present blocks. A channel waits for a round trip
// in each of its segments, so their size decides how much data is in flight. The Mesh's flow control reduces that on a slow link.
//
// All ranks must compute the same number, so increment wire.Version if you change the formula. The sum is not affected.
func segmentCount(present, ranks int) int {
	const maxRoundBlocks = Channels * maxSegmentBlocks

	rounds := max(growthRounds, (present+maxRoundBlocks-1)/maxRoundBlocks)
	withSmallestPieces := max(1, present/(PieceBlocks*ranks))

	return min(rounds*Channels, withSmallestPieces)
}

// segment is a range of a vector's blocks that is all-reduced separately. It wraps a Mesh, and tags each hop with
// the segment's number.
type segment struct {
	Mesh
	number   uint32
	from, to int
	messages [][]byte // message buffer for each piece, shared by the segments of a channel
}

// Exchange implements Mesh.
func (s segment) Exchange(ctx context.Context, hop Hop, out [][]byte, from []int, limit int) ([][]byte, error) {
	hop.Segment = s.number
	return s.Mesh.Exchange(ctx, hop, out, from, limit)
}

// eachSegment splits a vector into segments with equally many present blocks, and calls sum for each, on all channels at once.
// The first error cancels the other calls.
func eachSegment(ctx context.Context, m Mesh, exps []byte, sum func(context.Context, segment) error) error {
	segments := partition(exps, segmentCount(presentBlocks(exps), m.Size()))

	channels, ctx := errgroup.WithContext(ctx)
	for channel := range min(Channels, segments.count()) {
		channels.Go(func() error {
			messages := make([][]byte, m.Size())
			for n := channel; n < segments.count(); n += Channels {
				from, to := segments.Range(n)
				err := sum(ctx, segment{
					Mesh:     m,
					number:   uint32(n),
					from:     from,
					to:       to,
					messages: messages,
				})
				if err != nil {
					return err
				}
			}
			return nil
		})
	}

	return channels.Wait()
}
