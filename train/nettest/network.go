// Package nettest is a network in memory, for tests of trainers in virtual time (testing/synctest).
// Its processes can be paused and killed, and each direction between two machines can be cut or
// slowed down.
package nettest

import (
	"context"
	"slices"
	"sync"
	"time"

	"carillon/job"
)

// Way is one direction of the link between two machines. It names machines instead of processes, so that a fault
// outlasts the restart of a process.
type Way struct{ From, To string }

// Fault describes how a Way misbehaves.
type Fault struct {
	Cut      bool          // all packets are lost
	Firewall bool          // new connections fail
	Lossy    bool          // some packets are lost, and repeated later
	Delay    time.Duration // added to each message
	PerKB    time.Duration // more delay for each kilobyte
}

// Network connects processes. It is safe for concurrent use.
type Network struct {
	latency time.Duration

	mu        sync.Mutex    // guards the fields below, and the processes' fields
	changed   chan struct{} // closed and replaced at each change
	faults    map[Way][]*Fault
	processes map[job.NodeID]*Process
	boxes     map[box]chan parcel
}

// New returns a network that delays each message between two machines by latency.
func New(latency time.Duration) *Network {
	return &Network{
		latency:   latency,
		changed:   make(chan struct{}),
		faults:    map[Way][]*Fault{},
		processes: map[job.NodeID]*Process{},
		boxes:     map[box]chan parcel{},
	}
}

// Break injects a fault into the given directions of links. The returned function removes the fault.
func (n *Network) Break(f Fault, ways ...Way) (fix func()) {
	n.change(func() {
		for _, w := range ways {
			n.faults[w] = append(n.faults[w], &f)
		}
	})

	return func() {
		n.change(func() {
			for _, w := range ways {
				n.faults[w] = slices.DeleteFunc(n.faults[w], func(other *Fault) bool { return other == &f })
			}
		})
	}
}

// Reach reports whether two processes can connect with each other now, in both directions.
func (n *Network) Reach(a, b *Process) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.whyUnreachable(a, b, false) == nil && n.whyUnreachable(b, a, false) == nil
}

// change calls f with n.mu held, and then wakes all goroutines that wait in await, so that they see the new state.
func (n *Network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()

	f()
	close(n.changed)
	n.changed = make(chan struct{})
}

// await blocks until a deadline that depends on the state of the network, or until ctx is cancelled. The callback
// due computes the deadline, and is called again after each change of the network, with n.mu held. If it returns
// the zero time, await waits for the next change.
func (n *Network) await(ctx context.Context, due func() time.Time) error {
	for {
		n.mu.Lock()
		at := due()
		changed := n.changed
		n.mu.Unlock()

		var timer <-chan time.Time
		if !at.IsZero() {
			remaining := time.Until(at)
			if remaining <= 0 {
				return nil
			}
			timer = time.After(remaining)
		}

		select {
		case <-timer:
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// fault combines all faults on the way from one process to another. The caller must hold n.mu.
func (n *Network) fault(from, to *Process) (sum Fault) {
	for _, f := range n.faults[Way{From: from.Machine, To: to.Machine}] {
		sum = Fault{
			Cut:      sum.Cut || f.Cut,
			Firewall: sum.Firewall || f.Firewall,
			Lossy:    sum.Lossy || f.Lossy,
			Delay:    sum.Delay + f.Delay,
			PerKB:    sum.PerKB + f.PerKB,
		}
	}
	return sum
}

// retransmission is the extra delay of a message that a lossy link drops. It corresponds to a packet that is lost twice.
const retransmission = 600 * time.Millisecond

// arrival returns when a message arrives. It returns the zero time while the link is cut or the receiver does not
// respond. The caller must hold n.mu.
func (n *Network) arrival(from, to *Process, size int, sent time.Time) time.Time {
	f := n.fault(from, to)
	if f.Cut || to.isSilent() {
		return time.Time{}
	}
	if from.Machine == to.Machine {
		return sent
	}

	delay := n.latency + f.Delay + f.PerKB*time.Duration(size)/1000
	if f.Lossy && sent.UnixMilli()%10 == 0 {
		// About one message in ten is lost. The time of sending decides which, so that tests are deterministic.
		delay += retransmission
	}
	return sent.Add(delay)
}

// whyUnreachable returns the error that one process would get from contacting another now, or nil. If connected is
// true, a connection already exists, so that a firewall has no effect. The caller must hold n.mu.
func (n *Network) whyUnreachable(from, to *Process, connected bool) error {
	there := n.fault(from, to)
	back := n.fault(to, from)
	blocked := there.Cut || back.Cut || (there.Firewall && !connected)

	switch {
	case to == from:
		return nil
	case blocked || to.isSilent():
		return errTimeout
	case to.ended:
		return errRefused
	}
	return nil
}
