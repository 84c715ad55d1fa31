package ledger

import (
	"errors"
	"io"
	"syscall"

	"github.com/hashicorp/raft"
)

// transport sends heartbeats through raft's main loop, like all other requests. On the fast path of raft 1.7.3, they race with
// elections, which can leave the voters without a leader forever, and with the shutdown.
type transport struct{ *raft.NetworkTransport }

// SetHeartbeatHandler implements raft.Transport, which allows ignoring the handler.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	return skipClosed(func() error { return t.NetworkTransport.RequestVote(id, to, q, r) })
}

// RequestPreVote implements raft.WithPreVote.
func (t *transport) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse,
) error {
	return skipClosed(func() error { return t.NetworkTransport.RequestPreVote(id, to, q, r) })
}

// skipClosed repeats a request that has met a closed connection. The pool keeps those of a voter that has restarted, and a candidate
// asks only once, so each would cost an election timeout.
func skipClosed(request func() error) error {
	err := request()
	for range maxPool {
		if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
			err = request()
		}
	}
	return err
}

// Close closes the listener and the connections.
func (t *transport) Close() error {
	t.CloseStreams()
	return t.NetworkTransport.Close()
}
