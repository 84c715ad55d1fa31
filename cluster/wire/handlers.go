package wire

import (
	"errors"
	"log/slog"
	"sync"

	"github.com/nats-io/nats.go"

	"carillon/internal/timeouts"
)

// handlers are the functions that a process calls for the messages that it receives.
type handlers struct {
	log      *slog.Logger
	refusals *refusals

	mu      sync.Mutex // guards stopped and queues
	stopped bool
	queues  []*queue
	running sync.WaitGroup
}

// answer calls fn for each request on subject, in one goroutine, until stop is called. The sending machines are
// served round-robin. machineOf extracts the sender's machine from a request's subject.
func (h *handlers) answer(nc *nats.Conn, subject string, machineOf func(subject string) string, fn func(*nats.Msg)) {
	q := newQueue()
	h.mu.Lock()
	if h.stopped {
		h.mu.Unlock()
		return
	}
	h.queues = append(h.queues, q)
	h.running.Go(func() {
		for m := q.next(); m != nil; m = q.next() {
			fn(m)
		}
	})
	h.mu.Unlock()

	h.subscribe(nc, subject, func(m *nats.Msg) {
		from := machineOf(m.Subject)
		queued := q.add(from, m)
		if !queued {
			h.refusals.add("requests that come faster than they are answered", from)
		}
	})
}

// subscribe calls fn for each message on subject, in one goroutine, until stop is called. If fn is slow,
// messages are lost. When subscribe returns, the server knows the subscription.
func (h *handlers) subscribe(nc *nats.Conn, subject string, fn func(*nats.Msg)) *nats.Subscription {
	sub, err := nc.Subscribe(subject, func(m *nats.Msg) {
		if h.start() {
			defer h.running.Done()
			fn(m)
		}
	})
	if err != nil {
		h.logSubscribeError(subject, err)
		return sub
	}

	if err := nc.FlushTimeout(timeouts.Network); err != nil {
		h.logSubscribeError(subject, err)
	}
	return sub
}

// logSubscribeError logs err, unless it only says that the connection is closed.
func (h *handlers) logSubscribeError(subject string, err error) {
	if !errors.Is(err, nats.ErrConnectionClosed) {
		h.log.Error("subscribe to messages for this process", "subject", subject, "error", err)
	}
}

// start registers a running handler. After stop it returns false, and the handler must not run.
func (h *handlers) start() bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.stopped {
		return false
	}
	h.running.Add(1)
	return true
}

// stop waits for the running handlers, and prevents others from starting.
func (h *handlers) stop() {
	h.mu.Lock()
	h.stopped = true
	for _, q := range h.queues {
		q.close()
	}
	h.mu.Unlock()
	h.running.Wait()
}
