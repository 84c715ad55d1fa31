package wire

import (
	"context"
	"fmt"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"carillon/cluster/pki"
	"carillon/internal/errcode"
	"carillon/job"
	"carillon/job/rng"
)

// A node that accepts no connections, because it is behind a firewall or NAT, is reached
// through a coordinator. It stays connected to the coordinator's server and subscribes to
// its own subjects there; the other nodes connect to that server instead. So the
// coordinator's server checks the senders, and all data passes through its machine.

// relayScheme is the URL scheme in the address of a node that is reached through a coordinator.
const relayScheme = "hub://"

// relayPrefix begins the names of connections that relay messages between nodes. A coordinator takes the end of a
// node's heartbeat connection as a sign that the node has died. Relay connections also end in normal operation, so the
// prefix tells the two kinds apart.
const relayPrefix = "@"

// connectToHub connects to the first reachable coordinator, which then relays this node's messages. The search starts
// at a hash of the node's name, to spread the nodes over the coordinators. To move a node to a different
// coordinator, restart it with a rotated list.
func (l *Links) connectToHub(hubs []string) error {
	first := int(rng.HashName(l.cfg.Self.Name()) % uint64(len(hubs)))
	errs := make([]error, len(hubs))
	for i := range hubs {
		url := hubs[(first+i)%len(hubs)]
		opts := append(l.cfg.clientOptions(l.hub.store, pki.Coordinator),
			nats.Name(relayPrefix+string(l.cfg.Self)),
			keepalive,
			nats.ClosedHandler(func(nc *nats.Conn) { l.hubLost(url, nc.LastError()) }),
		)

		nc, err := newDialer(func(error) {}).connect(context.Background(), url, opts...)
		if err != nil {
			errs[i] = fmt.Errorf("connect to the coordinator at %s: %w", url, err)
			continue
		}

		l.nc = nc
		l.readers = []*nats.Conn{nc}
		l.addr = relayScheme + strings.TrimPrefix(url, "nats://")
		return nil
	}
	return errcode.Wrap(errcode.Network, joinErrors(errs))
}

// leaveRevokedHub closes the connection to the coordinator if it was revoked.
func (l *Links) leaveRevokedHub(revoked func(pki.Name) bool) {
	if l.hub.isRevoked(revoked) {
		l.nc.Close()
	}
}

// hubLost calls Config.OnHubLost after the connection to the relaying coordinator has ended, unless Close has ended it.
func (l *Links) hubLost(from string, cause error) {
	l.mu.Lock()
	closed := l.closed
	l.mu.Unlock()

	if !closed && l.cfg.OnHubLost != nil {
		err := fmt.Errorf("lost the connection to the coordinator at %s, through which the others reach this node: %v", from, cause)
		l.cfg.OnHubLost(errcode.Wrap(errcode.Network, err))
	}
}

// relayPermissions returns what a node may do at a relaying coordinator: send to any node in its own name, receive
// the messages addressed to it, and reply to them. A reply's subject names both nodes, so that no node can forge
// the reply of a different node.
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

// peerInboxPrefix returns the prefix of the subjects on which requester receives the replies of responder.
func peerInboxPrefix(requester, responder job.NodeID) string {
	return inboxPrefix(string(requester) + "." + string(responder))
}
