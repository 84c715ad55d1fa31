package ssh

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"carillon/cluster/pki"
	"carillon/internal/durable"
	"carillon/internal/subprocess"
	"carillon/job"
)

// Config describes a cluster to start.
type Config struct {
	Hosts         []Host
	Runner        Runner
	Program       string   // path of this program
	OtherPrograms []string // paths of the same version's programs for other platforms
	Job           job.ID   // part of the remote directory's name
	Store         string
	AllowPrograms bool         // whether the nodes may run the job's grader scripts
	Offline       bool         // whether the nodes must not download XLA's plugins
	Devices       string       // as in `carillon node --devices`; Host.Slots sets the number of devices
	Port          int          // the coordinators' NATS port; raft uses Port+1, and nodes Port+2 and above
	Env           []string     // names of environment variables to pass on, such as the credentials of the store
	LogDir        string       // local directory for the logs of the remote processes
	Note          func(string) // receives messages for the user

	// Progress receives how many megabytes of the program have been copied to all hosts together.
	Progress func(what string, done, total int)
}

// Cluster is a running cluster.
type Cluster struct {
	cfg          Config
	localDir     string   // local directory with the certificates and the token
	remoteDir    string   // name of the cluster's directory in each host's $TMPDIR
	programs     []string // the program's path on each host
	coordinators []Host
	processes    []*subprocess.Process
	hostOf       map[*subprocess.Process]int // index in cfg.Hosts
}

// stopTimeout is how long the remote processes may take to end.
const stopTimeout = 30 * time.Second

// These offsets are added to Config.Port. Offset 1 is taken by the coordinators' Raft port.
const (
	coordinatorPortOffset = 0
	nodePortOffset        = 2
)

// Start starts a cluster. If that fails, it removes what it has started.
func Start(ctx context.Context, cfg Config) (*Cluster, error) {
	for _, h := range cfg.Hosts {
		if _, err := cfg.devicesOf(h); err != nil {
			return nil, err
		}
	}

	// The first three hosts also run coordinators. With fewer hosts, only the first one does.
	c := &Cluster{cfg: cfg, coordinators: cfg.Hosts[:1], hostOf: map[*subprocess.Process]int{}}
	if len(cfg.Hosts) >= 3 {
		c.coordinators = cfg.Hosts[:3]
	}
	c.remoteDir = fmt.Sprintf("carillon-%s-%d", cfg.Job, time.Now().UnixNano())

	if err := c.setUp(ctx); err != nil {
		c.Stop()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) setUp(ctx context.Context) error {
	if err := c.makeCertificates(); err != nil {
		return err
	}
	if err := c.install(ctx); err != nil {
		return err
	}
	return c.startAll()
}

// makeCertificates creates the cluster's authority, the certificates of coordinators and user,
// and the join token of the nodes.
func (c *Cluster) makeCertificates() (err error) {
	if c.localDir, err = os.MkdirTemp("", "carillon-launch-"); err != nil {
		return err
	}
	if err := pki.Init(c.path("ca")); err != nil {
		return err
	}
	a, err := pki.OpenAuthority(c.path("ca"))
	if err != nil {
		return err
	}

	for i := range c.coordinators {
		name := coordinatorName(i)
		if err := a.Issue(pki.Name{Role: pki.Coordinator, Name: name}, certLifetime, c.path(name)); err != nil {
			return err
		}
	}
	if err := a.Issue(pki.Name{Role: pki.Admin, Name: "launch"}, certLifetime, c.path("user")); err != nil {
		return err
	}

	token, err := a.IssueToken(c.addresses(), certLifetime, len(c.cfg.Hosts))
	if err != nil {
		return err
	}

	// Nothing more is signed, so the CA's key is no longer needed.
	if err := os.RemoveAll(c.path("ca")); err != nil {
		return err
	}
	return durable.WriteFile(c.path("token"), []byte(token), 0o600)
}

// certLifetime is how long the cluster's certificates and its token are valid.
const certLifetime = 90 * 24 * time.Hour

func coordinatorName(i int) string { return fmt.Sprintf("c%d", i+1) }

func (c *Cluster) path(parts ...string) string {
	return filepath.Join(append([]string{c.localDir}, parts...)...)
}

// addresses returns the coordinators' addresses, as host:port.
func (c *Cluster) addresses() (all []string) {
	for _, h := range c.coordinators {
		all = append(all, net.JoinHostPort(h.Addr(), strconv.Itoa(c.cfg.Port)))
	}
	return all
}

// Coordinators returns the coordinators' addresses, separated by commas.
func (c *Cluster) Coordinators() string { return strings.Join(c.addresses(), ",") }

// Identity returns the user's certificate and key.
func (c *Cluster) Identity() (*pki.Identity, error) { return pki.Load(pki.FilesIn(c.path("user"))) }

// install copies the program to all hosts, in parallel. It has no deadline, because the uplink may be slow. If a connection dies,
// the progress stops, and SSH's keepalive ends the copy after half an hour.
func (c *Cluster) install(ctx context.Context) error {
	programs, err := readPrograms(c.cfg.Program, c.cfg.OtherPrograms)
	if err != nil {
		return err
	}

	c.programs = make([]string, len(c.cfg.Hosts))
	errs := make([]error, len(c.cfg.Hosts))
	progress := &copyProgress{report: c.cfg.Progress}

	var all sync.WaitGroup
	for i, h := range c.cfg.Hosts {
		all.Go(func() { c.programs[i], errs[i] = c.cfg.installProgram(ctx, h, programs, progress) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// startAll starts the coordinators, then the nodes.
func (c *Cluster) startAll() error {
	for i, h := range c.coordinators {
		args := []string{
			"coordinator",
			"--name", coordinatorName(i),
			"--advertise", h.Addr(),
			"--listen", c.listen(h, coordinatorPortOffset),
			"--coordinators", c.Coordinators(),
			"--dir", ownDir,
			"--store", c.cfg.Store,
			"--tls", ownDir + "/secrets",
			"--until-stdin-ends",
		}

		var secrets []string
		for _, file := range []string{pki.CAFile, pki.CertFile, pki.KeyFile, pki.IssuerFile, pki.IssuerKeyFile, pki.TokenKeyFile} {
			secrets = append(secrets, c.path(coordinatorName(i), file))
		}
		if err := c.start(i, coordinatorName(i), args, secrets...); err != nil {
			return err
		}
	}

	for i, h := range c.cfg.Hosts {
		devices, err := c.cfg.devicesOf(h)
		if err != nil {
			return err
		}

		name := fmt.Sprintf("n%d", i+1)
		args := []string{
			"node",
			"--name", name,
			"--advertise", h.Addr(),
			"--listen", c.listen(h, nodePortOffset),
			"--token-file", ownDir + "/secrets/token",
			"--dir", ownDir,
			"--devices", devices,
			"--until-stdin-ends",
		}
		if c.cfg.AllowPrograms {
			args = append(args, "--allow-grader-programs")
		}
		if c.cfg.Offline {
			args = append(args, "--offline")
		}
		if err := c.start(i, name, args, c.path("token")); err != nil {
			return err
		}
	}
	return nil
}

// devicesOf returns the value of --devices for a host. If the host file sets slots, the value selects that many
// GPUs or CPU processes: with slots=2, "cuda" becomes "cuda:0,1", and "cpu" becomes "cpu:2".
func (c Config) devicesOf(h Host) (string, error) {
	if h.Slots == 0 {
		return c.Devices, nil
	}

	switch kind, list, _ := strings.Cut(c.Devices, ":"); kind {
	case "cuda":
		if list != "" {
			given := strings.Split(list, ",")
			if len(given) < h.Slots {
				return "", fmt.Errorf("host %s has slots=%d, but the device list %s has fewer GPUs", h.Name, h.Slots, c.Devices)
			}
			return "cuda:" + strings.Join(given[:h.Slots], ","), nil
		}

		numbers := make([]string, h.Slots)
		for i := range numbers {
			numbers[i] = strconv.Itoa(i)
		}
		return "cuda:" + strings.Join(numbers, ","), nil
	case "go", "cpu":
		return fmt.Sprintf("%s:%d", kind, h.Slots), nil
	}
	return "", fmt.Errorf("host %s has slots=%d, but the device list %q names no device type; use cuda, cpu or go",
		h.Name, h.Slots, c.Devices)
}

// listen returns the listen address of a process. That is on all interfaces, because a cloud translates a machine's public
// address, which is therefore on none of them. Only a host on loopback stays there.
func (c *Cluster) listen(h Host, portOffset int) string {
	host := ""
	if net.ParseIP(h.Addr()).IsLoopback() {
		host = h.Addr()
	}
	return net.JoinHostPort(host, strconv.Itoa(c.cfg.Port+portOffset))
}

// ErrNoQuorum means that so many coordinators are lost that the others cannot elect a leader.
var ErrNoQuorum = errors.New("no majority of the coordinators can be reached")

// ErrUnreachable means that the coordinators were started, but do not answer this machine's requests.
var ErrUnreachable = errors.New("this machine cannot reach the coordinators")

// Monitor tells Config.Note about each process that exits, until ctx ends. As soon as the coordinators lose their
// quorum, it returns an error that wraps ErrNoQuorum.
func (c *Cluster) Monitor(ctx context.Context) error {
	ended := make(chan *subprocess.Process)
	for _, p := range c.processes {
		go func() {
			select {
			case <-p.Done():
			case <-ctx.Done():
				return
			}

			select {
			case ended <- p:
			case <-ctx.Done():
			}
		}()
	}

	lostCoordinators := 0
	for {
		select {
		case p := <-ended:
			err := fmt.Errorf("%s has ended: %w (log: %s)", p.Name, p.ExitError(), filepath.Join(c.cfg.LogDir, p.Name+".log"))
			c.cfg.Note(err.Error())
			if isCoordinator(p) {
				lostCoordinators++
			}
			hasMajority := 2*(len(c.coordinators)-lostCoordinators) > len(c.coordinators)
			if !hasMajority {
				return fmt.Errorf("%w: %w", ErrNoQuorum, err)
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// Stop ends all processes and removes the cluster's files from the hosts.
func (c *Cluster) Stop() {
	// The local secrets are removed first, because Slurm may kill this process while it waits for the others to end.
	os.RemoveAll(c.localDir)

	// The nodes stop first, because they wait for the coordinators' permission to exit.
	c.stop(func(p *subprocess.Process) bool { return !isCoordinator(p) })
	c.stop(isCoordinator)
	c.removeLeftovers()
}

// isCoordinator reports whether a process is a coordinator.
func isCoordinator(p *subprocess.Process) bool { return strings.HasPrefix(p.Name, "c") }

// stop ends the selected processes, in parallel.
func (c *Cluster) stop(isSelected func(*subprocess.Process) bool) {
	var all sync.WaitGroup
	for _, p := range c.processes {
		if isSelected(p) {
			all.Go(func() { p.Stop(stopTimeout) })
		}
	}
	all.Wait()
}
