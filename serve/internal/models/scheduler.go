package models

import (
	"context"
	"sync"
	"time"
)

const (
	timeSlice = 200 * time.Millisecond

	// maxInFlight limits the requests of one client that are in progress, because each may hold a KV cache. Those that follow
	// another in its batch do not count.
	maxInFlight = 4
)

// scheduler lets requests take turns on the compute device, in two levels of round-robin. The clients take turns,
// and whenever it is a client's turn, the next of that client's requests runs for one time slice.
//
// The locks are channels of capacity 1 instead of mutexes. Go wakes the blocked senders of a channel in FIFO order,
// which is what produces the round-robin order.
type scheduler struct {
	device chan struct{} // the lock that a request holds while it computes

	mu      sync.Mutex // guards clients, and their requests
	clients map[string]*client
}

// client is the scheduler's state for a client with at least one request.
type client struct {
	requests int
	begun    chan struct{} // a semaphore that enforces maxInFlight

	// next is a lock that a request takes before it queues for the device. A client therefore has only one place
	// in that queue, however many requests it sends.
	next chan struct{}
}

// turn is one request's handle on the scheduler, with which the model yields the device between time slices. It
// implements timeslice.Turn.
type turn struct {
	begun, next, device chan struct{}
	since               time.Time
	hasBegun            bool // whether the request has a place in begun
}

// IsOver reports whether the request has used up its time slice.
func (t *turn) IsOver() bool { return time.Since(t.since) > timeSlice }

// Release lets the next request use the device.
func (t *turn) Release() {
	<-t.device
	<-t.next
}

// Acquire waits for the device, and starts a new time slice. The wait cannot be cancelled, because even a cancelled
// request must hold the device while it cleans up.
func (t *turn) Acquire() {
	t.next <- struct{}{}
	t.device <- struct{}{}
	t.since = time.Now()
}

// begin waits for a place among the client's maxInFlight.
func (t *turn) begin(ctx context.Context) error {
	select {
	case t.begun <- struct{}{}:
		t.hasBegun = true
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Reserve takes the request's place back, and lets others use the device meanwhile.
func (t *turn) Reserve(ctx context.Context) error {
	if t.hasBegun {
		return nil
	}

	t.Release()
	defer t.Acquire()
	return t.begin(ctx)
}

// Unreserve lets another request of the client begin.
func (t *turn) Unreserve() {
	if t.hasBegun {
		t.hasBegun = false
		<-t.begun
	}
}

// run waits for the named client's turn, and calls compute while it holds the device.
func (s *scheduler) run(ctx context.Context, name string, compute func(*turn) error) error {
	c := s.count(name, 1)
	defer s.count(name, -1)

	t := &turn{begun: c.begun, next: c.next, device: s.device}
	if err := t.begin(ctx); err != nil {
		return err
	}
	defer t.Unreserve()

	t.Acquire()
	defer t.Release()

	if err := ctx.Err(); err != nil {
		return err
	}
	return compute(t)
}

// count adds n to a client's number of requests, and returns the client's state. The state is created with the
// first request, and removed with the last.
func (s *scheduler) count(name string, n int) *client {
	s.mu.Lock()
	defer s.mu.Unlock()

	c := s.clients[name]
	if c == nil {
		c = &client{begun: make(chan struct{}, maxInFlight), next: make(chan struct{}, 1)}
		s.clients[name] = c
	}

	c.requests += n
	if c.requests == 0 {
		delete(s.clients, name)
	}
	return c
}
