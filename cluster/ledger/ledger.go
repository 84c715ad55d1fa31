package ledger

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofrs/flock"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"

	"carillon/cluster/pki"
	"carillon/internal/durable"
	"carillon/internal/timeouts"
)

// commitTimeout bounds the delay between the leader's commit of an entry and the followers applying it.
const commitTimeout = 10 * time.Millisecond

const (
	// segmentSize is how much disk space the log allocates at a time.
	segmentSize = 4 << 20
	// snapshotThreshold is how many entries are logged between two snapshots.
	snapshotThreshold = 1024
	// retainedSnapshots is how many snapshots are kept on disk.
	retainedSnapshots = 2
	// maxPool is how many idle connections to each other voter are kept.
	maxPool = 3
	// proposeTimeout is how long a proposal waits for room in the leader's queue.
	proposeTimeout = time.Second
)

// ErrNotLeader is in the chain of Propose's errors if this coordinator is not the
// leader, or lost the leadership before the entry was agreed on. The entry may still be
// applied.
var ErrNotLeader = errors.New("this coordinator is not the leader")

// Peer identifies a coordinator in the raft cluster.
type Peer struct {
	ID   string `json:"id"`   // A voter keeps its ID as long as it keeps its directory.
	Addr string `json:"addr"` // host:port of its raft listener
}

// Config is what a Ledger needs. ID, Dir and Log are required.
type Config struct {
	ID       string
	Peers    []Peer        // the initial voters, including this one; empty when joining an existing cluster
	Addr     string        // host:port at which the others reach this voter; "": its address in Peers
	Listen   string        // host:port; "": Addr
	Identity *pki.Identity // nil disables TLS, which is allowed only on loopback addresses
	Dir      string        // a directory for this voter alone, which it keeps across restarts
	Log      *slog.Logger

	Protocol string // protocol version; voters connect only if both this and Version match

	// Recovered is the state with which a new ledger begins, or nil for an empty state. If it is set, Peers must list
	// only this voter.
	Recovered *State

	// BeforeWrite, if set, is called before entries are written to the log. Tests use it to simulate a disk that
	// hangs or is full.
	BeforeWrite func() error
}

// Ledger is one voter's replica of the State. It is safe for concurrent use.
type Ledger struct {
	raft      *raft.Raft
	fsm       *fsm
	transport *transport
	stream    *stream
	lock      *flock.Flock       // locks the directory, because opening a log that is in use would block forever
	meta      *metadb.BoltMetaDB // the log's metadata store; closing the log leaves it open, so it is closed separately
	log       *wal.WAL
	disk      *disk         // wraps log
	notify    chan bool     // receives true from raft when this voter becomes the leader, and false when it steps down
	stopped   chan struct{} // closed when raft has shut down
	running   sync.WaitGroup
	closing   sync.Once
	term      atomic.Uint64 // the raft term in which this voter leads and has caught up with the log, or 0
	changed   chan struct{}
}

// Open starts this voter. If its directory is empty and cfg.Peers is set, it bootstraps a new raft cluster with these
// peers as voters. It does not wait for a leader.
func Open(cfg Config) (*Ledger, error) {
	addr, err := cfg.check()
	if err != nil {
		return nil, err
	}
	if err := durable.MkdirAll(cfg.logDir(), 0o755); err != nil {
		return nil, err
	}

	l := &Ledger{
		notify:  make(chan bool, 16),
		stopped: make(chan struct{}),
		changed: make(chan struct{}, 1),
	}
	l.fsm = newFSM(l.signal)

	if err := l.open(cfg, addr); err != nil {
		if l.raft != nil {
			err = errors.Join(err, l.raft.Shutdown().Error())
		}
		_ = l.release()                // The error of opening is the one to report.
		err = cmp.Or(l.fsm.err(), err) // Raft's own error does not say why a snapshot cannot be read.
		return nil, fmt.Errorf("open ledger in %s: %w", cfg.Dir, err)
	}

	l.running.Go(l.followLeadership)
	l.running.Go(func() { l.watchCandidate(cfg.ID) })
	return l, nil
}

// check validates c, and returns this voter's address.
func (c Config) check() (addr string, err error) {
	addr = c.Addr
	for _, p := range c.Peers {
		if p.ID == c.ID {
			addr = cmp.Or(addr, p.Addr)
		}
	}

	if len(c.Peers) > 0 {
		if len(c.Peers)%2 == 0 {
			return "", fmt.Errorf("%d coordinators: expected 1, or 3 (of which one may fail), or 5", len(c.Peers))
		}
		if !slices.ContainsFunc(c.Peers, func(p Peer) bool { return p.ID == c.ID }) {
			return "", fmt.Errorf("coordinator %q is not among its peers %v", c.ID, c.Peers)
		}
	}

	ownAddrs := []string{addr, cmp.Or(c.Listen, addr)}
	for _, a := range slices.Concat(ownAddrs, addrs(c.Peers)) {
		host, _, err := net.SplitHostPort(a)
		if err != nil {
			return "", fmt.Errorf("raft address of coordinator %s: %w", c.ID, err)
		}

		ip := net.ParseIP(host)
		isLoopback := host == "localhost" || (ip != nil && ip.IsLoopback())
		if c.Identity == nil && !isLoopback {
			return "", fmt.Errorf("raft address %s is not on loopback, so coordinator %s needs a certificate: "+
				"create one with carillon cluster ca issue, or use 127.0.0.1", a, c.ID)
		}
	}

	return addr, nil
}

func addrs(peers []Peer) (a []string) {
	for _, p := range peers {
		a = append(a, p.Addr)
	}
	return a
}

// open opens the log, the snapshots and the listener, and starts raft. After an error, the caller must call release.
func (l *Ledger) open(cfg Config, addr string) (err error) {
	if l.lock, err = lockDir(cfg.Dir); err != nil {
		return err
	}

	l.meta = &metadb.BoltMetaDB{}
	l.log, err = wal.Open(cfg.logDir(), wal.WithMetaStore(l.meta), wal.WithSegmentSize(segmentSize), wal.WithLogger(nullLogger()))
	if err != nil {
		return err
	}

	err = checkLog(l.log)
	if errors.Is(err, ErrOtherVersion) {
		return err
	}
	if err != nil {
		return fmt.Errorf("the log is damaged: %w; if a majority of the coordinators runs, start this one with an empty directory: "+
			"it joins them as a new one", err)
	}

	l.disk = &disk{WAL: l.log, beforeWrite: cfg.BeforeWrite}
	snapshots, err := raft.NewFileSnapshotStore(cfg.Dir, retainedSnapshots, io.Discard)
	if err != nil {
		return err
	}

	listenAddr := cmp.Or(cfg.Listen, addr)
	l.stream, err = listen(listenAddr, addr, cfg.Identity)
	if err != nil {
		return fmt.Errorf("listen on %s: %w", listenAddr, err)
	}
	l.stream.preamble = sha256.Sum256(fmt.Appendf(nil, "%d %s", Version, cfg.Protocol))

	// MaxRPCsInFlight: 1 turns off pipelined replication, in which raft 1.7.3 can block forever when the leader steps
	// down. That costs little, because the entries are small and few.
	tc := &raft.NetworkTransportConfig{
		Stream:          l.stream,
		MaxPool:         maxPool,
		MaxRPCsInFlight: 1,
		Timeout:         timeouts.Network,
		Logger:          nullLogger(),
	}
	l.transport = &transport{NetworkTransport: raft.NewNetworkTransportWithConfig(tc)}

	rc := cfg.raft(logWriter{log: cfg.Log}, l.notify)
	hasState, err := raft.HasExistingState(l.log, l.log, snapshots)
	if err != nil {
		return err
	}

	startsCluster := !hasState && len(cfg.Peers) > 0
	if startsCluster {
		if cfg.Recovered != nil {
			err = l.seed(*cfg.Recovered, cfg.voters(), snapshots)
		} else {
			err = raft.BootstrapCluster(rc, l.log, l.log, snapshots, l.transport, cfg.voters())
		}
		if err != nil {
			return err
		}
	}

	if l.raft, err = raft.NewRaft(rc, l.fsm, l.disk, l.disk, snapshots, l.transport); err != nil {
		return err
	}

	// Lowering the heartbeat timeout makes raft check at once whether it has a leader. If not, it begins an ordinary election,
	// with a pre-vote. So a new cluster need not wait for the first timeout.
	reloaded := l.raft.ReloadableConfig()
	reloaded.HeartbeatTimeout = timeouts.Election
	if err := l.raft.ReloadConfig(reloaded); err != nil {
		return err
	}

	return durable.WriteFile(filepath.Join(cfg.Dir, voterFile), []byte(cfg.ID), 0o644)
}

// voterFile holds the voter's ID, and is written once raft has started successfully. HasState looks for this file
// and not for the log, because a failed first start leaves a log behind, too.
const voterFile = "voter"

// lockDir locks the directory against other processes.
func lockDir(dir string) (*flock.Flock, error) {
	lock := flock.New(filepath.Join(dir, "lock"))
	ok, err := lock.TryLock()
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errors.New("another coordinator is using this directory")
	}
	return lock, nil
}

func (c Config) logDir() string { return filepath.Join(c.Dir, "log") }

func (c Config) raft(out io.Writer, notify chan<- bool) *raft.Config {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(c.ID)
	rc.HeartbeatTimeout = timeouts.Election + time.Millisecond // Ledger.open lowers it.
	rc.ElectionTimeout = rc.HeartbeatTimeout
	rc.LeaderLeaseTimeout = timeouts.Election // A leader without a majority steps down after this time.
	rc.CommitTimeout = commitTimeout
	rc.SnapshotThreshold = snapshotThreshold
	rc.TrailingLogs = snapshotThreshold
	rc.ShutdownOnRemove = false // Only the first call of Shutdown waits for raft's goroutines, so it must be that of Close.
	rc.NotifyCh = notify
	rc.LogOutput = out
	rc.LogLevel = "INFO"
	return rc
}

func (c Config) voters() (v raft.Configuration) {
	for _, p := range c.Peers {
		v.Servers = append(v.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr)})
	}
	return v
}

// followLeadership keeps l.term up to date as this voter gains and loses the leadership, until Close.
func (l *Ledger) followLeadership() {
	for leads := range l.notify {
		l.term.Store(0)

		term := l.raft.CurrentTerm()
		if leads {
			// A new leader must not decide on a stale state, so its term is published only after the barrier, which
			// waits until all entries of earlier leaders are applied.
			hasCaughtUp := l.await(context.Background(), "barrier", l.raft.Barrier(0)) == nil
			if hasCaughtUp && l.raft.CurrentTerm() == term {
				l.term.Store(term)
			}
		}
		l.signal()
	}
}

func (l *Ledger) signal() {
	select {
	case l.changed <- struct{}{}:
	default: // A signal is already pending.
	}
}

// CloseRevoked closes the connections of revoked coordinators.
func (l *Ledger) CloseRevoked() { l.stream.closeRevoked() }

// Changes returns a channel that receives after the state or the leadership has changed.
// Changes that are close together are reported once. All calls return the same channel, so there can be only one
// reader.
func (l *Ledger) Changes() <-chan struct{} { return l.changed }

// State returns the state as this voter has applied it. The caller must not modify it.
func (l *Ledger) State() State { return *l.fsm.state.Load() }

// Err returns an error if this voter cannot continue, because another version of the program wrote
// an entry that this version cannot read. The voter still votes until Close.
func (l *Ledger) Err() error { return l.fsm.err() }

// Leader returns the leader's ID, or "" if it is not known.
func (l *Ledger) Leader() string {
	_, id := l.raft.LeaderWithID()
	return string(id)
}

// Term returns the term in which this voter is the leader and has applied all earlier
// entries, or 0 if it is not the leader.
func (l *Ledger) Term() uint64 {
	term := l.term.Load()
	if l.raft.State() != raft.Leader || l.raft.CurrentTerm() != term || l.Err() != nil {
		return 0
	}
	return term
}

// VerifyLeader reports whether a majority confirms that this voter still leads in a term.
func (l *Ledger) VerifyLeader(ctx context.Context, term uint64) bool {
	if err := l.await(ctx, "verify the leadership", l.raft.VerifyLeader()); err != nil {
		return false
	}
	return l.Term() == term
}

// Propose adds e to the ledger, and waits until this voter has applied it. It returns ErrVoid if e conflicts with
// the state, and ErrNotLeader if this voter is not the leader. After ErrNotLeader, or if ctx has ended, e may
// still be applied later.
//
// On a leader that is cut off from the majority, Propose fails within raft's lease timeout. On a leader whose disk
// hangs, it returns only when ctx ends.
func (l *Ledger) Propose(ctx context.Context, e Entry) error {
	if err := ctx.Err(); err != nil {
		return context.Cause(ctx)
	}

	data, err := e.Encode()
	if err != nil {
		return fmt.Errorf("encode entry: %w", err)
	}
	// Check that the entry can be decoded again. Once it is in the log, an unreadable entry would stop all coordinators.
	if _, err := Decode(data); err != nil {
		return err
	}

	f := l.raft.Apply(data, proposeTimeout)
	if err := l.await(ctx, "propose", f); err != nil {
		return err
	}
	err, _ = f.Response().(error)
	return err
}

// await waits for the result of a raft operation, until ctx ends or the ledger is closed. All errors that mean a lost
// leadership become ErrNotLeader. The argument doing names the operation in other errors.
//
// A raft.Future cannot be cancelled, and blocks for as long as the disk hangs. If its request is still in one of raft's
// queues at the shutdown, it blocks forever, and so does the goroutine that waits for it here.
func (l *Ledger) await(ctx context.Context, doing string, f raft.Future) error {
	result := make(chan error, 1)
	go func() { result <- f.Error() }()

	var err error
	select {
	case err = <-result:
	case <-l.stopped:
		err = raft.ErrRaftShutdown
	case <-ctx.Done():
		return fmt.Errorf("%s: raft has not answered in time; is the disk full or too slow? %w", doing, context.Cause(ctx))
	}
	if err == nil {
		return nil
	}

	isNotLeader := errors.Is(err, raft.ErrNotLeader) ||
		errors.Is(err, raft.ErrLeadershipLost) ||
		errors.Is(err, raft.ErrLeadershipTransferInProgress) ||
		errors.Is(err, raft.ErrRaftShutdown)
	if isNotLeader {
		return fmt.Errorf("%w (%v)", ErrNotLeader, err)
	}
	return fmt.Errorf("%s: %w", doing, err)
}

// Close stops this voter. A leader first transfers its leadership, so that the other voters need not wait for the
// election timeout. If a write to the disk hangs, Close waits for it.
func (l *Ledger) Close() error {
	var err error
	l.closing.Do(func() {
		l.Resign("")
		l.stream.shutDown() // Raft would wait for its requests to a silent voter.
		err = l.raft.Shutdown().Error()
		close(l.stopped)
		close(l.notify)
		l.running.Wait()
		err = errors.Join(err, l.release())
	})
	return err
}

// release closes what open has opened.
func (l *Ledger) release() (err error) {
	if l.transport != nil {
		err = l.transport.Close()
	}
	if l.log != nil {
		err = errors.Join(err, l.log.Close())
	}
	if l.meta != nil {
		err = errors.Join(err, l.meta.Close())
	}
	if l.lock != nil {
		err = errors.Join(err, l.lock.Unlock())
	}
	return err
}
