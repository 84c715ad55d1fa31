package timeouts

import "testing"

func TestLargeClustersSendLess(t *testing.T) {
	for _, nodes := range []int{2, 8, 32, 256} {
		senders := 2 * nodes // Each node has an agent.
		heartbeats := float64(senders) / HeartbeatInterval(senders).Seconds()
		pings := float64(nodes*(nodes-1)) / PingInterval(nodes).Seconds()

		if heartbeats > 600 || pings > 5000 {
			t.Errorf("%d nodes send %.0f heartbeats and %.0f pings a second", nodes, heartbeats, pings)
		}
	}

	if interval := HeartbeatInterval(1 << 20); 2*interval > Suspect {
		t.Errorf("with an interval of %v, one late heartbeat loses a node", interval)
	}
}
