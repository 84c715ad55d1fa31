package nettest

import (
	"context"
	"errors"
	"slices"
	"time"

	"carillon/allreduce"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/train/roster"
)

var (
	errTimeout = errors.New("i/o timeout")
	errRefused = errors.New("connection refused")
	errClosed  = errors.New("connection closed")
	// errEnded is returned by every operation of a process that has ended. The goroutines of a simulated process
	// cannot be killed, so this error keeps them from having any further effect.
	errEnded = errors.New("the process has ended")
)

// Process is a simulated process on a machine. Its methods Form, Request and Handle implement train.Links.
type Process struct {
	ID      job.NodeID
	Machine string
	// BeforeExchange, if not nil, is called before each exchange of messages (hop) in an all-reduce, and may modify the
	// outgoing messages. If it returns an error, the exchange fails. Set it before the process uses the network.
	BeforeExchange func(ctx context.Context, step uint64, hop allreduce.Hop, out [][]byte) error

	net *Network

	// Network.mu guards the fields below.
	paused   int
	ended    bool
	vanished bool // the process has ended without closing its connections
	handlers map[string]func(job.NodeID, []byte) ([]byte, error)
	requests map[string]int      // number of requests received, by verb
	asks     map[job.NodeID]bool // peers with an open connection for requests
	linked   map[job.NodeID]bool // peers with an open connection for all-reduces
	broken   func(job.NodeID, error)
}

// Start starts a process.
func (n *Network) Start(id job.NodeID, machine string) *Process {
	p := &Process{
		ID:       id,
		Machine:  machine,
		net:      n,
		handlers: map[string]func(job.NodeID, []byte) ([]byte, error){},
		requests: map[string]int{},
		asks:     map[job.NodeID]bool{},
	}
	n.change(func() { n.processes[id] = p })
	return p
}

// Pause stops the process as SIGSTOP does, until resume is called.
func (p *Process) Pause() (resume func()) {
	p.net.change(func() { p.paused++ })
	return func() { p.net.change(func() { p.paused-- }) }
}

// End simulates the exit of the process. Connected peers are notified that their connections have closed.
func (p *Process) End() {
	var broken []func(job.NodeID, error)
	p.net.change(func() {
		if p.ended {
			return
		}

		for _, other := range p.net.processes {
			isLinked := other != p && !other.ended && other.linked[p.ID]
			if isLinked && other.broken != nil && !p.net.fault(p, other).Cut {
				broken = append(broken, other.broken)
			}
		}
		p.ended = true
	})

	for _, tell := range broken {
		tell(p.ID, errClosed)
	}
}

// Vanish ends the process as a power failure does: its connections do not break, but it no longer answers.
func (p *Process) Vanish() {
	p.net.change(func() {
		if !p.ended {
			p.vanished = true
		}
		p.ended = true
	})
}

// isSilent reports whether messages to the process time out, instead of being answered or refused. The caller must
// hold Network.mu.
func (p *Process) isSilent() bool { return p.vanished || (p.paused > 0 && !p.ended) }

// IsRunning reports whether the process has not ended, and is not paused.
func (p *Process) IsRunning() bool {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	return !p.ended && p.paused == 0
}

// IsSilent reports whether the process is paused, or has vanished.
func (p *Process) IsSilent() bool {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	return p.isSilent()
}

// Run waits while the process is paused. It returns an error if the process has ended.
func (p *Process) Run(ctx context.Context) error {
	var endedErr error
	waitErr := p.net.await(ctx, func() time.Time {
		if p.paused > 0 && !p.ended {
			return time.Time{}
		}

		if p.ended {
			endedErr = errEnded
		}
		return time.Now()
	})
	return errors.Join(waitErr, endedErr)
}

// send waits until a message of size bytes has arrived at another process. It fails if the receiver has ended. A
// message in flight arrives even if its sender ends.
func (p *Process) send(ctx context.Context, to *Process, size int) error {
	if err := p.Run(ctx); err != nil {
		return err
	}

	sent := time.Now()
	receiverEnded := false
	err := p.net.await(ctx, func() time.Time {
		receiverEnded = to.ended
		return p.net.arrival(p, to, size, sent)
	})
	if err != nil {
		return err
	}

	if receiverEnded {
		return errRefused
	}
	return nil
}

// Call simulates a round trip to another process. It waits until a request of size bytes has arrived, calls handle,
// and waits until the reply has arrived. handle returns the size of the reply in bytes.
func (p *Process) Call(ctx context.Context, to *Process, size int, handle func() int) error {
	if err := p.send(ctx, to, size); err != nil {
		return err
	}

	replySize := handle()
	return to.send(ctx, p, replySize)
}

// Addr returns the name of the process's machine.
func (p *Process) Addr() string { return p.Machine }

// connect connects this process to several peers concurrently, and returns an error or nil for each. For the peers
// in alreadyOpen, it only checks that the existing connection still works.
func (p *Process) connect(ctx context.Context, to []*Process, alreadyOpen map[job.NodeID]bool) []error {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Network)
	defer cancel()

	errs := make([]error, len(to))

	// Wait until every peer has accepted or refused the connection. The error of await can be ignored: after a
	// timeout, errs already holds errTimeout for each peer that has not answered.
	_ = p.net.await(ctx, func() time.Time {
		for i, o := range to {
			errs[i] = p.net.whyUnreachable(p, o, alreadyOpen[o.ID])
		}
		if slices.Contains(errs, errTimeout) {
			return time.Time{}
		}
		return time.Now()
	})
	return errs
}

// Handle registers the handler for one type of request, which is called a verb.
func (p *Process) Handle(verb string, fn func(job.NodeID, []byte) ([]byte, error)) {
	p.net.change(func() { p.handlers[verb] = fn })
}

// Requests returns how many requests of a verb the process has got.
func (p *Process) Requests(verb string) int {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	return p.requests[verb]
}

// Request sends a request to a member, and returns the reply of the member's handler for that verb.
func (p *Process) Request(ctx context.Context, to roster.Member, verb string, payload []byte) ([]byte, error) {
	p.net.mu.Lock()
	peer := p.net.processes[to.ID]
	handler := peer.handlers[verb]
	connected := p.asks[to.ID]
	peer.requests[verb]++
	p.net.mu.Unlock()

	if handler == nil {
		return nil, errRefused
	}

	if !connected {
		if err := p.connect(ctx, []*Process{peer}, nil)[0]; err != nil {
			return nil, err
		}
		p.net.change(func() { p.asks[to.ID] = true })
	}

	var reply []byte
	var handlerErr error
	err := p.Call(ctx, peer, len(payload), func() int {
		reply, handlerErr = handler(p.ID, slices.Clone(payload))
		return len(reply)
	})
	if err != nil {
		return nil, err
	}
	return reply, handlerErr
}
