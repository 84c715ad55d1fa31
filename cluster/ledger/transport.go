package ledger

import (
	"sync"

	"github.com/hashicorp/raft"
)

// transport wraps raft's transport with a Close that waits for heartbeats. Raft 1.8.0 handles them on the
// transport's goroutines, for which its Shutdown does not wait. A heartbeat of a new term writes to the log, and
// panics if the log is closed.
type transport struct {
	*raft.NetworkTransport
	heartbeats sync.RWMutex // read-locked while a heartbeat is handled
}

// SetHeartbeatHandler implements raft.Transport.
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		t.heartbeats.RLock()
		defer t.heartbeats.RUnlock()
		if !t.IsShutdown() {
			handle(rpc)
		}
	})
}

// Close closes the listener and the connections. After it, no heartbeat is handled.
func (t *transport) Close() error {
	t.heartbeats.Lock()
	defer t.heartbeats.Unlock()
	t.CloseStreams()
	return t.NetworkTransport.Close()
}
