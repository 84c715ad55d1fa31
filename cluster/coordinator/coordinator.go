package coordinator

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"carillon/cluster/leader"
	"carillon/cluster/ledger"
	"carillon/cluster/pki"
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
	"carillon/objstore"
)

// Peer is a coordinator as the others know it.
type Peer struct {
	ID   string
	Raft string // host:port of its raft listener
	NATS string // host:port of its embedded NATS server (wire.Hub)
}

// Config configures a coordinator. Set Peers if all coordinators run on this machine, as for `carillon train`.
// Otherwise set Cluster.
type Config struct {
	ID       string // the ID of one of Peers; after a restart, use the same ID with the same Dir
	Peers    []Peer // all coordinators, this one included: one, three or five
	Cluster  *ClusterConfig
	Identity *pki.Identity // nil disables TLS, which is allowed only on loopback
	Issuer   *pki.Issuer   // nil: the coordinator issues no certificates

	// Permanent marks a long-lived cluster, whose machines are added and repaired over time. Its jobs wait out the
	// faults of machines and of the store instead of failing, and its ledger is backed up in the store.
	Permanent bool

	// MaxWait and LedgerID are set in a temporary cluster, as in leader.Config. Such a cluster keeps its job's history in the store.
	MaxWait  time.Duration
	LedgerID string

	Dir       string // the ledger's directory
	Store     objstore.Store
	StoreAddr string        // the store's address, which the coordinator passes on to clients
	OutputDir string        // directory of metrics.jsonl or, if Cluster is set, of each job's metrics file
	Kill      func()        // kills this coordinator in a fault drill; nil: SIGKILL to this process
	Patience  time.Duration // how long a leader may be stalled or unreachable before it steps down; 0: DefaultPatience
	Log       *slog.Logger

	beforeLedgerWrite func() error // for tests: called before each write to raft's log, to simulate a bad disk
	protocol          string       // for tests: overrides the protocol version
}

// DefaultPatience is the default of Config.Patience. It is long enough that the usual pauses of a healthy disk, a
// busy machine or a slow link do not make a leader step down.
const DefaultPatience = timeouts.Suspect

// Coordinator is a running coordinator.
type Coordinator struct {
	cfg          Config
	log          *slog.Logger
	hub          *wire.Hub
	ledger       *ledger.Ledger
	leader       *leader.Leader
	importer     *importer
	openedLedger atomic.Pointer[ledger.Ledger] // the ledger field again, for handlers that may run before Open has set it
	opened       time.Time                     // when the ledger was opened
	raftID       string                        // set only with Config.Cluster

	gaveUp        atomic.Pointer[resignation] // the last resignation; nil if there was none, or the coordinator has led again since
	backupError   atomic.Pointer[string]      // why the last backup failed, or nil
	foreignBackup atomic.Pointer[string]      // a warning that the store has a backup of another ledger, or nil
	isLeaving     atomic.Bool                 // see SetLeaving
	reportsMu     sync.Mutex                  // guards reports
	reports       map[string]receivedReport   // what each coordinator last reported about its health, by id

	// membershipMu is held from a check of raft's membership to the end of the change that relies on it. Without it, a
	// promotion could undo a removal, and two removals could together leave no majority.
	membershipMu sync.Mutex
}

// Open starts listening, and joins the Raft cluster. At the first start with Config.Cluster, it waits for its peers.
func Open(ctx context.Context, cfg Config) (*Coordinator, error) {
	c := &Coordinator{cfg: cfg, reports: map[string]receivedReport{}}
	hubConfig := wire.HubConfig{Listen: c.peer(cfg.ID).NATS, Identity: cfg.Identity, AllowJoin: cfg.Issuer != nil}
	if k := cfg.Cluster; k != nil {
		c.cfg.ID = k.Name
		hubConfig.Listen = k.Listen
		hubConfig.Advertise = k.Advertise
		hubConfig.Coordinators = k.Join
	}

	c.log = cfg.Log.With("coordinator", c.cfg.ID)
	hubConfig.Log = c.log
	c.cfg.Patience = cmp.Or(cfg.Patience, DefaultPatience)
	c.cfg.protocol = cmp.Or(cfg.protocol, protocol)
	if c.cfg.Kill == nil {
		c.cfg.Kill = killSelf
	}

	var err error
	if c.hub, err = wire.Serve(hubConfig); err != nil {
		return nil, err
	}
	if err := c.openLedger(ctx); err != nil {
		c.hub.Close()
		return nil, err
	}

	c.opened = time.Now()
	c.openedLedger.Store(c.ledger)
	c.leader = c.newLeader()
	c.importer = newImporter(cfg.Store)
	c.applyRevocations()
	c.registerHandlers()
	return c, nil
}

func (c *Coordinator) openLedger(ctx context.Context) error {
	cfg, err := c.ledgerConfig(ctx)
	if err != nil {
		return err
	}

	cfg.Protocol = c.cfg.protocol
	cfg.BeforeWrite = c.cfg.beforeLedgerWrite

	c.ledger, err = ledger.Open(cfg)
	if err != nil {
		return err
	}

	if cfg.Recovered != nil {
		if err := c.endRecovery(); err != nil {
			return errors.Join(err, c.ledger.Close())
		}
	}
	return nil
}

func (c *Coordinator) newLeader() *leader.Leader {
	metricsFile := ""
	if c.cfg.Cluster == nil {
		metricsFile = "metrics.jsonl"
	}

	return leader.New(leader.Config{
		ID:          c.cfg.ID,
		Ledger:      c.ledger,
		Hub:         c.hub,
		Store:       c.cfg.Store,
		Permanent:   c.cfg.Permanent,
		MaxWait:     c.cfg.MaxWait,
		LedgerID:    c.cfg.LedgerID,
		MetricsFile: metricsFile,
		StoreAddr:   c.cfg.StoreAddr,
		OutputDir:   c.cfg.OutputDir,
		Kill:        c.cfg.Kill,
		Patience:    c.cfg.Patience,
		Log:         c.log,
	})
}

// registerHandlers starts answering nodes, users and other coordinators.
func (c *Coordinator) registerHandlers() {
	c.hub.HandleHeartbeat(c.leader.Heartbeat)
	c.hub.HandleMachineHeartbeat(c.leader.MachineHeartbeat)
	c.hub.HandleDisconnect(c.leader.Disconnected)

	for verb, fn := range c.userHandlers() {
		c.hub.Handle(verb, fn)
	}
	c.handleOrders()

	c.hub.HandleFrom(wire.Voters, verbAddNonvoter, c.addNonvoter)
	c.hub.HandleFrom(wire.Voters, verbAddVoter, c.addVoter)
	c.hub.HandleFrom(wire.Voters, verbReport, c.exchangeReport)

	if c.cfg.Issuer != nil {
		c.hub.HandleJoin(c.join)
		c.hub.HandleRenew(c.renewCertificate)
	}
}

// hubs returns the URLs of all coordinators, this one included.
func (c *Coordinator) hubs() (urls []string) {
	if c.cfg.Cluster != nil {
		return c.cfg.Cluster.Join
	}
	for _, p := range c.cfg.Peers {
		urls = append(urls, "nats://"+p.NATS)
	}
	return urls
}

// voterID returns this coordinator's id in the ledger.
func (c *Coordinator) voterID() string { return cmp.Or(c.raftID, c.cfg.ID) }

func killSelf() { _ = syscall.Kill(os.Getpid(), syscall.SIGKILL) }

// peer returns the element of Config.Peers with an id, or the zero Peer.
func (c *Coordinator) peer(id string) Peer {
	for _, p := range c.cfg.Peers {
		if p.ID == id {
			return p
		}
	}
	return Peer{}
}

// Run does the coordinator's work until ctx ends, then closes it. A leader first hands
// over to another voter.
func (c *Coordinator) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)

	var background sync.WaitGroup
	if c.cfg.Cluster != nil {
		background.Go(func() {
			if err := c.ensureVoter(ctx); err != nil {
				cancel(err)
			}
		})
	}
	if c.cfg.Permanent {
		background.Go(func() { c.keepBackup(ctx) })
	}
	if c.cfg.MaxWait > 0 {
		background.Go(func() { c.keepHistory(ctx) })
	}
	background.Go(func() { c.supervise(ctx) })
	for _, hub := range c.hubs() {
		background.Go(func() { c.exchangeReports(ctx, hub) })
	}
	background.Go(func() {
		err := c.pollLedger(ctx)
		cancel(err)
	})

	c.leader.Run(ctx)

	err := c.ledger.Close()
	c.hub.Close()
	c.importer.close()
	c.leader.Wait()
	background.Wait()

	cause := context.Cause(ctx)
	isPlainShutdown := errors.Is(cause, ctx.Err())
	if !isPlainShutdown {
		err = errors.Join(cause, err)
	}
	return err
}

// ledgerInterval is how often a coordinator looks for revocations in the ledger.
const ledgerInterval = 50 * time.Millisecond

// pollLedger makes this coordinator refuse each certificate that is revoked in the ledger. It runs until ctx ends, or
// returns an error if the ledger has an entry that this program cannot read.
func (c *Coordinator) pollLedger(ctx context.Context) error {
	tick := time.NewTicker(ledgerInterval)
	defer tick.Stop()

	for ctx.Err() == nil && c.ledger.Err() == nil {
		c.applyRevocations()
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
	return c.ledger.Err()
}
