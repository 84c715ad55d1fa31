package wire

import (
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"carillon/cluster/pki"
	"carillon/job"
	"carillon/job/rng"
)

// A node that accepts no connections, because it is behind a firewall or NAT, is reached
// through a coordinator. It stays connected to the coordinator's server and subscribes to
// its own subjects there; the other nodes connect to that server instead. So the
// coordinator's server checks the senders, and all data passes through its machine.

// relayScheme begins the address of a node that is reached through a coordinator.
const relayScheme = "hub://"

// relayPrefix begins the client names of the connections that carry messages between
// nodes through a coordinator. If one ends, the node itself may still be alive.
const relayPrefix = "@"

// Pings show that the other side is gone, and keep a NAT router from forgetting a
// connection that only receives.
const (
	pingInterval        = 5 * time.Second
	maxPingsOutstanding = 2
)

// connectToHub connects to one of the coordinators, through which this node is then
// reached. Different nodes start with different coordinators. A node that is restarted
// with a rotated list starts with the next one.
func (l *Links) connectToHub(hubs []string) error {
	first := int(rng.HashName(l.cfg.Self.Name()) % uint64(len(hubs)))
	errs := make([]error, len(hubs))
	for i := range hubs {
		url := hubs[(first+i)%len(hubs)]
		opts := append(l.cfg.clientOptions(l.hub.store, pki.Coordinator),
			nats.Name(relayPrefix+string(l.cfg.Self)),
			ignoreErrors,
			nats.NoReconnect(),
			nats.Timeout(dialTimeout),
			nats.FlusherTimeout(writeTimeout),
			nats.PingInterval(pingInterval),
			nats.MaxPingsOutstanding(maxPingsOutstanding),
			nats.ClosedHandler(func(nc *nats.Conn) { l.hubLost(url, nc.LastError()) }),
		)

		nc, err := nats.Connect(url, opts...)
		if err != nil {
			errs[i] = fmt.Errorf("connect to the coordinator at %s: %w", url, dialError(err))
			continue
		}

		l.nc = nc
		l.readers = []*nats.Conn{nc}
		l.addr = relayScheme + strings.TrimPrefix(url, "nats://")
		return nil
	}
	return joinErrors(errs)
}

// leaveRevokedHub closes the connection to the coordinator if it was revoked.
func (l *Links) leaveRevokedHub(revoked func(pki.Name) bool) {
	if l.hub.isRevoked(revoked) {
		l.nc.Close()
	}
}

// hubLost reports that this node cannot be reached any more, unless it was closed.
func (l *Links) hubLost(from string, cause error) {
	l.mu.Lock()
	closed := l.closed
	l.mu.Unlock()

	if !closed && l.cfg.OnHubLost != nil {
		l.cfg.OnHubLost(fmt.Errorf("lost the connection to the coordinator at %s, through which the others reach this node: %v",
			from, cause))
	}
}

// relayPermissions returns what a node may do at a coordinator's server: send to any
// node in its own name, receive what is for itself, and answer. The subject of an answer
// names both nodes, so that no node can answer for another.
func relayPermissions(id job.NodeID) *server.Permissions {
	publish := []string{
		handshakeSubject("*", "*", id),
		frameSubject("*", "*", "*", id),
		requestSubject("*", "*", "*", id),
		peerInboxPrefix("*", id) + ".>",
	}
	subscribe := []string{
		handshakeSubject("*", id, "*"),
		frameSubject("*", id, "*", "*"),
		requestSubject("*", id, "*", "*"),
	}
	return permissions(string(id), publish, subscribe)
}

// peerInboxPrefix returns the prefix of the subjects on which node id receives the answers of node from.
func peerInboxPrefix(id, from job.NodeID) string {
	return inboxPrefix(string(id) + "." + string(from))
}
