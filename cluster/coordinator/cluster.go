package coordinator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/pki"
	"carillon/cluster/wire"
	"carillon/internal/durable"
	"carillon/internal/timeouts"
	"carillon/job"
)

// ClusterConfig tells a coordinator how to find the other coordinators of its cluster.
//
// A coordinator's Raft ID is Name plus a random suffix, and is stored in its directory. A coordinator that has lost
// its directory therefore joins as a new voter, and replaces the old voter of the same name.
type ClusterConfig struct {
	Name      string
	Listen    string   // host:port of the embedded NATS server; Raft listens on the next port
	Advertise string   // HOST or HOST:PORT at which the others reach this one; "": Listen's host, or detected
	Join      []string // NATS URLs of the cluster's initial coordinators, including this one

	// AdvertiseRaft is the HOST:PORT at which the others reach Raft; "": the port after the advertised one.
	AdvertiseRaft string
}

// The requests of coordinators to each other.
const (
	verbPeerInfo    = "who"     // returns a peerInfo
	verbAddNonvoter = "admit"   // asks the leader to replicate the ledger to the sender, a ledger.Peer
	verbAddVoter    = "promote" // asks the leader to make the sender, a ledger.Peer, a Raft voter
)

// peerInfo is what a coordinator tells others about itself.
type peerInfo struct {
	ledger.Peer
	Protocol  string   `json:"protocol"`
	HasLedger bool     `json:"formed"`
	Voters    []string `json:"voters,omitempty"`
}

// discoverInterval is how often a starting coordinator looks for the others.
const discoverInterval = 500 * time.Millisecond

// ledgerConfig returns the configuration for ledger.Open. At the first start of a cluster's coordinator, it blocks
// until it has found the other coordinators. At later starts, the stored ledger already lists them.
func (c *Coordinator) ledgerConfig(ctx context.Context) (ledger.Config, error) {
	if c.cfg.Cluster == nil {
		lc := ledger.Config{ID: c.cfg.ID, Dir: c.cfg.Dir, Identity: c.cfg.Identity, Log: c.log}
		for _, p := range c.cfg.Peers {
			lc.Peers = append(lc.Peers, ledger.Peer{ID: p.ID, Addr: p.Raft})
		}
		return lc, nil
	}

	var recovered *ledger.State
	if isRecovering(c.cfg.Dir) {
		var err error
		if recovered, err = c.beginRecovery(ctx); err != nil {
			return ledger.Config{}, err
		}
	}

	lc, err := c.ownLedgerConfig()
	if err != nil {
		return lc, err
	}

	c.raftID = lc.ID
	c.servePeerInfo()

	switch {
	case recovered != nil:
		lc.Recovered = recovered
		lc.Peers = []ledger.Peer{c.self()}
	case !ledger.HasState(lc.Dir):
		lc.Peers, err = c.waitForPeers(ctx)
	}
	return lc, err
}

// ownLedgerConfig returns the part of the configuration that does not depend on the other coordinators.
func (c *Coordinator) ownLedgerConfig() (lc ledger.Config, err error) {
	cluster := c.cfg.Cluster
	lc = ledger.Config{Dir: ledgerDir(c.cfg.Dir), Identity: c.cfg.Identity, Log: c.log}

	if lc.ID, err = loadOrCreateID(c.cfg.Dir, cluster.Name); err != nil {
		return lc, err
	}
	if lc.Listen, err = wire.OffsetPort(cluster.Listen, 1); err != nil {
		return lc, err
	}

	if _, err := wire.OffsetPort(strings.TrimPrefix(c.hub.Addr(), "nats://"), 1); err != nil && cluster.AdvertiseRaft == "" {
		return lc, err
	}

	lc.Addr = c.self().Addr
	return lc, nil
}

// self returns this coordinator as a voter, at its current address.
func (c *Coordinator) self() ledger.Peer {
	addr, _ := wire.OffsetPort(strings.TrimPrefix(c.hub.Addr(), "nats://"), 1) // ownLedgerConfig has checked the port.
	return ledger.Peer{ID: c.raftID, Addr: cmp.Or(c.cfg.Cluster.AdvertiseRaft, addr)}
}

// servePeerInfo starts answering verbPeerInfo, so that the other coordinators can discover this one.
func (c *Coordinator) servePeerInfo() {
	hadLedger := hasLedger(c.cfg.Dir)
	c.hub.HandleFrom(wire.Voters, verbPeerInfo, func([]byte) ([]byte, error) {
		info := peerInfo{Peer: c.self(), Protocol: c.cfg.protocol, HasLedger: hadLedger}
		if l := c.openedLedger.Load(); l != nil {
			info.HasLedger = true
			for _, v := range l.Voters() {
				info.Voters = append(info.Voters, v.ID)
			}
		}
		return json.Marshal(info)
	})
}

// idFile is the file in the coordinator's directory that holds its id.
const idFile = "id"

func ledgerDir(dir string) string { return filepath.Join(dir, "ledger") }

// loadOrCreateID returns the id in the coordinator's directory, and creates it if it is
// missing.
func loadOrCreateID(dir, name string) (string, error) {
	path := filepath.Join(dir, idFile)
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}

	// A power failure can leave a newly written ID file empty. In that case, use the copy of the ID in the ledger.
	id := cmp.Or(strings.TrimSpace(string(text)), ledger.VoterID(ledgerDir(dir)))
	if id != "" {
		if owner := job.NodeID(id).Name(); owner != name {
			return "", fmt.Errorf("%s: this directory belongs to coordinator %s, not %s", path, owner, name)
		}
		return id, nil
	}

	if ledger.HasState(ledgerDir(dir)) {
		// Do not create a new ID: the same Raft log would then belong to two voters, and could be counted twice.
		return "", fmt.Errorf("%s is missing or empty, but there is a ledger beside it: "+
			"write this coordinator's id into the file, as carillon cluster coordinators list shows it (%s-...); "+
			"or move %s away, and this coordinator joins as a new one", path, name, dir)
	}

	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	newID := string(job.NewNodeID(name))
	err = durable.WriteFile(path, []byte(newID+"\n"), 0o600)
	return newID, err
}

// waitForPeers blocks until this coordinator can become part of a Raft cluster. For a new cluster, it waits for all
// coordinators, and returns them as the voters to bootstrap Raft with. If the cluster already exists, it asks the
// leader to add this coordinator, and returns an empty list, because nothing must be bootstrapped.
func (c *Coordinator) waitForPeers(ctx context.Context) ([]ledger.Peer, error) {
	others, err := c.dialCoordinators(c.cfg.Cluster.Join...)
	if err != nil {
		return nil, err
	}
	defer others.Close()

	logged := ""
	for !isRecovering(c.cfg.Dir) {
		peers := c.discoverPeers(ctx, others)
		if err := c.checkProtocol(peers); err != nil {
			return nil, err
		}

		voters, err := c.tryToJoin(ctx, others, peers)
		if err == nil {
			return voters, nil
		}
		if err.Error() != logged {
			logged = err.Error()
			c.log.Warn("waiting", "why", logged)
		}

		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(discoverInterval):
		}
	}
	return nil, errRecovering
}

// tryToJoin makes one attempt to form a new cluster with the discovered peers, or to join their existing one. It
// returns the voters of a new cluster, or nil for an existing one. An error means that the caller should retry,
// and says what is still missing.
func (c *Coordinator) tryToJoin(ctx context.Context, others *wire.Control, peers []peerInfo) ([]ledger.Peer, error) {
	var voters []ledger.Peer
	var withLedger []string
	for _, p := range peers {
		if p.Protocol != c.cfg.protocol {
			return nil, fmt.Errorf("coordinator %s has the protocol version %q, and this one has %q",
				p.ID, p.Protocol, c.cfg.protocol)
		}
		if slices.Contains(p.Voters, c.raftID) {
			// The cluster already lists this coordinator as a voter: it joined at an earlier start, but died before it
			// had stored the ledger. It need not join again, because the leader will send it the log.
			return nil, nil
		}

		voters = append(voters, p.Peer)
		if p.HasLedger {
			withLedger = append(withLedger, job.NodeID(p.ID).Name())
		}
	}

	if len(withLedger) > 0 {
		_, err := c.requestPeer(ctx, others, verbAddNonvoter, c.self())
		if refusal, ok := errors.AsType[*wire.RemoteError](err); ok {
			return nil, fmt.Errorf("the leader does not admit this coordinator: %w", refusal)
		}
		if err != nil {
			return nil, fmt.Errorf("no leader admits this coordinator; if a majority has lost its directories, "+
				"run carillon cluster coordinators recover on the machine of %s", strings.Join(withLedger, " or "))
		}
		return nil, nil
	}

	if len(voters) != len(c.cfg.Cluster.Join) {
		return nil, fmt.Errorf("%d of %d coordinators found", len(voters), len(c.cfg.Cluster.Join))
	}
	if err := c.checkNoBackup(ctx); err != nil {
		return nil, err
	}
	return voters, nil
}

func (c *Coordinator) dialCoordinators(urls ...string) (*wire.Control, error) {
	cc := wire.ControlConfig{Coordinators: urls, Log: c.log}
	if c.cfg.Identity != nil {
		cc.TLS = c.cfg.Identity.ClientTLS(pki.Coordinator)
	}
	return wire.Dial(cc)
}

// closeRevoked ends connections to coordinators that were revoked since they were dialed.
func (c *Coordinator) closeRevoked(others *wire.Control) {
	if c.cfg.Identity != nil {
		others.CloseRevoked(c.cfg.Identity.Revoked)
	}
}

// discoverPeers returns the coordinators that answer, sorted by id.
func (c *Coordinator) discoverPeers(ctx context.Context, others *wire.Control) (found []peerInfo) {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Network)
	defer cancel()

	answers, _ := others.RequestAll(ctx, wire.Voters, verbPeerInfo, nil)
	for _, a := range answers {
		var info peerInfo
		if json.Unmarshal(a, &info) == nil {
			found = append(found, info)
		}
	}

	slices.SortFunc(found, func(a, b peerInfo) int { return strings.Compare(a.ID, b.ID) })
	return slices.CompactFunc(found, func(a, b peerInfo) bool { return a.Peer == b.Peer })
}

func (c *Coordinator) requestPeer(ctx context.Context, others *wire.Control, verb string, me ledger.Peer) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Network)
	defer cancel()

	payload, err := json.Marshal(me)
	if err != nil {
		return nil, err
	}
	return others.RequestAs(ctx, wire.Voters, verb, payload)
}

// ensureVoter checks every second that this coordinator is a Raft voter at its current address. If it is not, it
// asks the leader to make it one. It runs until ctx ends, or returns an error if the coordinator must exit: because it
// was removed, has a different protocol version than the majority, or must restart for a recovery.
func (c *Coordinator) ensureVoter(ctx context.Context) error {
	others, err := c.dialCoordinators(c.cfg.Cluster.Join...)
	if err != nil {
		return err
	}
	defer others.Close()

	tick := time.NewTicker(time.Second)
	defer tick.Stop()

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}

		c.closeRevoked(others)
		if isRecovering(c.cfg.Dir) {
			return errRecovering
		}
		if c.votes() {
			continue
		}

		if err := c.checkProtocol(c.discoverPeers(ctx, others)); err != nil {
			return err
		}

		answer, err := c.requestPeer(ctx, others, verbAddVoter, c.self())
		if err != nil {
			continue // Try again at the next tick.
		}
		if string(answer) == removedAnswer {
			return fmt.Errorf("coordinator %s was removed from the cluster; to join again, start it with an empty directory", c.raftID)
		}
	}
}

// votes reports whether this coordinator is a voter, and knows the leader.
func (c *Coordinator) votes() bool {
	return slices.Contains(c.ledger.Voters(), c.self()) && c.ledger.Leader() != ""
}

// removedAnswer is the reply to verbAddVoter if the sender has been removed from the cluster.
const removedAnswer = "removed"

// addNonvoter answers verbAddNonvoter: it starts to replicate the ledger to a new coordinator. If an existing member
// has the same name or address, that coordinator has lost its directory and got a new ID. Its old ID is removed first,
// but only once it has fallen silent, because the newcomer may have been given a running coordinator's bundle by mistake.
func (c *Coordinator) addNonvoter(payload []byte) ([]byte, error) {
	var p ledger.Peer
	if err := json.Unmarshal(payload, &p); err != nil {
		return nil, err
	}

	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()

	err := c.asLeader(func() error {
		for _, old := range c.ledger.Servers() {
			hasSameName := job.NodeID(old.ID).Name() == job.NodeID(p.ID).Name()
			isReplaced := old.ID != p.ID && (old.Addr == p.Addr || hasSameName)
			if !isReplaced {
				continue
			}

			if c.mayBeAlive(old) {
				return fmt.Errorf("coordinator %s at %s has the same name or address, and has been heard lately; "+
					"if it still runs, start this one with its own name and certificate", old.ID, old.Addr)
			}

			err := c.removeServer(old.ID, func() error {
				c.log.Info("coordinator replaced", "id", old.ID, "by", p.ID)
				return nil
			})
			if err != nil {
				return err
			}
		}

		return c.ledger.AddNonvoter(p)
	})
	return nil, err
}

// errNotMember says that a coordinator is neither a voter nor a nonvoter.
var errNotMember = errors.New("not a member of the cluster")

// addVoter answers verbAddVoter: it promotes a nonvoter to a voter, or updates a voter's address.
func (c *Coordinator) addVoter(payload []byte) ([]byte, error) {
	var p ledger.Peer
	if err := json.Unmarshal(payload, &p); err != nil {
		return nil, err
	}

	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()

	err := c.asLeader(func() error {
		if !slices.ContainsFunc(c.ledger.Servers(), func(s ledger.Peer) bool { return s.ID == p.ID }) {
			return errNotMember
		}

		c.log.Info("coordinator votes", "id", p.ID, "raft", p.Addr)
		return c.ledger.AddVoter(p)
	})
	if errors.Is(err, errNotMember) {
		return []byte(removedAnswer), nil
	}
	return nil, err
}
