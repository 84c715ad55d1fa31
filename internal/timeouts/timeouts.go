// Package timeouts defines how long the processes of a cluster wait for each other, and how often they show that they are alive
// (cluster/PROTOCOL.md#timeouts).
//
// The timeouts matter only for a peer that falls silent. A process that is killed closes its connections, which its peers notice
// at once.
package timeouts

import "time"

// Network is how long a healthy peer may take to accept a connection, to answer a request, or to send its next heartbeat. The job's
// own gradients can fill a link's queue for a second in each direction, and TCP then needs several seconds to retransmit a lost packet.
const Network = 10 * time.Second

const (
	// Suspect replaces Network if there is another sign that the peer has failed.
	Suspect = Network / 2

	// Election is raft's election timeout, and its leader's lease. It can be shorter than Network, because a leader has several
	// connections to each follower, and training does not wait for an election.
	Election = Network * 3 / 10

	// Keepalive is the time between two pings on a connection to a coordinator, and the longest time between two heartbeats.
	Keepalive = Network / 5
)

const (
	// MinHeartbeatInterval is the time between two heartbeats of a node in a small cluster.
	MinHeartbeatInterval = Network / 100

	heartbeatsPerSecond = 500 // that the leader gets
	pingsPerSecond      = 16  // that one node sends
)

// HeartbeatInterval returns the time between two heartbeats of a process. senders counts the cluster's nodes and agents.
func HeartbeatInterval(senders int) time.Duration {
	interval := time.Duration(senders) * time.Second / heartbeatsPerSecond
	return min(max(interval, MinHeartbeatInterval), Keepalive)
}

// PingInterval returns the time between two pings from one member of a roster to another.
func PingInterval(members int) time.Duration {
	interval := time.Duration(members) * time.Second / pingsPerSecond
	return min(max(interval, Network/10), 2*Network)
}
