package wire

import (
	"cmp"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"carillon/internal/timeouts"
)

// rawConn is a TCP connection that can be aborted during a write. nats.go holds its own
// lock while it writes, so a Publish to a stopped process blocks, and then Close blocks
// as well; abort ends both at once. A rawConn also reports its first error at the moment
// of the failed read or write.
type rawConn struct {
	net.Conn
	dialer *abortableDialer
	once   sync.Once
}

// Read implements net.Conn, and passes the connection's first error to onError.
func (c *rawConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.dialer.received.Add(uint64(n))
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

func (c *rawConn) reportError(err error) { c.once.Do(func() { c.dialer.onError(err) }) }

// abort makes all reads and writes fail, also those under way.
func (c *rawConn) abort() {
	_ = c.SetDeadline(time.Unix(1, 0)) // A deadline in the past interrupts blocked calls.
	c.Close()
}

// abortableDialer makes one connection for nats.go, and can end it at any time, even while it is being made.
type abortableDialer struct {
	onError  func(error)   // called once, at the connection's first error; must not block
	received atomic.Uint64 // bytes read from the connection
	dialErr  error         // why Dial has failed; nats.go may say only "no servers available"
	conn     atomic.Pointer[rawConn]

	ctx    context.Context // ends with abort
	cancel context.CancelFunc
}

func newDialer(onError func(error)) *abortableDialer {
	ctx, cancel := context.WithCancel(context.Background())
	return &abortableDialer{onError: onError, ctx: ctx, cancel: cancel}
}

// connect opens a NATS connection that does not reconnect. It gives up when ctx ends.
func (d *abortableDialer) connect(ctx context.Context, url string, opts ...nats.Option) (*nats.Conn, error) {
	stop := context.AfterFunc(ctx, d.abort)
	defer stop()

	defaults := []nats.Option{
		ignoreErrors,
		nats.NoReconnect(),
		nats.SetCustomDialer(d),
		nats.SkipHostLookup(), // The lookup of nats.go cannot be interrupted.
		nats.Timeout(timeouts.Network),
		nats.FlusherTimeout(timeouts.Network),
	}
	nc, err := nats.Connect(url, append(defaults, opts...)...)
	if err != nil {
		d.abort()
		return nil, cmp.Or(d.dialErr, err)
	}
	return nc, nil
}

// Dial implements nats.CustomDialer.
func (d *abortableDialer) Dial(network, addr string) (net.Conn, error) {
	raw, err := (&net.Dialer{Timeout: timeouts.Network}).DialContext(d.ctx, network, addr)
	if err != nil {
		d.dialErr = err
		return nil, err
	}

	c := &rawConn{Conn: raw, dialer: d}
	d.conn.Store(c)
	if err := d.ctx.Err(); err != nil {
		c.abort()
		return nil, err
	}
	return c, nil
}

// abort ends the connection, or the attempt to make it.
func (d *abortableDialer) abort() {
	d.cancel()
	if c := d.conn.Load(); c != nil {
		c.abort()
	}
}

// maxPingsOutstanding is the number of unanswered pings after which either side closes a connection to a coordinator.
const maxPingsOutstanding = int(timeouts.Network / timeouts.Keepalive)

// keepalive is the option for connections to a coordinator. Without pings, a connection would survive an outage of the network, and
// then be useless until TCP's next retransmission, for up to two minutes. They also keep a NAT's mapping alive.
func keepalive(o *nats.Options) error {
	o.PingInterval = timeouts.Keepalive
	o.MaxPingsOut = maxPingsOutstanding
	return nil
}
