package ledger

import "github.com/hashicorp/raft"

// transport sends heartbeats through raft's main loop, like all other requests. On the fast path of raft 1.8.0, they race with
// elections, which can leave the voters without a leader forever, and with the shutdown.
type transport struct{ *raft.NetworkTransport }

// SetHeartbeatHandler implements raft.Transport, which allows ignoring the handler.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

// Close closes the listener and the connections.
func (t *transport) Close() error {
	t.CloseStreams()
	return t.NetworkTransport.Close()
}
