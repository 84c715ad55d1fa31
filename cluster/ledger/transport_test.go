package ledger

import (
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"carillon/internal/testtool"
)

func TestCloseWaitsForAHeartbeat(t *testing.T) {
	t.Parallel()
	ls := voters(t, peers(t, 3), t.TempDir())
	follower := ls[(leader(t, ls)+1)%3]

	began := make(chan struct{})
	closed := make(chan struct{})
	written := make(chan error, 1)
	writeLate := sync.OnceFunc(func() {
		close(began)
		select {
		case <-closed:
		case <-time.After(200 * time.Millisecond): // A Close that does not wait would have returned by now.
		}
		written <- follower.disk.SetUint64([]byte("test"), 1)
	})

	follower.transport.SetHeartbeatHandler(func(raft.RPC) { writeLate() })
	follower.Resign("") // The follower may have been elected since.
	testtool.Receive(t, began)

	if err := follower.Close(); err != nil {
		t.Error(err)
	}
	close(closed)
	if err := testtool.Receive(t, written); err != nil {
		t.Errorf("a heartbeat that began before Close cannot write: %v", err)
	}
}
