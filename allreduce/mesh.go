package allreduce

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/job"
)

// Phase is a part of the communication in a step. The numbers are sent to other nodes, so
// never change them.
type Phase uint8

// These are the phases of a step. Except for PhaseOutputs, which comes first, they happen in this order.
const (
	PhaseExponents Phase = 1 // Agree: exponents, counters and rank 0's directive
	PhaseReduce    Phase = 2 // Sum: partial sums go to the rank that adds up that piece of the vector
	PhaseGather    Phase = 3 // Sum: each finished piece goes to all ranks
	PhaseEval      Phase = 4 // SumCounters: the counters of an evaluation
	PhaseOutputs   Phase = 5 // AllGather: the outputs of a forward pass
)

// String returns the phase's name in logs and errors.
func (p Phase) String() string {
	switch p {
	case PhaseExponents:
		return "exponents"
	case PhaseReduce:
		return "reduce-scatter"
	case PhaseGather:
		return "all-gather"
	case PhaseEval:
		return "eval"
	case PhaseOutputs:
		return "outputs"
	}
	return fmt.Sprintf("phase %d", uint8(p))
}

// Hop identifies one round of messages between the ranks within a step, that is, one call to Mesh.Exchange.
type Hop struct {
	Phase   Phase
	N       uint16 // index of the hop within its phase
	Segment uint32 // index of the vector's segment
}

// Channel returns the channel of the hop's messages, in [0, Channels).
func (h Hop) Channel() int { return int(h.Segment % Channels) }

// String returns the hop's name in logs and errors.
func (h Hop) String() string {
	if h.Segment > 0 {
		return fmt.Sprintf("%v hop %d of segment %d", h.Phase, h.N, h.Segment)
	}
	return fmt.Sprintf("%v hop %d", h.Phase, h.N)
}

// ErrStalled says that no rank has made progress for too long.
var ErrStalled = errors.New("no progress")

// Mesh connects a node with all ranks of one roster. Every rank calls the same functions of
// this package in the same order, from one goroutine. Package wire implements Mesh on NATS,
// and ringtest in memory.
type Mesh interface {
	// Rank returns this node's index in the roster.
	Rank() int

	// Size returns the number of ranks, which is at least 1.
	Size() int

	// ID returns the ID of a rank's node, for error messages.
	ID(rank int) job.NodeID

	// Exchange sends each non-nil out[r] to rank r, and receives one message from each rank
	// listed in the argument from. in[r] is the message of rank r, or nil if r is not listed.
	// len(out) and len(in) equal Size(), and no message is empty. Sends and receives run
	// concurrently, so ranks that all call Exchange cannot deadlock. Exchanges on different
	// channels may run at the same time.
	//
	// The caller may modify out once Exchange has returned. The received messages are valid
	// until the next exchange on the hop's channel begins.
	//
	// The error wraps ctx's error if ctx ends first. It also wraps a PeerError for each rank that
	// is suspected of causing the failure, such as one whose message exceeds the limit, in bytes.
	// If ctx ends with its deadline or with the cause ErrStalled, all ranks that Exchange is still
	// waiting for are suspected.
	Exchange(ctx context.Context, hop Hop, out [][]byte, from []int, limit int) (in [][]byte, err error)
}

// Algorithm is an all-reduce algorithm. All algorithms give the same bits.
type Algorithm uint8

// The numbers of the algorithms are sent with rank 0's directive, so never change them.
const (
	Auto    Algorithm = 0 // chosen by the size of the vector and the number of ranks
	Ring    Algorithm = 1 // each of N ranks sends only to the next: 2(N-1) hops, with the least traffic at any moment
	TwoShot Algorithm = 2 // each rank adds up one piece of the vector, and sends the result to all: two hops
	FanOut  Algorithm = 3 // each rank sends its whole vector to all: one hop
)

var algorithmNames = [...]string{Auto: "auto", Ring: "ring", TwoShot: "twoshot", FanOut: "fanout"}

// String returns the algorithm's name in a recipe.
func (a Algorithm) String() string {
	if int(a) < len(algorithmNames) {
		return algorithmNames[a]
	}
	return fmt.Sprintf("algorithm %d", uint8(a))
}

// ParseAlgorithm is the inverse of String.
func ParseAlgorithm(name string) (Algorithm, error) {
	if i := slices.Index(algorithmNames[:], name); i >= 0 {
		return Algorithm(i), nil
	}
	return 0, fmt.Errorf("algorithm %q is not one of auto, ring, twoshot, fanout", name)
}
