package ledger

import (
	"sync"

	"github.com/hashicorp/raft"
)

// transport wraps raft's transport with a Close that waits for running heartbeat handlers. Raft 1.8.0 runs them on
// the transport's goroutines, and its Shutdown does not wait for them. A heartbeat of a new term writes to the log,
// so a handler that outlived Close could panic on the closed log.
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
