package serve

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"sync"
)

// maxConnections bounds the memory and the descriptors of clients that are silent or idle.
const maxConnections = 512

// connections makes room for each new connection. It closes one that has no admitted request: the oldest of the address with
// the most. There always is one, because maxRequests is smaller than maxConnections.
type connections struct {
	mu       sync.Mutex // guards the fields below, and those of each connection
	open     map[net.Conn]*connection
	accepted uint64
}

type connection struct {
	address string
	number  uint64
	busy    bool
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

func (cs *connections) closeOne() {
	count := map[string]int{}
	for _, c := range cs.open {
		count[c.address]++
	}
	var victim net.Conn
	for conn, c := range cs.open {
		v := cs.open[victim]
		if !c.busy && (v == nil || cmp.Or(count[c.address]-count[v.address], cmp.Compare(v.number, c.number)) > 0) {
			victim = conn
		}
	}
	delete(cs.open, victim)
	if secure, ok := victim.(*tls.Conn); ok { // its own Close writes, and may wait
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

// setBusy says whether the connection of a request must stay open.
func (cs *connections) setBusy(r *http.Request, busy bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c, ok := r.Context().Value(connectionKey{}).(*connection); ok {
		c.busy = busy
	}
}

// addressOf returns the IP address in host:port. For IPv6 that is its /64, which one machine can have to itself.
func addressOf(remote string) string {
	withPort, _ := netip.ParseAddrPort(remote) // a TCP connection has one
	ip := withPort.Addr().Unmap()
	if ip.Is6() {
		return netip.PrefixFrom(ip, 64).Masked().String()
	}
	return ip.String()
}
