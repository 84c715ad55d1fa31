package serve

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"sync"
)

// maxConnections bounds the memory and the file descriptors that idle clients can tie up.
const maxConnections = 512

// connections limits the number of open connections. At the limit, each new connection evicts one that is not busy with
// an authorized request. There always is one to evict, because the limit on concurrent requests (maxRequests) is lower.
type connections struct {
	mu       sync.Mutex // guards the fields below, and the fields of each connection
	open     map[net.Conn]*connection
	accepted uint64
}

type connection struct {
	address string
	number  uint64 // a sequence number; lower is older
	busy    bool   // whether an authorized request is in progress
}

type connectionKey struct{}

// add implements http.Server.ConnContext.
func (cs *connections) add(ctx context.Context, conn net.Conn) context.Context {
	cs.mu.Lock()
	defer cs.mu.Unlock()

	if len(cs.open) >= maxConnections {
		cs.closeOne()
	}

	cs.accepted++
	cs.open[conn] = &connection{address: addressOf(conn.RemoteAddr().String()), number: cs.accepted}
	return context.WithValue(ctx, connectionKey{}, cs.open[conn])
}

// closeOne closes a connection that is not busy: the oldest from the address with the most connections. The caller
// holds cs.mu.
func (cs *connections) closeOne() {
	count := map[string]int{}
	for _, c := range cs.open {
		count[c.address]++
	}
	closesBefore := func(a, b *connection) bool {
		if count[a.address] != count[b.address] {
			return count[a.address] > count[b.address]
		}
		return a.number < b.number
	}

	var victim net.Conn
	for conn, c := range cs.open {
		if c.busy {
			continue
		}
		if victim == nil || closesBefore(c, cs.open[victim]) {
			victim = conn
		}
	}
	delete(cs.open, victim)

	// Closing a TLS connection writes an alert, which may block, so close the underlying connection.
	if secure, ok := victim.(*tls.Conn); ok {
		victim = secure.NetConn()
	}
	_ = victim.Close()
}

// onState implements http.Server.ConnState.
func (cs *connections) onState(conn net.Conn, state http.ConnState) {
	cs.mu.Lock()
	defer cs.mu.Unlock()

	if state == http.StateClosed {
		delete(cs.open, conn)
	}
}

// setBusy marks a request's connection as busy, which protects it from eviction, or clears the mark.
func (cs *connections) setBusy(r *http.Request, busy bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()

	if c, ok := r.Context().Value(connectionKey{}).(*connection); ok {
		c.busy = busy
	}
}

// addressOf returns the IP address in host:port, which identifies a client. For IPv6 it returns the /64 prefix, because
// one machine can use all addresses with that prefix.
func addressOf(remote string) string {
	withPort, _ := netip.ParseAddrPort(remote) // The address of a TCP connection always parses.
	ip := withPort.Addr().Unmap()
	if ip.Is6() {
		return netip.PrefixFrom(ip, 64).Masked().String()
	}
	return ip.String()
}
