package nettest

import (
	"context"
	"errors"
	"slices"
	"time"

	"carillon/allreduce"
	"carillon/job"
	"carillon/train/roster"
)

var (
	errTimeout = errors.New("i/o timeout")
	errRefused = errors.New("connection refused")
	errClosed  = errors.New("connection closed")
	// ErrEnded is what a process gets for all that it does after its end. A goroutine cannot be
	// killed, so it only loses its effects.
	ErrEnded = errors.New("the process has ended")
)

// Process is a program on a machine. Its methods Form, Request and Handle implement train.Links.
type Process struct {
	ID      job.NodeID
	Machine string
	// BeforeExchange is called before each hop of a sum, with the messages that it may change. Its
	// error ends the hop. Set it before the process uses the network; nil: nothing.
	BeforeExchange func(ctx context.Context, step uint64, hop allreduce.Hop, out [][]byte) error

	net *Network

	// Network.mu guards the fields below.
	paused   int
	ended    bool
	vanished bool // it has ended, and nobody was told
	handlers map[string]func(job.NodeID, []byte) ([]byte, error)
	requests map[string]int      // from others, by verb
	asks     map[job.NodeID]bool // to whom it has a connection for requests
	linked   map[job.NodeID]bool // to whom it has one for sums
	broken   func(job.NodeID, error)
}

// Start starts a process.
func (n *Network) Start(id job.NodeID, machine string) *Process {
	p := &Process{
		ID: id, Machine: machine, net: n,
		handlers: map[string]func(job.NodeID, []byte) ([]byte, error){}, requests: map[string]int{}, asks: map[job.NodeID]bool{},
	}
	n.change(func() { n.processes[id] = p })
	return p
}

// Pause stops the process as SIGSTOP does, until resume is called.
func (p *Process) Pause() (resume func()) {
	p.net.change(func() { p.paused++ })
	return func() { p.net.change(func() { p.paused-- }) }
}

// End ends the process. The others' connections to it break.
func (p *Process) End() {
	var broken []func(job.NodeID, error)
	p.net.change(func() {
		for _, o := range p.net.processes {
			if !p.ended && !o.ended && o != p && o.broken != nil && o.linked[p.ID] && !p.net.fault(p, o).Cut {
				broken = append(broken, o.broken)
			}
		}
		p.ended = true
	})
	for _, tell := range broken {
		tell(p.ID, errClosed)
	}
}

// Vanish ends the process as a power failure does: the others only get no answer any more.
func (p *Process) Vanish() {
	p.net.change(func() { p.vanished, p.ended = p.vanished || !p.ended, true })
}

// isSilent reports whether messages to the process get no reaction. Network.mu is held.
func (p *Process) isSilent() bool { return p.vanished || p.paused > 0 && !p.ended }

// IsRunning reports whether the process has not ended, and is not paused.
func (p *Process) IsRunning() bool {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	return !p.ended && p.paused == 0
}

// Run waits while the process is paused. The error is ErrEnded if it has ended.
func (p *Process) Run(ctx context.Context) (ended error) {
	err := p.net.await(ctx, func() time.Time {
		if p.ended {
			ended = ErrEnded
		} else if p.paused > 0 {
			return time.Time{}
		}
		return time.Now()
	})
	return errors.Join(err, ended)
}

// Send waits until a message of size bytes has arrived at another process. It fails if that one
// has ended. A message that is under way arrives also if its sender ends.
func (p *Process) Send(ctx context.Context, to *Process, size int) (failed error) {
	if err := p.Run(ctx); err != nil {
		return err
	}
	sent := time.Now()
	err := p.net.await(ctx, func() time.Time {
		if to.ended {
			failed = errRefused
		}
		return p.net.arrival(p, to, size, sent)
	})
	if err != nil {
		return err
	}
	return failed
}

// Call sends a request to another process, calls answer there, and waits for the reply, whose
// size answer returns.
func (p *Process) Call(ctx context.Context, to *Process, size int, answer func() int) error {
	if err := p.Send(ctx, to, size); err != nil {
		return err
	}
	return to.Send(ctx, p, answer())
}

// connectTimeout is how long a process tries to connect to another one.
const connectTimeout = 3 * time.Second

// connect connects this process to others, all at once, and returns the errors. It only tests the
// connections that are in open.
func (p *Process) connect(ctx context.Context, to []*Process, open map[job.NodeID]bool) []error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	errs := make([]error, len(to))
	_ = p.net.await(ctx, func() time.Time { // errs says who is missing after the timeout
		for i, o := range to {
			errs[i] = p.net.whyUnreachable(p, o, open[o.ID])
		}
		if slices.Contains(errs, errTimeout) {
			return time.Time{}
		}
		return time.Now()
	})
	return errs
}

// Handle sets the handler of a verb.
func (p *Process) Handle(verb string, fn func(job.NodeID, []byte) ([]byte, error)) {
	p.net.change(func() { p.handlers[verb] = fn })
}

// Requests returns how many requests of a verb the process has got.
func (p *Process) Requests(verb string) int {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	return p.requests[verb]
}

// Request calls the handler that a member has for a verb.
func (p *Process) Request(ctx context.Context, to roster.Member, verb string, payload []byte) (answer []byte, failed error) {
	p.net.mu.Lock()
	o := p.net.processes[to.ID]
	handler := o.handlers[verb]
	connected := p.asks[to.ID]
	o.requests[verb]++
	p.net.mu.Unlock()
	if handler == nil {
		return nil, errRefused
	}
	if !connected {
		if err := p.connect(ctx, []*Process{o}, nil)[0]; err != nil {
			return nil, err
		}
		p.net.change(func() { p.asks[to.ID] = true })
	}
	err := p.Call(ctx, o, len(payload), func() int {
		answer, failed = handler(p.ID, slices.Clone(payload))
		return len(answer)
	})
	if err != nil {
		return nil, err
	}
	return answer, failed
}
