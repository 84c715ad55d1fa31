package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"carillon/cluster/pki"
	"carillon/internal/wait"
)

// hubConn is a connection to one coordinator.
type hubConn struct {
	addr       string
	nc         *nats.Conn
	dialer     *abortableDialer
	lastError  atomic.Pointer[error] // why the coordinator could not be reached
	server     serverName
	madeAtLoss uint64 // how many TCP connections the dialer had opened when the last working one was lost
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
	// refusalsPerDoubling is the number of consecutive refusals after which the redial delay doubles. It is more than
	// one, because a busy coordinator may refuse a few connections.
	refusalsPerDoubling = 4
	// maxDoublings keeps the shift in redialDelay from overflowing.
	maxDoublings = 10
)

// redialDelay returns the pause before an attempt to connect. Attempts count from 1 after each lost connection.
// The pause stays short while a coordinator is down, because it may be back at any moment. The pause grows
// while a coordinator accepts connections, but refuses this process.
func (h *hubConn) redialDelay(attempt int) time.Duration {
	made := h.dialer.made.Load()
	if attempt == 1 {
		h.madeAtLoss = made
	}

	// Each TCP connection opened since the loss has reached the coordinator, but has failed in the handshake.
	refusals := made - h.madeAtLoss
	doublings := min(refusals/refusalsPerDoubling, maxDoublings)
	return min(redialInterval<<doublings, maxRedialInterval)
}

// recordErrors returns an option that makes nats.go store its errors in h.lastError, instead of printing them.
func (h *hubConn) recordErrors() nats.Option {
	return func(o *nats.Options) error {
		o.AsyncErrorCB = func(_ *nats.Conn, _ *nats.Subscription, err error) { h.lastError.Store(&err) }
		o.ReconnectErrCB = func(_ *nats.Conn, err error) { h.lastError.Store(&err) }
		return nil
	}
}

// connectTimeout is how long RequestAll waits for each connection.
const connectTimeout = time.Second

func (h *hubConn) awaitConnection(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	for !h.nc.IsConnected() {
		if !wait.Sleep(ctx, connectTimeout/50, nil) {
			return
		}
	}
}

// notConnectedError returns an error with the reason, if it is known.
func (h *hubConn) notConnectedError() error {
	if err := h.lastError.Load(); err != nil {
		return fmt.Errorf("not connected: %w", *err)
	}
	return errors.New("not connected")
}

// request sends one request, and waits at most timeout, even if the coordinator does not read. If the
// connection breaks, request fails at once, because the answer would never come.
func (h *hubConn) request(ctx context.Context, timeout time.Duration, subject string, data []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	broken := h.nc.StatusChanged(nats.RECONNECTING, nats.CLOSED)
	monitorDone := make(chan struct{})
	go func() {
		defer close(monitorDone)
		if _, ok := <-broken; ok {
			cancel()
		}
	}()
	defer func() {
		h.nc.RemoveStatusListener(broken) // This closes the channel.
		<-monitorDone
	}()

	if !h.nc.IsConnected() {
		return nil, h.notConnectedError()
	}
	msg, err := h.nc.RequestWithContext(ctx, subject, data)
	if err != nil {
		return nil, err
	}
	return msg.Data, nil
}
