package wire

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// rawConn is a TCP connection that can be aborted during a write. nats.go holds its own
// lock while it writes, so a Publish to a stopped process blocks, and then Close blocks
// as well; abort ends both at once. A rawConn also reports its first error at the moment
// of the failed read or write.
type rawConn struct {
	net.Conn
	once    sync.Once
	onError func(error) // called once, at the first error; must not block
}

// Read implements net.Conn, and passes the connection's first error to onError.
func (c *rawConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.reportError(err)
	}
	return n, err
}

// Write implements net.Conn, and passes the connection's first error to onError.
func (c *rawConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil {
		c.reportError(err)
	}
	return n, err
}

func (c *rawConn) reportError(err error) { c.once.Do(func() { c.onError(err) }) }

// abort makes all reads and writes fail, also those under way.
func (c *rawConn) abort() {
	_ = c.SetDeadline(time.Unix(1, 0)) // A deadline in the past interrupts blocked calls.
	c.Close()
}

// abortableDialer dials for nats.go and keeps the latest connection, so that abort can
// end it.
type abortableDialer struct {
	timeout time.Duration
	onError func(error)
	made    atomic.Uint64 // how many connections were made

	mu      sync.Mutex // guards the fields below
	conn    *rawConn
	aborted bool
}

// Dial implements nats.CustomDialer.
func (d *abortableDialer) Dial(network, addr string) (net.Conn, error) {
	raw, err := net.DialTimeout(network, addr, d.timeout)
	if err != nil {
		return nil, err
	}

	d.made.Add(1)
	c := &rawConn{Conn: raw, onError: d.onError}

	d.mu.Lock()
	defer d.mu.Unlock()
	if d.aborted {
		c.abort()
		return nil, context.Canceled
	}
	d.conn = c
	return c, nil
}

// disconnect ends the connection. nats.go may dial again.
func (d *abortableDialer) disconnect() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.conn != nil {
		d.conn.abort()
	}
}

// abort ends the connection, and all that are dialed later.
func (d *abortableDialer) abort() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.aborted = true
	if d.conn != nil {
		d.conn.abort()
	}
}
