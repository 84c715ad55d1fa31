package ledger

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"carillon/cluster/pki"
	"carillon/internal/timeouts"
)

// stream is raft's network layer between the coordinators: TCP, with mutual TLS 1.3 if they have certificates.
type stream struct {
	net.Listener
	identity *pki.Identity     // this coordinator's certificate and key; nil disables TLS
	addr     address           // the address at which the other coordinators reach this one
	preamble [sha256.Size]byte // hash of the ledger and protocol versions; the first bytes of each connection

	ctx    context.Context // ends with shutDown
	cancel context.CancelFunc

	mu          sync.Mutex // guards the fields below
	conns       map[*handshakeConn]bool
	silentUntil time.Time // Connections are refused until this time.
}

var _ raft.StreamLayer = (*stream)(nil)

// address is HOST:PORT; the host may be a name.
type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }

func listen(addr, advertised string, identity *pki.Identity) (*stream, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}

	s := &stream{Listener: l, identity: identity, addr: address(advertised), conns: map[*handshakeConn]bool{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// Addr returns the address that other coordinators use.
func (s *stream) Addr() net.Addr { return s.addr }

// Accept returns the next connection. It does not wait for the TLS handshake, so that a slow client delays only
// itself.
func (s *stream) Accept() (net.Conn, error) {
	for {
		c, err := s.Listener.Accept()
		if err != nil {
			return nil, err
		}

		if s.identity != nil {
			c = tls.Server(c, s.identity.ServerTLS(false, pki.Coordinator))
		}
		conn, err := s.track(&handshakeConn{Conn: c, stream: s})
		if err != nil {
			continue // The stream is silent, and track has closed the connection.
		}
		return conn, nil
	}
}

// Dial connects to another coordinator.
func (s *stream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := (&net.Dialer{Timeout: timeout}).DialContext(s.ctx, "tcp", string(to))
	if err != nil {
		return nil, err
	}

	if s.identity != nil {
		c = tls.Client(c, s.identity.ClientTLS(pki.Coordinator))
	}
	return s.track(&handshakeConn{Conn: c, stream: s, dialed: true})
}

var errSilent = errors.New("this coordinator has stepped down and briefly refuses connections")

// track adds a connection to s.conns. Before s.silentUntil, it instead closes the connection and returns errSilent.
func (s *stream) track(conn *handshakeConn) (net.Conn, error) {
	s.mu.Lock()
	silent := time.Now().Before(s.silentUntil) || s.ctx.Err() != nil
	if !silent {
		s.conns[conn] = true
	}
	s.mu.Unlock()

	if silent {
		conn.Close()
		return nil, errSilent
	}
	return conn, nil
}

// silence closes all connections, and allows no new ones for a time.
func (s *stream) silence(d time.Duration) {
	s.mu.Lock()
	s.silentUntil = time.Now().Add(d)
	all := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()

	for _, conn := range all {
		conn.Close()
	}
}

// shutDown closes all connections, also those that are being made, and allows no new ones.
func (s *stream) shutDown() {
	s.cancel()
	s.silence(0)
}

// closeRevoked closes the connections of revoked coordinators.
func (s *stream) closeRevoked() {
	s.mu.Lock()
	all := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()

	for _, conn := range all {
		if name, ok := conn.peer(); ok && s.identity.Revoked(name) {
			conn.Close()
		}
	}
}

// handshakeConn is a connection whose first Read or Write does the TLS handshake, if it is encrypted, and
// compares the versions of the two sides. Both must finish within timeouts.Network.
type handshakeConn struct {
	net.Conn
	stream *stream
	dialed bool // whether this side opened the connection
	once   sync.Once
	err    error
}

// peer returns the name in the other side's certificate, once the handshake is done.
func (c *handshakeConn) peer() (pki.Name, bool) {
	t, encrypted := c.Conn.(*tls.Conn)
	if !encrypted || len(t.ConnectionState().PeerCertificates) == 0 {
		return pki.Name{}, false
	}

	name, err := pki.NameOf(t.ConnectionState().PeerCertificates[0])
	return name, err == nil
}

// Close closes the connection.
func (c *handshakeConn) Close() error {
	c.stream.mu.Lock()
	delete(c.stream.conns, c)
	c.stream.mu.Unlock()

	if t, encrypted := c.Conn.(*tls.Conn); encrypted {
		return t.NetConn().Close() // t.Close would send an alert, which blocks if the other side does not read.
	}
	return c.Conn.Close()
}

// Read reads after the handshake.
func (c *handshakeConn) Read(p []byte) (int, error) {
	if err := c.handshake(); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

// Write writes after the handshake.
func (c *handshakeConn) Write(p []byte) (int, error) {
	if err := c.handshake(); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

func (c *handshakeConn) handshake() error {
	c.once.Do(func() {
		timeout := time.AfterFunc(timeouts.Network, func() { c.Close() })
		defer timeout.Stop()

		c.err = c.exchangePreamble()
		if c.err != nil {
			c.Close()
		}
	})
	return c.err
}

// exchangePreamble sends the preamble on a dialed connection, and checks it on an accepted one. As the first
// read or write, it also triggers the TLS handshake.
func (c *handshakeConn) exchangePreamble() error {
	if c.dialed {
		_, err := c.Conn.Write(c.stream.preamble[:])
		return err
	}

	var preamble [sha256.Size]byte
	if _, err := io.ReadFull(c.Conn, preamble[:]); err != nil {
		return err
	}
	if preamble != c.stream.preamble {
		return ErrOtherVersion
	}
	return nil
}
