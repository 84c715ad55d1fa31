package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"carillon/cluster/pki"
	"carillon/internal/timeouts"
	"carillon/internal/wait"
)

// hubConn keeps a connection to one coordinator. It does not leave reconnecting to nats.go, which holds its lock while it dials, so
// that every call would wait for a coordinator that is silent.
type hubConn struct {
	addr      string
	current   atomic.Pointer[hubSession] // the newest connection, which may have ended; nil before the first
	lastError atomic.Pointer[error]      // why the coordinator could not be reached
	tried     chan struct{}              // closed when the first attempt to connect has ended
	server    serverName
}

// hubSession is one connection to a coordinator.
type hubSession struct {
	nc     *nats.Conn
	dialer *abortableDialer // its context ends with the connection
}

// serverName remembers the name in the server's certificate from the last TLS handshake. It is used instead of
// nats.go's TLSConnectionState, which has data races.
type serverName struct{ name atomic.Pointer[pki.Name] }

func (n *serverName) store(s tls.ConnectionState) error {
	if name, ok := clientName(&s); ok {
		n.name.Store(&name)
	}
	return nil
}

func (n *serverName) isRevoked(revoked func(pki.Name) bool) bool {
	name := n.name.Load()
	return name != nil && revoked(*name)
}

const (
	// redialInterval is the time between two attempts to reach a coordinator.
	redialInterval = timeouts.MinHeartbeatInterval
	// maxRedialInterval caps the backoff when a coordinator keeps refusing this process.
	maxRedialInterval = timeouts.Network / 2

	// refusalsPerDoubling is the number of consecutive refusals after which the redial delay doubles. It is more than
	// one, because a busy coordinator may refuse a few connections.
	refusalsPerDoubling = 4
	// maxDoublings keeps the shift in redialDelay from overflowing.
	maxDoublings = 10
)

// redialDelay returns the pause before an attempt to connect. It stays short while a coordinator is down, because it may be back at
// any moment. It grows while a coordinator accepts TCP connections, but refuses this process.
func redialDelay(refusals int) time.Duration {
	return min(redialInterval<<min(refusals/refusalsPerDoubling, maxDoublings), maxRedialInterval)
}

// run keeps the coordinator connected until ctx ends. It calls subscribe with each new connection.
func (h *hubConn) run(ctx context.Context, opts []nats.Option, subscribe func(*nats.Conn)) {
	markTried := sync.OnceFunc(func() { close(h.tried) })
	defer markTried()

	for refusals := 0; ctx.Err() == nil; wait.Sleep(ctx, redialDelay(refusals), nil) {
		dialer := newDialer(func(error) {})
		onClose := nats.ClosedHandler(func(*nats.Conn) { dialer.abort() })

		nc, err := dialer.connect(ctx, h.addr, slices.Concat(opts, []nats.Option{keepalive, onClose})...)
		if err != nil {
			h.lastError.Store(&err)
			markTried()

			refusals++
			if isDown := dialer.conn.Load() == nil; isDown {
				refusals = 0
			}
			continue
		}

		subscribe(nc)
		h.current.Store(&hubSession{nc: nc, dialer: dialer})
		h.lastError.Store(nil)
		markTried()
		refusals = 0

		select {
		case <-dialer.ctx.Done():
		case <-ctx.Done():
		}
		dialer.abort()
		nc.Close()
	}
}

// session returns the open connection. It waits only for the first attempt to connect.
func (h *hubConn) session(ctx context.Context) (*hubSession, error) {
	select {
	case <-h.tried:
	case <-ctx.Done():
	}

	if s := h.current.Load(); s != nil && s.dialer.ctx.Err() == nil {
		return s, nil
	}
	if err := h.lastError.Load(); err != nil {
		return nil, fmt.Errorf("not connected: %w", *err)
	}
	return nil, errors.New("not connected")
}

// disconnect ends the open connection, if there is one. run then dials again.
func (h *hubConn) disconnect() {
	if s := h.current.Load(); s != nil {
		s.dialer.abort()
	}
}

// request sends one request, and waits for the answer for at most timeouts.Network. If the connection breaks, it fails at once.
func (h *hubConn) request(ctx context.Context, subject string, data []byte) ([]byte, error) {
	s, err := h.session(ctx)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, timeouts.Network)
	defer cancel()

	msg, err := s.nc.RequestWithContext(ctx, subject, data)
	if err != nil {
		return nil, err
	}
	return msg.Data, nil
}
