package allreduce

import (
	"fmt"

	"carillon/job"
)

// PeerError is a failed exchange for which one peer is suspected, as far as this node can
// see: the peer cannot be reached, its connection broke, it was too slow, or its message is
// missing, damaged or invalid. An error of Mesh.Exchange wraps one for each such peer.
type PeerError struct {
	Rank int
	ID   job.NodeID
	Err  error
}

// Error names the rank and what happened.
func (e *PeerError) Error() string {
	return fmt.Sprintf("rank %d (%s): %v", e.Rank, e.ID, e.Err)
}

// Unwrap returns the underlying error.
func (e *PeerError) Unwrap() error { return e.Err }

// Suspects returns the nodes that are suspected of causing err: the ID of each PeerError that err wraps, in order.
func Suspects(err error) []job.NodeID {
	switch e := err.(type) {
	case *PeerError:
		return []job.NodeID{e.ID}
	case interface{ Unwrap() []error }:
		var ids []job.NodeID
		for _, inner := range e.Unwrap() {
			ids = append(ids, Suspects(inner)...)
		}
		return ids
	case interface{ Unwrap() error }:
		return Suspects(e.Unwrap())
	}
	return nil
}
