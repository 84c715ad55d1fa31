package allreduce

import (
	"context"
	"fmt"

	"carillon/job/rng"
)

// Sum all-reduces a vector: it adds up the vectors of all ranks and, with a stochastic codec, requantizes the result.
// On return, sum and exps are the same on every rank.
//
// exps must be the exponents from Agree. alg, q and noise (rng.NewKey(seed, rng.ForRequantize, step)) must be
// equal on every rank. After an error, sum and exps must be discarded. Sum stops waiting when ctx ends.
func Sum(ctx context.Context, m Mesh, alg Algorithm, q Quantizer, sum []int32, exps []byte, noise rng.Key) error {
	if Blocks(len(sum)) != len(exps) {
		return lengthError("sum", len(sum), len(exps))
	}

	if m.Size() == 1 {
		q.Requantize(sum, exps, noise, 0)
		return nil
	}

	if alg == Auto {
		alg = choose(m.Size(), presentBlocks(exps)*Block)
	}
	return eachSegment(ctx, m, exps, func(ctx context.Context, s segment) error {
		return s.sum(ctx, alg, q, blocks(sum, s.from, s.to), exps[s.from:s.to], noise)
	})
}

// sum all-reduces one segment. The segment is divided into pieces, each owned by one rank. The owner gets the total
// of its piece, requantizes it, and distributes the result to the other ranks.
func (s segment) sum(ctx context.Context, alg Algorithm, q Quantizer, sum []int32, exps []byte, noise rng.Key) error {
	owners := s.Size()
	me := s.Rank()
	if alg == FanOut {
		// With FanOut, every rank adds up the whole segment itself, so it acts as the owner of a single piece.
		owners = 1
		me = 0
	}
	p := partition(exps, owners)
	p.messages = s.messages

	if err := algorithms[alg].reduce(ctx, s, p, sum); err != nil {
		return err
	}

	from, to := p.Range(me)
	q.Requantize(blocks(sum, from, to), exps[from:to], noise, s.from+from)

	return algorithms[alg].gather(ctx, s, p, sum, exps)
}

// algorithms has the two phases of each algorithm.
var algorithms = [...]struct {
	// reduce adds up the piece that each rank owns, in place. The other pieces must not be used afterwards.
	reduce func(ctx context.Context, m Mesh, p pieces, sum []int32) error

	// gather copies each rank's own piece of sum and exps to all ranks. exps may differ from Agree's: Requantize
	// can raise an exponent, and sets it to 0 for a block of zeros.
	gather func(ctx context.Context, m Mesh, p pieces, sum []int32, exps []byte) error
}{
	Ring:    {reduce: ringReduce, gather: ringGather},
	TwoShot: {reduce: twoShotReduce, gather: twoShotGather},
	FanOut:  {reduce: fanOutReduce, gather: fanOutGather},
}

// maxFanOutValues is the number of values that a rank may send in total before TwoShot is preferred to FanOut.
const maxFanOutValues = 1 << 15

// choose returns the default algorithm for a vector. values is its length without the all-zero blocks, which are not
// sent. FanOut saves a hop, but sends more data. Ring is never chosen: it has more hops than TwoShot, and was never
// clearly faster (BenchmarkSum of package wire).
func choose(ranks, values int) Algorithm {
	if values*(ranks-1) <= maxFanOutValues {
		return FanOut
	}
	return TwoShot
}

// exchange makes one hop: it sends out[r] to each rank r, and calls handle with the message of each rank in the list
// "from". limit is the maximum size of a received message in bytes. An error from handle is wrapped in a PeerError
// that names the message's sender.
func exchange(ctx context.Context, m Mesh, hop Hop, out [][]byte, from []int, limit int, handle func(rank int, msg []byte) error) error {
	in, err := m.Exchange(ctx, hop, out, from, limit)
	if err != nil {
		return fmt.Errorf("%v: %w", hop, err)
	}

	for _, r := range from {
		if err := handle(r, in[r]); err != nil {
			peerErr := &PeerError{Rank: r, ID: m.ID(r), Err: fmt.Errorf("invalid message: %w", err)}
			return fmt.Errorf("%v: %w", hop, peerErr)
		}
	}
	return nil
}

// others returns all ranks but this one.
func others(m Mesh) []int {
	ranks := make([]int, 0, m.Size()-1)
	for r := range m.Size() {
		if r != m.Rank() {
			ranks = append(ranks, r)
		}
	}
	return ranks
}

// toAll returns the outgoing messages of an exchange that sends msg to all other ranks.
func toAll(m Mesh, msg []byte) [][]byte {
	out := make([][]byte, m.Size())
	for _, r := range others(m) {
		out[r] = msg
	}
	return out
}
