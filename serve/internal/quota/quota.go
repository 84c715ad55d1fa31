// Package quota divides a server's resources among its clients, so that no client can take them all.
package quota

import (
	"context"
	"sync"

	"carillon/serve/internal/httperr"
)

type clientKey struct{}

// WithClient returns a context that identifies the client of a request, by the name of its API key or by its
// network address.
func WithClient(ctx context.Context, client string) context.Context {
	return context.WithValue(ctx, clientKey{}, client)
}

// Client returns the client of a context, or "".
func Client(ctx context.Context) string {
	client, _ := ctx.Value(clientKey{}).(string)
	return client
}

// Slots is a semaphore that no single client can exhaust. A client gets a slot only if it holds fewer slots than
// are still free. One client can therefore take half of the slots, a second client a quarter, and so on (dynamic
// thresholds: Choudhury and Hahne, 1998). Slots is safe for concurrent use.
type Slots struct {
	what string

	mu    sync.Mutex // guards the fields below
	free  int
	held  map[string]int // the number of slots that each client holds
	freed chan struct{}  // is closed and replaced when a slot is freed
}

// NewSlots returns n slots. what is a plural noun for error messages, such as "uploads".
func NewSlots(what string, n int) *Slots {
	return &Slots{what: what, free: n, held: map[string]int{}, freed: make(chan struct{})}
}

// Take takes a slot for the context's client without waiting, and returns an error if none is available to that
// client. The returned function frees the slot, and may be called more than once.
func (s *Slots) Take(ctx context.Context) (free func(), err error) {
	free, _, err = s.take(Client(ctx))
	return free, err
}

// Wait takes a slot for the context's client. It waits until one is available, or the context ends.
func (s *Slots) Wait(ctx context.Context) (free func(), err error) {
	for {
		free, freed, err := s.take(Client(ctx))
		if err == nil {
			return free, nil
		}

		select {
		case <-freed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// take tries to take a slot. If it fails, it also returns a channel that is closed when the next slot is freed.
func (s *Slots) take(client string) (free func(), freed <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.held[client] >= s.free {
		return nil, s.freed, httperr.Busy("too many %s at once", s.what)
	}

	s.free--
	s.held[client]++
	return sync.OnceFunc(func() { s.release(client) }), nil, nil
}

func (s *Slots) release(client string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.free++
	s.held[client]--
	if s.held[client] == 0 {
		delete(s.held, client)
	}

	close(s.freed)
	s.freed = make(chan struct{})
}
