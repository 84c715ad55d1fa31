package allreduce

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"
)

// Channels is the number of segments that are all-reduced concurrently. Each channel has its own connections, so
// one segment is packed while another is sent, and no core or TCP connection carries all the traffic
// (cluster/PROTOCOL.md#a-large-all-reduce-takes-several-channels).
const Channels = 8

// PieceBlocks keeps messages from becoming too small. Each segment is divided into one piece per rank, and a vector
// gets only so many segments that each piece still has this many nonzero blocks (256 Ki values).
const PieceBlocks = 1 << 10

// growthRounds is the preferred number of segments that each channel all-reduces, one after another. With two, at
// most half of the vector is in message buffers at a time. As a vector gets longer, it passes three stages:
//  1. It gets more segments, each small enough for a core's cache, until each channel has growthRounds of them.
//  2. The segments grow, up to maxSegmentBlocks.
//  3. It gets more segments again.
const growthRounds = 2

// maxSegmentBlocks is the size to which segments grow: 4 Mi values. It bounds the message buffers of a node, and of a
// coordinator that relays a node's traffic.
const maxSegmentBlocks = 1 << 14

// segmentCount returns the number of segments for a vector. present is the number of its nonzero blocks.
//
// A channel waits for the replies to one segment before it sends the next, so small segments keep too little data
// in flight for a link with high latency. Large ones do not flood a slow link, because the Mesh has flow control.
//
// All ranks must compute the same number, so increment wire.Version if you change the formula. The sum is not affected.
func segmentCount(present, ranks int) int {
	const maxRoundBlocks = Channels * maxSegmentBlocks

	rounds := max(growthRounds, (present+maxRoundBlocks-1)/maxRoundBlocks)
	withSmallestPieces := max(1, present/(PieceBlocks*ranks))

	return min(rounds*Channels, withSmallestPieces)
}

// ChannelsFor returns how many channels Sum uses at most, for a vector of the given length.
func ChannelsFor(values, ranks int) int { return min(Channels, segmentCount(Blocks(values), ranks)) }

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

// messageBuffers keeps a channel's buffers from one all-reduce to the next. New ones would have to be cleared and paged in.
var messageBuffers = sync.Pool{New: func() any { return new([][]byte) }}

// eachSegment splits a vector into segments with equally many nonzero blocks, and calls sum for each segment. The
// channels run concurrently, and each handles its segments in order. The first error cancels the other calls.
func eachSegment(ctx context.Context, m Mesh, exps []byte, sum func(context.Context, segment) error) error {
	segments := partition(exps, segmentCount(presentBlocks(exps), m.Size()))

	channels, ctx := errgroup.WithContext(ctx)
	for channel := range min(Channels, segments.count()) {
		channels.Go(func() error {
			buffers := messageBuffers.Get().(*[][]byte)
			defer messageBuffers.Put(buffers)
			for len(*buffers) < m.Size() {
				*buffers = append(*buffers, nil)
			}

			for n := channel; n < segments.count(); n += Channels {
				from, to := segments.Range(n)
				err := sum(ctx, segment{
					Mesh:     m,
					number:   uint32(n),
					from:     from,
					to:       to,
					messages: *buffers,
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
