package wire

import (
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/internal/testtool"
)

// roundTrip fills the window, and has it acknowledged after a delay on the clock of the test's bubble. It returns the bytes
// that were in flight.
func roundTrip(t *testing.T, s *sendState, delay time.Duration) (inFlight int) {
	t.Helper()

	for s.reserve(frameData) {
		inFlight += frameData
	}

	time.Sleep(delay)
	if err := s.handleAck(s.sent); err != nil {
		t.Fatal(err)
	}
	return inFlight
}

func TestWaitingForAMemberDoesNotShrinkTheWindow(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		const rtt = 80 * time.Millisecond
		c := newChannel(&Mesh{peers: make([]Peer, 2)}, 0, []*link{nil, {rtt: rtt}})

		// The exchange of exponents waits until the member has computed its lanes.
		roundTrip(t, &c.out[1], time.Minute)

		if err := c.start(allreduce.Hop{Phase: allreduce.PhaseReduce}, make([][]byte, 2), nil, 0); err != nil {
			t.Fatal(err)
		}
		roundTrip(t, &c.out[1], rtt)

		if got := c.out[1].window; got < 4*minWindow {
			t.Errorf("the window has %d bytes after one round trip; want at least %d", got, 4*minWindow)
		}
	})
}

func TestTheWindowOfARelayedMemberFollowsItsLink(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		const rtt = 40 * time.Millisecond
		relayed := &link{peer: Peer{Addr: relayScheme + "example.org:7400"}, rtt: rtt}

		slow := newSendState(relayed)
		fast := newSendState(relayed)

		for range 5 {
			if got := roundTrip(t, &slow, time.Second); got < ackEvery || got > ackEvery+frameData {
				t.Errorf("a slow link has %d bytes in flight; want just enough for an acknowledgement", got)
			}
		}

		for range 5 {
			roundTrip(t, &fast, rtt)
		}
		if fast.window != maxWindow {
			t.Errorf("a fast link has a window of %d bytes; want %d", fast.window, maxWindow)
		}
	})
}
