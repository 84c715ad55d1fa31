package wire

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"carillon/allreduce"
)

// channel is one of a Mesh's parallel sets of connections, with a connection to each other member.
//
// An all-reduce proceeds in hops. In each hop, this node sends at most one message to each member, and receives at
// most one from each, which is called an exchange. A channel runs one exchange at a time. Messages travel in frames of
// up to 60 KiB, which the receiver acknowledges for flow control.
type channel struct {
	mesh  *Mesh
	index int

	exchanging sync.Mutex // held during exchange
	conns      []*link    // connections by rank, with nil for this node; set by connect
	writers    []writer   // by rank
	wake       chan struct{}

	ended atomic.Bool // whether c.failed is set; readable without mu

	mu      sync.Mutex // guards the fields below
	op      op
	failed  error // why the channel ended
	out     []sendState
	in      []receiveState
	pending *pendingExchange // nil between exchanges
}

// newChannel returns a channel that is not connected yet. Flow control needs the round-trip time to each member, so it
// takes those measured on firstLinks, the connections of channel 0.
func newChannel(m *Mesh, index int, firstLinks []*link) *channel {
	n := m.Size()
	c := &channel{
		mesh:    m,
		index:   index,
		out:     make([]sendState, n),
		in:      make([]receiveState, n),
		writers: make([]writer, n),
		wake:    make(chan struct{}, 1),
	}

	for r, conn := range firstLinks {
		if conn != nil {
			c.out[r] = newSendState(conn)
		}
	}
	return c
}

// connect opens the channel's connections, unless they are open. c.exchanging is held.
func (c *channel) connect(ctx context.Context) error {
	if c.conns != nil || c.ended.Load() {
		return nil
	}

	conns, err := c.mesh.links.connectAll(ctx, c.mesh.rank, c.mesh.peers, c.index)
	if err != nil {
		// If ctx has ended, no member is to blame.
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return err
	}

	c.use(conns)
	return nil
}

// use sets the channel's connections.
func (c *channel) use(conns []*link) {
	c.conns = conns
	for r, conn := range conns {
		if conn != nil {
			conn.setOnBroken(func(err error) { c.mesh.connectionLost(r, err) })
		}
	}
}

// begin starts the next collective operation, such as the all-reduce of one gradient bucket. It resets flow control,
// and drops the queued frames of earlier operations.
func (c *channel) begin(next op) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if next == c.op {
		return
	}
	if next.less(c.op) {
		c.fail(fmt.Errorf("begin step %d round %d after step %d round %d: steps must increase within a roster",
			next.step, next.round, c.op.step, c.op.round))
		return
	}

	c.op = next
	for r := range c.mesh.peers {
		c.out[r].reset()
		dropped := c.in[r].reset(next)
		c.mesh.links.dropped.Add(dropped)
	}
}

// free frees the queued frames of a channel that has ended. It first waits for a running exchange to return.
func (c *channel) free() {
	c.exchanging.Lock()
	defer c.exchanging.Unlock()

	c.mu.Lock()
	defer c.mu.Unlock()
	c.in = make([]receiveState, len(c.mesh.peers))
}

// exchange sends each non-nil out[r] to rank r, and receives a message of at most limit bytes from each rank that is
// listed in the argument from. It returns the received messages by rank.
func (c *channel) exchange(ctx context.Context, hop allreduce.Hop, out [][]byte, from []int, limit int) ([][]byte, error) {
	c.exchanging.Lock()
	defer c.exchanging.Unlock()

	if err := c.connect(ctx); err != nil {
		err = c.failExchange(err)
		return nil, fmt.Errorf("%v: %w", hop, err)
	}
	if err := c.start(hop, out, from, limit); err != nil {
		return nil, fmt.Errorf("%v: %w", hop, err)
	}

	stop := context.AfterFunc(ctx, c.unblock)
	defer stop()

	if err := c.transfer(ctx, hop, out); err != nil {
		if ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
			err = c.timeoutError(ctx, out)
		}
		err = c.failExchange(err)
		return nil, fmt.Errorf("%v: %w", hop, err)
	}
	return c.finish(out, from), nil
}

// transfer sends frames and acknowledgements until all messages of the exchange have been sent and received.
func (c *channel) transfer(ctx context.Context, hop allreduce.Hop, out [][]byte) error {
	for {
		sent, err := c.push(ctx, hop, out)
		if err != nil {
			return err
		}
		if err := c.sendAcks(ctx); err != nil {
			return err
		}

		received, err := c.arrived()
		if err != nil {
			return err
		}
		if sent && received {
			return nil
		}

		if err := c.wait(ctx); err != nil {
			return err
		}
	}
}

// wait blocks until wakeExchange is called or ctx ends.
func (c *channel) wait(ctx context.Context) error {
	select {
	case <-c.wake:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// start begins the exchange of a hop, and consumes the queued frames that have already arrived for it.
func (c *channel) start(hop allreduce.Hop, out [][]byte, from []int, limit int) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.failed != nil {
		return c.failed
	}
	if len(out) != len(c.mesh.peers) {
		return fmt.Errorf("there are messages for %d ranks, expected %d", len(out), len(c.mesh.peers))
	}
	for _, r := range from {
		if r < 0 || r >= len(c.mesh.peers) {
			return fmt.Errorf("cannot receive from rank %d of %d", r, len(c.mesh.peers))
		}
	}

	// Restart the bandwidth measurement when the reduce phase begins. The earlier exchanges wait until the slowest
	// member has computed its lanes, so their duration says nothing about a link's speed.
	beginsReduce := hop == allreduce.Hop{Phase: allreduce.PhaseReduce}
	if beginsReduce {
		for r := range c.out {
			c.out[r].restartTiming()
		}
	}

	for r := range c.writers {
		c.writers[r].cursor = 0
	}

	c.pending = &pendingExchange{hop: hop, limit: limit, ranks: make([]message, len(c.mesh.peers))}
	for _, r := range from {
		if r != c.mesh.rank {
			c.expectFrom(r)
		}
	}
	return c.failed
}

// timeoutError returns the error of an exchange whose ctx has ended. After a timeout or a stall, it blames the ranks
// that the exchange was still waiting for.
func (c *channel) timeoutError(ctx context.Context, out [][]byte) error {
	cause := context.Cause(ctx)
	if !errors.Is(ctx.Err(), context.DeadlineExceeded) && !errors.Is(cause, allreduce.ErrStalled) {
		return cause
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	var errs []error
	for r, p := range c.mesh.peers {
		switch {
		case c.pending.ranks[r].missing:
			errs = append(errs, &allreduce.PeerError{Rank: r, ID: p.ID, Err: fmt.Errorf("its message did not arrive: %w", cause)})
		case c.isUnsent(r, out):
			errs = append(errs, &allreduce.PeerError{Rank: r, ID: p.ID, Err: fmt.Errorf("it did not read our message: %w", cause)})
		}
	}

	if len(errs) == 0 {
		return cause
	}
	return joinErrors(errs)
}

// failExchange ends the channel after a failed exchange, and returns the reason, which may
// be an earlier error.
func (c *channel) failExchange(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending = nil
	c.fail(err)
	return c.failed
}

// arrived reports whether all incoming messages of the exchange are complete. It returns an error if the channel has
// failed.
func (c *channel) arrived() (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pending.missing == 0, c.failed
}

// finish ends the exchange and returns its messages.
func (c *channel) finish(out [][]byte, from []int) [][]byte {
	c.mu.Lock()
	defer c.mu.Unlock()

	in := make([][]byte, len(c.mesh.peers))
	for _, r := range from {
		if r == c.mesh.rank {
			in[r] = append([]byte{}, out[r]...) // This node's message to itself is only copied.
		} else {
			in[r] = c.pending.ranks[r].data
		}
		c.in[r].last = in[r]
	}

	c.pending = nil
	return in
}

// failRank ends the channel with an error that names rank r. c.mu is held.
func (c *channel) failRank(r int, err error) {
	c.fail(&allreduce.PeerError{Rank: r, ID: c.mesh.peers[r].ID, Err: err})
}

// fail ends the channel with err, and interrupts a running exchange. Only the first error is kept. c.mu is held.
func (c *channel) fail(err error) {
	if c.failed != nil {
		return
	}

	c.failed = err
	c.ended.Store(true)
	c.unblock()
	c.wakeExchange()
}

func (c *channel) reason() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failed
}

// wakeExchange wakes the running exchange after data or an acknowledgement has arrived, or the channel has failed.
func (c *channel) wakeExchange() {
	select {
	case c.wake <- struct{}{}:
	default: // A wake-up is pending already.
	}
}
