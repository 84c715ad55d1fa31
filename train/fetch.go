package train

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"carillon/checkpoint"
	"carillon/train/roster"
)

// fetcher downloads gradient sums, or the full state, from the stateServers of other nodes.
// Only the trainer's goroutine uses it, except for reading needsPause.
type fetcher struct {
	links     Links
	updater   *updater
	liveness  *liveness
	activity  *Activity
	sliceSize int           // parameters per slice
	partial   *partialState // the state that is being fetched, or nil
	applyTime time.Duration // artificial delay before a fetched sum is applied, for tests
	window    requestWindow

	received   atomic.Int64 // total bytes received, of gradient sums and state slices
	needsPause atomic.Int64 // a time.Duration: how long the members must pause for this node to catch up, or 0
}

// proof identifies a state, so that a node can verify the copy that it has fetched or computed.
type proof struct {
	step      uint64
	digest    [32]byte             // State.Digest
	checksums checkpoint.Checksums // those of the weights and the optimizer's moments
}

// The answer to a request for a gradient sum or a slice of the state consists of the version (1 byte), the step
// (8), the digest (32) and the state's checksums (24) after that step, the total size (8), and the data. An answer
// without data means that the peer cannot serve the request now.
const (
	answerVersion = 3
	answerHeader  = 1 + 8 + 32 + 24 + 8
)

// dataAnswer is a decoded answer to a request for a gradient sum or a slice of the state.
type dataAnswer struct {
	at    proof
	data  []byte
	total int64 // size in bytes of the whole sum or slice, of which data may be a chunk
}

// encodeAnswer encodes an answer with at most chunkSize bytes of data, from offset off.
func encodeAnswer(at proof, data []byte, off int64) []byte {
	if off < 0 || off > int64(len(data)) {
		data = nil
		off = 0
	}

	chunk := data[off:min(int64(len(data)), off+chunkSize)]
	b := make([]byte, 0, answerHeader+len(chunk))
	b = append(b, answerVersion)
	b = binary.LittleEndian.AppendUint64(b, at.step)
	b = append(b, at.digest[:]...)
	b = at.checksums.Append(b)
	b = binary.LittleEndian.AppendUint64(b, uint64(len(data)))

	return append(b, chunk...)
}

// request sends a request for data to a member, and decodes its answer.
func (f *fetcher) request(ctx context.Context, peer roster.Member, verb string, request any) (dataAnswer, error) {
	payload, err := json.Marshal(request)
	if err != nil {
		return dataAnswer{}, err
	}

	// The timeout is long, because the network may be slow. If the peer dies, ctx ends earlier.
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()

	b, err := f.links.Request(ctx, peer, verb, payload)
	if err != nil {
		return dataAnswer{}, err
	}
	f.liveness.noteAnswer(peer.ID)

	if len(b) < answerHeader || b[0] != answerVersion {
		return dataAnswer{}, fmt.Errorf("fetch a %s from %v: its answer of %d bytes is not of version %d",
			verb, peer.ID, len(b), answerVersion)
	}

	answer := dataAnswer{
		at: proof{
			step:      binary.LittleEndian.Uint64(b[1:]),
			digest:    [32]byte(b[9:]),
			checksums: checkpoint.ReadChecksums(b[41:]),
		},
		total: int64(binary.LittleEndian.Uint64(b[65:])),
		data:  b[answerHeader:],
	}

	if len(answer.data) > 0 {
		f.liveness.work.Add(1)
		f.received.Add(int64(len(answer.data)))
	}
	return answer, nil
}

// chunkSize is the number of bytes of a gradient sum in one answer. It is well below the message size limit, and
// small enough not to delay heartbeats.
const chunkSize = 512 << 10

// sumRequest asks for the chunk of a step's encoded gradient sum that starts at the byte offset Off.
type sumRequest struct {
	Step uint64 `json:"step"`
	Off  int64  `json:"off"`
}

// errNotKept says that a peer no longer has the requested sum.
var errNotKept = errors.New("the peer no longer has it")

// fetchedSum is a step's gradient sum, with the hashes of the state that applying it must produce. The sum is in its
// canonical encoding, which is the same bytes on every node.
type fetchedSum struct {
	at        proof
	canonical []byte
}

// eachSum calls apply for the gradient sum of each step in [first, last], in order. It prefetches the next sum
// while apply runs. A node therefore keeps up with the members if the transfer and the update each take less time
// than a step, even if together they take more.
func (f *fetcher) eachSum(ctx context.Context, from []roster.Member, first, last uint64, apply func(fetchedSum) error) error {
	var fetching errgroup.Group
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	sums := make(chan fetchedSum) // The channel is unbuffered, so that at most two sums are in memory.
	fetching.Go(func() error {
		defer close(sums)

		for step := first; step <= last; step++ {
			at, canonical, err := f.fetchSum(ctx, from, step)
			if err != nil {
				return err
			}

			select {
			case sums <- fetchedSum{at: at, canonical: canonical}:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		return nil
	})

	for sum := range sums {
		if err := apply(sum); err != nil {
			cancel()
			_ = fetching.Wait() // The sum that is being fetched is no longer needed.
			return err
		}
	}
	return fetching.Wait()
}

// parse checks a fetched sum, and prepares it for the update.
func (f *fetcher) parse(sum fetchedSum) (*gradientSum, error) {
	time.Sleep(f.applyTime)
	return f.updater.parseSum(sum.at.step, sum.canonical)
}

// fetchSum fetches the encoded gradient sum of a step and the proof of the resulting state, trying each member in
// turn. The error is errNotKept only if no member has the sum any more.
func (f *fetcher) fetchSum(ctx context.Context, from []roster.Member, step uint64) (proof, []byte, error) {
	failure := errNotKept
	for _, peer := range from {
		at, canonical, err := f.fetchCanonical(ctx, peer, from, step)
		if err == nil {
			return at, canonical, nil
		}

		// errNotKept must mean that no member has the sum. A member that failed in another way, such as a timeout,
		// may still have it, so the first such error takes precedence.
		if errors.Is(failure, errNotKept) {
			failure = fmt.Errorf("fetch the sum of step %d from %v: %w", step, peer.ID, err)
		}
	}

	return proof{}, nil, failure
}

// fetchCanonical fetches an encoded gradient sum. The first chunk comes from peer, and gives the total size. The
// other chunks are requested concurrently from all members, so that no single member is slowed down much.
func (f *fetcher) fetchCanonical(ctx context.Context, peer roster.Member, all []roster.Member, step uint64) (proof, []byte, error) {
	first, err := f.request(ctx, peer, verbSum, sumRequest{Step: step, Off: 0})
	if err != nil {
		return proof{}, nil, err
	}

	at := first.at
	total := first.total
	maxSize := int64(f.updater.size())*5 + 1<<20 // This is an upper bound for any valid sum.
	switch {
	case total == 0 && at.step < step:
		return at, nil, fmt.Errorf("it is still at step %d", at.step)
	case total == 0:
		return at, nil, errNotKept
	case at.step != step || total > maxSize || int64(len(first.data)) != min(total, chunkSize):
		return at, nil, fmt.Errorf("an answer with %d of %d bytes of step %d does not fit", len(first.data), total, at.step)
	}

	canonical := make([]byte, total)
	copy(canonical, first.data)
	if len(first.data) == len(canonical) {
		return at, canonical, nil
	}

	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	var requested atomic.Int64
	f.window.run(func(int, bool) bool {
		i := requested.Add(1)
		request := sumRequest{Step: step, Off: i * chunkSize}
		if request.Off >= total || ctx.Err() != nil {
			return false
		}
		chunk := canonical[request.Off:min(request.Off+chunkSize, total)]

		// Spread the chunks over the members, round-robin. If one fails, ask peer, which is known to have had the sum.
		other := all[int(i)%len(all)]
		err := f.fetchChunk(ctx, other, request, chunk)
		if err != nil && other.ID != peer.ID {
			err = f.fetchChunk(ctx, peer, request, chunk)
		}
		if err != nil {
			fail(err)
			return false
		}
		return true
	})

	return at, canonical, context.Cause(ctx)
}

// fetchChunk fills chunk with a part of a sum.
func (f *fetcher) fetchChunk(ctx context.Context, peer roster.Member, request sumRequest, chunk []byte) error {
	answer, err := f.request(ctx, peer, verbSum, request)
	if err != nil {
		return err
	}
	if len(answer.data) != len(chunk) {
		return errNotKept
	}

	copy(chunk, answer.data)
	return nil
}
