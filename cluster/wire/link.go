package wire

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"carillon/internal/timeouts"
	"carillon/job"
)

// Peer is a node and its address.
type Peer struct {
	ID   job.NodeID
	Addr string // "nats://host:port", or "hub://host:port" if a coordinator relays for the peer
}

// isRelayed reports whether the peer is reached through a coordinator.
func (p Peer) isRelayed() bool { return strings.HasPrefix(p.Addr, relayScheme) }

// noRespondersReason explains why nobody answers at the peer's address.
func (p Peer) noRespondersReason() string {
	if p.isRelayed() {
		return "it is not connected to this coordinator"
	}
	return "another process listens there"
}

// ignoreErrors keeps nats.go from printing errors on stderr. Callers get the errors that
// matter, or notice that the connection has ended.
var ignoreErrors = nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})

// link is a connection to another node, or to the coordinator through which it is
// reached. It does not reconnect.
type link struct {
	peer   Peer
	nc     *nats.Conn
	dialer *abortableDialer
	rtt    time.Duration // the handshake's round-trip time
	frames string        // the NATS subject for all-reduce data; "" if the link carries only requests

	mu       sync.Mutex // guards the fields below
	err      error      // why the link ended, or nil while it is open
	onBroken func(error)
}

// dialLink connects to peer, and checks that the process at that address is really the peer, and has the same
// protocol version. The link breaks if a write blocks for longer than maxBlocked.
func dialLink(ctx context.Context, cfg Config, peer Peer, maxBlocked time.Duration) (*link, error) {
	l := &link{peer: peer}
	l.dialer = newDialer(l.handleError)

	url, opts := cfg.dialOptions(peer)
	opts = append(opts, nats.CustomInboxPrefix(peerInboxPrefix(cfg.Self, peer.ID)), nats.NoEcho(), nats.FlusherTimeout(maxBlocked))
	nc, err := l.dialer.connect(ctx, url, opts...)
	if err != nil {
		return nil, withCause(ctx, fmt.Errorf("connect to %s at %s: %w", peer.ID, peer.Addr, err))
	}
	l.nc = nc

	if err := l.handshake(ctx, handshakeSubject(cfg.Job, peer.ID, cfg.Self)); err != nil {
		l.close()
		return nil, withCause(ctx, fmt.Errorf("handshake with %s at %s: %w", peer.ID, peer.Addr, err))
	}
	return l, nil
}

// handshake requests the peer's version, and measures the round trip.
func (l *link) handshake(ctx context.Context, subject string) error {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Network)
	defer cancel()

	start := time.Now()
	msg, err := l.nc.RequestWithContext(ctx, subject, nil)
	if errors.Is(err, nats.ErrNoResponders) {
		return fmt.Errorf("%s: %w", l.peer.noRespondersReason(), err)
	}
	if err != nil {
		return err
	}
	if len(msg.Data) != 2 {
		return fmt.Errorf("its version has %d bytes, expected 2", len(msg.Data))
	}

	l.rtt = time.Since(start)
	if v := binary.LittleEndian.Uint16(msg.Data); v != Version {
		return fmt.Errorf("it has message version %d, this node %d; run one version of carillon on all nodes", v, Version)
	}
	return nil
}

// setOnBroken sets the function to call when the connection breaks. If it is broken
// already, the function is called at once.
func (l *link) setOnBroken(onBroken func(error)) {
	l.mu.Lock()
	err := l.err
	l.onBroken = onBroken
	l.mu.Unlock()
	if err != nil && onBroken != nil {
		onBroken(err)
	}
}

// handleError marks the link as broken, and passes its first error to onBroken.
func (l *link) handleError(err error) {
	l.mu.Lock()
	if l.err == nil {
		l.err = fmt.Errorf("connection to %s broke: %w", l.peer.ID, err)
	}
	onBroken := l.onBroken
	firstErr := l.err
	l.mu.Unlock()

	if onBroken != nil {
		onBroken(firstErr)
	}
}

func (l *link) alive() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err == nil
}

// abort ends the link without a call of onBroken.
func (l *link) abort(reason error) {
	l.mu.Lock()
	if l.err == nil {
		l.err = reason
	}
	l.onBroken = nil
	l.mu.Unlock()
	l.dialer.abort()
}

// close aborts the link and frees its memory. It never blocks.
func (l *link) close() {
	l.abort(errClosed)
	l.nc.Close()
}

// abortIfSilent breaks the link unless anything arrives on it within timeouts.Network, or stop is called. The next request then
// gets a new connection, and does not wait for TCP's retransmission after an outage.
func (l *link) abortIfSilent() (stop func() bool) {
	before := l.dialer.received.Load()
	return time.AfterFunc(timeouts.Network, func() {
		if l.dialer.received.Load() == before {
			l.dialer.abort()
		}
	}).Stop
}
