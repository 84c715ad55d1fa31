package ssh

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"

	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/cluster/daemon"
	"carillon/cluster/wire"
	"carillon/internal/durable"
	"carillon/internal/wait"
	"carillon/job"
	"carillon/train"
)

// Config describes a cluster.
type Config struct {
	Job   job.ID
	Store string

	Runner        Runner
	Program       string   // path of this program
	OtherPrograms []string // paths of the same version's programs for other platforms

	AllowPrograms bool          // whether the nodes may run the job's grader scripts
	Offline       bool          // whether the nodes must not download XLA's plugins
	Devices       string        // as in `carillon node --devices`; Host.Slots sets the number of devices
	Spot          string        // as in `carillon node --spot`
	Port          int           // the coordinators' NATS port; raft uses Port+1, and nodes Port+2 and above
	MaxWait       time.Duration // see leader.Config
	Env           []string      // KEY=value, for the hosts' processes
	Credentials   []byte        // from s3.Forward, or nil

	// HasEnded reports whether the store shows that the job has ended. The hosts may have cleaned up while this machine slept.
	HasEnded func(context.Context) bool

	// CheckOwner returns an error if the store shows that the job was taken from the given series of ledgers.
	CheckOwner func(ctx context.Context, series string) error

	LogDir string       // local directory for the logs of the hosts
	Note   func(string) // receives messages for the user

	// Progress receives how many megabytes of the program have been copied to all hosts together.
	Progress func(what string, done, total int)
}

// Errors in the chain of the error of Cluster.Err.
var (
	ErrNoQuorum    = errors.New("the coordinators have no majority")
	ErrUnreachable = errors.New("this machine cannot reach the coordinators")
	// ErrEnded means that the cluster is gone, and that Config.HasEnded has reported true.
	ErrEnded = errors.New("the job has ended")
	// ErrStoppedEarly means that Stop was called while no coordinator had the job. Its newest checkpoint is as it was.
	ErrStoppedEarly = errors.New("the job was stopped while it waited for new coordinators")
)

// Cluster is this machine's handle on a job's cluster. Call Start, then Submit, and at last Remove or Detach. The methods that
// client.Client also has go to the current coordinators, and are safe for concurrent use.
type Cluster struct {
	shared
	loop   *loop
	isLive bool               // whether Find has found a job that has not ended
	cancel context.CancelFunc // ends the loop
	done   chan struct{}      // closed when the loop has ended; nil before Start

	connected chan struct{} // closed when a leader has first answered
	submitted chan struct{} // closed when a leader has first accepted the job, and the hosts have their credentials
}

// shared is the state that both the loop and the Cluster's methods use.
type shared struct {
	mu          sync.Mutex     // guards the fields below
	client      *client.Client // nil until there are coordinators
	info        *wire.JobInfo  // nil until Submit
	isSubmitted bool           // whether the current coordinators have accepted info
	isMoving    bool           // whether the job is saving to move to new coordinators, or waits for them
	isStopping  bool           // whether the user has asked to stop the job
	err         error          // why the loop has ended
}

func (s *shared) locked(use func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	use()
}

// Open returns the cluster that an earlier process on this machine has left for the job, or else a new one. It changes no host.
func Open(cfg Config) (*Cluster, error) {
	s, err := openState(cfg)
	if err != nil {
		return nil, err
	}

	c := &Cluster{connected: make(chan struct{}), submitted: make(chan struct{})}
	c.loop = &loop{
		cfg:         cfg,
		state:       s,
		shared:      &c.shared,
		progress:    &copyProgress{report: cfg.Progress},
		visits:      make(chan *visit),
		onConnected: sync.OnceFunc(func() { close(c.connected) }),
		onSubmitted: sync.OnceFunc(func() { close(c.submitted) }),
	}

	if len(s.Coordinators) > 0 {
		if c.client, err = s.dial(); err != nil {
			return nil, errors.Join(err, s.lock.Close())
		}
	}
	return c, nil
}

// Find returns the job's status, if the coordinators of an earlier process answer and have the job. Call it before Start.
func (c *Cluster) Find(ctx context.Context) (_ api.Status, found bool) {
	if c.client == nil {
		return api.Status{}, false
	}

	s, err := c.client.Status(ctx, c.loop.cfg.Job)
	c.isLive = err == nil && !s.State.HasEnded()
	return s, err == nil
}

// Start begins to keep the cluster running on some hosts, and waits until a leader answers. If hostFile is not "", the hosts
// come from that file, which is read again every second. The end of ctx ends only the wait.
func (c *Cluster) Start(ctx context.Context, hosts []Host, hostFile string) (err error) {
	l := c.loop
	for _, h := range hosts {
		if _, err := h.devices(l.cfg.Devices); err != nil {
			return job.BadInput(err)
		}
	}
	if l.programs, err = readPrograms(l.cfg.Program, l.cfg.OtherPrograms); err != nil {
		return err
	}

	l.hostFile = hostFile
	l.listed = hosts

	// The hosts of a running job stay until one of the listed ones works, because the list may be mistyped.
	if c.isLive {
		for _, m := range l.state.Hosts {
			m.line = new(m.Host)
		}
		hosts = slices.Concat(hosts, l.lastWorkingHosts(hosts))

		if l.state.MaxWait != l.cfg.MaxWait {
			l.cfg.Note(fmt.Sprintf("the job keeps the longest wait with which its coordinators were started, %v", l.state.MaxWait))
		}
	}
	l.state.Hosts = withHosts(l.state.Hosts, hosts, time.Now())

	running, cancel := context.WithCancel(context.WithoutCancel(ctx))
	c.cancel = cancel
	c.done = make(chan struct{})
	go func() {
		defer close(c.done)
		err := l.run(running)
		c.locked(func() { c.err = err })
	}()

	return c.await(ctx, c.connected)
}

// Submit waits until a leader has accepted the job. The job is submitted again to any coordinators that replace these.
func (c *Cluster) Submit(ctx context.Context, info wire.JobInfo) error {
	c.locked(func() { c.info = &info })
	return c.await(ctx, c.submitted)
}

func (c *Cluster) await(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-c.done:
		return c.Err()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Err returns why the cluster can no longer be kept running, or nil.
func (c *Cluster) Err() (err error) {
	c.locked(func() { err = c.err })
	return err
}

// Client returns the connection to the current coordinators, or nil if there never were any. It is closed when they are replaced.
func (c *Cluster) Client() (current *client.Client) {
	c.locked(func() { current = c.client })
	return current
}

// errReplacing answers a request while the job moves to new coordinators.
var errReplacing = errors.New("the coordinators are being replaced")

// Status returns the job's status. A job that has ended only to move to new coordinators has none.
func (c *Cluster) Status(ctx context.Context, id job.ID) (api.Status, error) {
	c.mu.Lock()
	current := c.client
	isSubmitted := c.isSubmitted
	c.mu.Unlock()

	if !isSubmitted {
		return api.Status{}, errReplacing
	}
	s, err := current.Status(ctx, id)

	c.mu.Lock()
	defer c.mu.Unlock()
	if errors.Is(err, api.ErrNoJob) || (isHandedOver(s) && !c.isStopping) {
		return api.Status{}, errReplacing
	}
	return s, err
}

// Stop ends the job, after its last finished step is saved. From now on, no host is started.
func (c *Cluster) Stop(ctx context.Context, r api.StopRequest) error {
	c.locked(func() { c.isStopping = true })
	return c.Client().Stop(ctx, r)
}

// Import passes the request to the current coordinators. If these are replaced meanwhile, the status shows no progress.
func (c *Cluster) Import(ctx context.Context, r api.ImportRequest) (api.ImportStatus, error) {
	s, err := c.Client().Import(ctx, r)
	if err != nil && ctx.Err() == nil && !wire.IsRemote(err) {
		return api.ImportStatus{}, c.Err()
	}
	return s, err
}

// Metrics returns the metrics that the current coordinators have.
func (c *Cluster) Metrics(ctx context.Context, id job.ID, after uint64) ([]train.Metrics, error) {
	return c.Client().Metrics(ctx, id, after)
}

// replacementTimeout limits AwaitReplacement.
const replacementTimeout = 2 * time.Minute

// AwaitReplacement waits while the job is moving to new coordinators. Without this process, it would stay stopped.
func (c *Cluster) AwaitReplacement() {
	ctx, cancel := context.WithTimeout(context.Background(), replacementTimeout)
	defer cancel()

	for c.Err() == nil {
		var isMoving bool
		c.locked(func() { isMoving = c.isMoving || !c.isSubmitted })
		if !isMoving || !wait.Sleep(ctx, roundInterval, nil) {
			return
		}
	}
}

// Series returns the series of the cluster's ledgers (see checkpoint.LedgerID).
func (c *Cluster) Series() string { return c.loop.state.Instance.Series }

// NextLedgerID returns the ID of the ledger that would replace the current one. Call it after Halt.
func (c *Cluster) NextLedgerID() string {
	current := c.loop.state.Instance
	return checkpoint.LedgerID(current.Series, current.Number+1)
}

// Halt ends the loop, and reports whether the job may continue without this process.
func (c *Cluster) Halt() (mayContinue bool) {
	if c.done != nil {
		c.cancel()
		<-c.done
	}
	return c.loop.state.MayHaveJob && !c.loop.cfg.Runner.NeedsForeground()
}

// Detach leaves the hosts as they are, so that a later process can attach.
func (c *Cluster) Detach() {
	c.Halt()
	c.loop.awaitVisits()

	if c.client != nil {
		c.client.Close()
	}
	_ = c.loop.state.lock.Close() // The lock ends with the process anyway.
}

// Remove ends the processes of all hosts, fetches their logs, and removes the cluster's files there and here. It never touches the
// store. The user is told of each host that cannot be reached.
func (c *Cluster) Remove(ctx context.Context) {
	c.Halt()
	defer c.Detach()
	l := c.loop

	// The keys here are removed first, because Slurm may kill this process while it waits for the hosts.
	if err := os.RemoveAll(l.state.dir); err != nil {
		l.cfg.Note("the cluster's keys remain on this machine: " + err.Error())
	}

	l.awaitVisits()
	l.state.Hosts = only(l.state.Hosts, func(m *hostState) bool { return m.Started > 0 })

	var missed []string
	for _, v := range l.executeAll(ctx, daemon.Discard) {
		if v.err != nil {
			missed = append(missed, v.host.Name)
		}
	}
	if len(missed) == 0 {
		return
	}

	l.cfg.Note(fmt.Sprintf("%s could not be cleaned up; a host that has crashed keeps keys and training data in ${TMPDIR:-/tmp}/%s*",
		english.WordSeries(missed, "and"), l.cfg.dirPrefix()))

	// If such a host returns, the next launch must be recognized as its daemon's successor.
	if !l.cfg.Runner.NeedsForeground() {
		series := state{Instance: l.state.Instance, dir: l.state.dir}
		if err := errors.Join(durable.MkdirAll(series.dir, 0o700), series.save()); err != nil {
			l.cfg.Note("a host that returns will refuse this job until its processes have expired: " + err.Error())
		}
	}
}
