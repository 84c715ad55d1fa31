package wire

import (
	"sync"

	"github.com/nats-io/nats.go"
)

// These limits apply to the requests of one machine that wait for one handler.
const (
	maxWaiting     = 1024           // requests
	maxWaitingSize = 2 * maxPayload // bytes
)

// queue is a fair queue of requests for one handler. It serves the sending machines round-robin, and limits each
// machine's backlog separately, so a machine that sends too much delays only itself.
type queue struct {
	mu      sync.Mutex // guards the fields below
	waiting map[string]*waitingRequests
	turns   []string   // the machines with waiting requests, in the order in which they are served
	changed *sync.Cond // signaled when a request is added or the queue is closed
	closed  bool
}

// waitingRequests are the requests of one machine.
type waitingRequests struct {
	messages []*nats.Msg
	size     int // bytes
}

func newQueue() *queue {
	q := &queue{waiting: map[string]*waitingRequests{}}
	q.changed = sync.NewCond(&q.mu)
	return q
}

// add enqueues a machine's request. It returns false if that machine's backlog is full.
func (q *queue) add(machine string, m *nats.Msg) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	w := q.waiting[machine]
	switch {
	case w == nil:
		w = &waitingRequests{}
		q.waiting[machine] = w
		q.turns = append(q.turns, machine)
	case len(w.messages) == maxWaiting || w.size+len(m.Data) > maxWaitingSize:
		return false
	}

	w.messages = append(w.messages, m)
	w.size += len(m.Data)
	q.changed.Signal()
	return true
}

// next waits for a request, and removes it from the queue. It returns nil after close.
func (q *queue) next() *nats.Msg {
	q.mu.Lock()
	defer q.mu.Unlock()

	for len(q.turns) == 0 && !q.closed {
		q.changed.Wait()
	}
	if q.closed {
		return nil
	}

	machine := q.turns[0]
	q.turns = q.turns[1:]
	w := q.waiting[machine]
	m := w.messages[0]
	w.messages = w.messages[1:]
	w.size -= len(m.Data)

	if len(w.messages) > 0 {
		q.turns = append(q.turns, machine)
	} else {
		delete(q.waiting, machine)
	}
	return m
}

func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.changed.Signal()
}
