package models

import (
	"context"
	"sync"
	"time"
)

const (
	timeSlice   = 200 * time.Millisecond
	maxInFlight = 4 // requests of one client that have begun to compute; each may have a KV cache
)

// scheduler gives the device to the clients in turn, and divides a client's turns among its requests. It relies on
// Go serving the blocked senders of a channel in FIFO order.
type scheduler struct {
	device chan struct{} // full while a request computes

	mu      sync.Mutex // guards clients, and their requests
	clients map[string]*client
}

// client is the scheduler's state for a client with at least one request.
type client struct {
	requests int
	begun    chan struct{} // has a value for each request that has begun
	next     chan struct{} // full while one of the client's requests holds the device, or waits for it
}

// turn implements timeslice.Turn for one request.
type turn struct {
	next, device chan struct{}
	since        time.Time
}

// IsOver implements timeslice.Turn.
func (t *turn) IsOver() bool { return time.Since(t.since) > timeSlice }

// Release implements timeslice.Turn.
func (t *turn) Release() {
	<-t.device
	<-t.next
}

// Acquire implements timeslice.Turn. It cannot be cancelled, because a request also needs the device to clean up.
func (t *turn) Acquire() {
	t.next <- struct{}{}
	t.device <- struct{}{}
	t.since = time.Now()
}

// run calls compute when a client's request has its first turn.
func (s *scheduler) run(ctx context.Context, name string, compute func(*turn) error) error {
	c := s.count(name, 1)
	defer s.count(name, -1)

	select {
	case c.begun <- struct{}{}:
		defer func() { <-c.begun }()
	case <-ctx.Done():
		return ctx.Err()
	}

	t := &turn{next: c.next, device: s.device}
	t.Acquire()
	defer t.Release()

	if err := ctx.Err(); err != nil {
		return err
	}
	return compute(t)
}

// count adds to the number of a client's requests.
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
