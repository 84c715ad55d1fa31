// Package agent offers a machine to a cluster, and runs its node processes for one job after another. A machine
// with GPUs or TPU chips runs one node that uses all of them. A CPU machine can run several nodes.
//
// The agent opens and tests its devices, and sends heartbeats to the coordinators. The leader's replies assign a job.
// The agent starts a child process for each Device, and tells the children to leave when the assignment changes. The
// children use the machine's certificate.
//
// # Failure
//
// A child that dies or freezes is restarted as a new node, after a growing delay. The heartbeats
// say how often that has happened, and why. The children end with the agent, even if that is
// killed. Without coordinators the agent waits.
//
// # Leaving
//
// SIGTERM, a cloud's preemption notice and `carillon cluster nodes drain` all have the same effect: every child is
// told to leave, the other nodes take over its lanes after a step, and the agent ends when all children have ended.
// If all machines leave, their nodes save the last finished step instead.
package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/gofrs/flock"

	"carillon/backend"
	"carillon/checkpoint/shards"
	"carillon/cluster/node"
	"carillon/cluster/pki"
	"carillon/cluster/spot"
	"carillon/cluster/wire"
	"carillon/internal/diskcache"
	"carillon/internal/durable"
	"carillon/internal/timeouts"
	"carillon/internal/version"
	"carillon/job"
)

// Config configures an agent.
type Config struct {
	Name         string    // the machine's name
	Coordinators []string  // the coordinators' URLs; empty: the addresses in Token
	Token        string    // join token, if there is no certificate yet
	TLS          pki.Files // a certificate that the user renews; if empty, the agent manages one in Dir
	Dir          string    // directory for the certificate, shards and base models
	CacheSize    int64     // bytes of shards and base models that Dir keeps between jobs
	Listen       string    // host:port of the first node; further nodes use the next ports; "": a default
	Advertise    string    // HOST or HOST:PORT at which other nodes reach this machine; "": detected
	ViaHub       bool      // do not listen: other nodes reach this machine through a coordinator
	Devices      []Device
	MaxFailing   time.Duration   // how long the machine may be unable to train before it leaves; 0: no limit
	Backend      backend.Options // options of the compute backend; each Device overrides the backend's Name
	Command      []string        // this program: executable and arguments before the subcommand
	Cloud        spot.Cloud
	Output       io.Writer // receives the children's output, line by line
	Log          *slog.Logger

	AllowPrograms bool // whether the nodes may run a job's grader programs

	// OnHeartbeat, unless it is nil, is called after each heartbeat. The reply is zero if no leader has answered.
	OnHeartbeat func(wire.MachineHeartbeat, wire.MachineReply)
}

// DefaultCacheSize is the usual Config.CacheSize, as diskcache.ParseSize takes it.
const DefaultCacheSize = "20%"

// agent holds the state of Run.
type agent struct {
	cfg        Config
	id         job.NodeID
	log        *slog.Logger
	identity   *pki.Identity // nil in a cluster without TLS, which runs only on loopback
	control    *wire.Control
	out        *lineWriter
	supervisor *Supervisor

	// Only sendHeartbeat uses these two times.
	lastAnswered, lastWarned time.Time

	unanswered chan struct{} // tells renewLoop that no coordinator answers
}

// Errors in the chain of Run's error.
var (
	ErrDirInUse       = errors.New("another carillon node is using this directory")
	ErrNoCoordinators = errors.New("no coordinators are known")
)

// These files are in the agent's directory.
const (
	pidFile  = "node.pid" // the agent's process id
	lockFile = "lock"     // locked while the agent runs
)

// Run offers the machine to the cluster until the machine has left. It leaves when the caller sends a reason on the
// leave channel, when the cloud announces a preemption, or when a user drains it.
//
// If Listen is empty, a machine with a certificate listens on all addresses, at wire.NodePort and the ports
// after it. A machine without one listens on any free port of loopback.
func Run(ctx context.Context, cfg Config, leave <-chan string) error {
	a := &agent{
		cfg:        cfg,
		id:         job.NewNodeID(cfg.Name),
		log:        cfg.Log,
		out:        &lineWriter{w: cfg.Output},
		unanswered: make(chan struct{}, 1),
	}
	a.supervisor = NewSupervisor(SupervisorConfig{
		ID:            a.id,
		Devices:       a.deviceNames(),
		SendHeartbeat: a.sendHeartbeat,
		OpenDevices:   a.openDevices,
		MaxFailing:    cfg.MaxFailing,
		RunNode:       a.runNode,
		TrimCache:     a.trimCache,
		Log:           a.log,
	})

	unlock, err := a.lock()
	if err != nil {
		return err
	}
	defer unlock()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go a.forwardNotices(ctx, leave)

	if err := a.connect(ctx); err != nil {
		if a.supervisor.leaving.Err() != nil {
			return nil // The machine was told to leave before it had joined.
		}
		return err
	}
	defer a.control.Close()
	go a.renewLoop(ctx)

	a.lastAnswered = time.Now()
	a.log.Info("waiting for a job", "machine", cfg.Name, "devices", a.deviceNames(), "coordinators", strings.Join(a.coordinators(), ","))
	return a.supervisor.Run(ctx)
}

// lock makes sure that no other agent uses the directory, and writes the PID file.
func (a *agent) lock() (unlock func(), err error) {
	if err := os.MkdirAll(a.cfg.Dir, 0o700); err != nil {
		return nil, err
	}

	l := flock.New(filepath.Join(a.cfg.Dir, lockFile))
	locked, err := l.TryLock()
	if err != nil {
		return nil, err
	}
	if !locked {
		return nil, fmt.Errorf("%s: %w", a.cfg.Dir, ErrDirInUse)
	}

	pid := filepath.Join(a.cfg.Dir, pidFile)
	unlock = func() {
		os.Remove(pid)
		l.Unlock()
	}

	if err := durable.WriteFile(pid, []byte(strconv.Itoa(os.Getpid())), 0o600); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// forwardNotices passes the cloud's preemption notices, and the caller's request to leave, to the supervisor.
func (a *agent) forwardNotices(ctx context.Context, leave <-chan string) {
	go spot.Monitor(ctx, a.cfg.Cloud, func(n spot.Notice) {
		a.log.Warn("notice", "notice", n.String())
		if n.Leave {
			a.supervisor.Leave(n.String())
		} else {
			a.supervisor.AtRisk()
		}
	})

	select {
	case reason := <-leave:
		a.supervisor.Leave(reason)
	case <-ctx.Done():
	}
}

// connect loads or requests the certificate, and starts to connect to the coordinators.
// It ends when the agent must leave.
func (a *agent) connect(ctx context.Context) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(a.supervisor.leaving, func() { cancel(errLeft) })
	defer stop()

	if len(a.coordinators()) == 0 {
		return ErrNoCoordinators
	}
	if a.identity, err = a.loadIdentity(ctx); err != nil {
		return err
	}
	a.loadRevoked()

	controlConfig := wire.ControlConfig{Coordinators: a.coordinators(), Self: a.id, Log: a.log}
	if a.identity != nil {
		controlConfig.TLS = a.identity.ClientTLS(pki.Coordinator)
	}
	if err := a.setListenAddress(); err != nil {
		return err
	}
	a.control, err = wire.Dial(controlConfig)
	return err
}

var errLeft = errors.New("told to leave before joining")

// coordinators returns the coordinators' URLs.
func (a *agent) coordinators() []string {
	if len(a.cfg.Coordinators) > 0 || a.cfg.Token == "" {
		return a.cfg.Coordinators
	}

	t, err := pki.ParseToken(a.cfg.Token)
	if err != nil {
		return nil
	}
	urls, _ := wire.HubURLs(strings.Join(t.Coordinators, ",")) // The addresses were checked when the token was made.
	return urls
}

// setListenAddress sets where the nodes listen. Each node finds out for itself how others reach it.
func (a *agent) setListenAddress() error {
	defaultAddress := ":" + strconv.Itoa(wire.NodePort)
	if a.identity == nil {
		defaultAddress = "127.0.0.1:0"
	}
	a.cfg.Listen = cmp.Or(a.cfg.Listen, defaultAddress)

	if _, _, err := net.SplitHostPort(a.cfg.Listen); err != nil && !a.cfg.ViaHub {
		return fmt.Errorf("listen address %q: %w; expected host:port", a.cfg.Listen, err)
	}
	return nil
}

func (a *agent) deviceNames() (names []string) {
	for _, d := range a.cfg.Devices {
		names = append(names, d.Name)
	}
	return names
}

// sendHeartbeat adds the host name, the program's version and the nodes' recent output to a heartbeat, and sends it
// to the leader. It records the revoked certificates that the reply lists.
func (a *agent) sendHeartbeat(ctx context.Context, hb wire.MachineHeartbeat) (wire.MachineReply, error) {
	hb.Host, _ = os.Hostname()
	if hb.Submission == "" {
		// The machine is idle. Drop the previous job's output, so that it is not reported for the next job.
		a.out.clearTail()
	} else {
		hb.Log = a.out.lastLines()
	}
	hb.Program = version.Program()
	if a.hasExternalCert() {
		hb.Expires = a.identity.Expires()
	}

	reply, err := a.control.SendMachineHeartbeat(ctx, hb)
	if a.cfg.OnHeartbeat != nil {
		a.cfg.OnHeartbeat(hb, reply)
	}
	if err != nil {
		a.warnNoAnswer(err)
		return reply, err
	}

	a.lastAnswered = time.Now()
	a.lastWarned = time.Time{}
	a.addRevoked(reply.Revoked)
	return reply, nil
}

// warnNoAnswer logs why no coordinator answers, at most once a minute. It also triggers a renewal of the machine's
// certificate, in case the coordinators no longer accept the current one.
func (a *agent) warnNoAnswer(err error) {
	now := time.Now()
	due := now.Sub(a.lastAnswered) > timeouts.Network && now.Sub(a.lastWarned) > time.Minute
	if !due {
		return
	}
	a.lastWarned = now

	// The likely cause is an expired certificate, if it is one that the agent cannot renew.
	cause := err
	_, expiryErr := a.identity.CheckExpiry(now)
	if expiryErr != nil && a.hasExternalCert() {
		cause = expiryErr
	}
	a.log.Warn("no coordinator answers; trying again", "error", cause)

	select {
	case a.unanswered <- struct{}{}:
	default: // renewLoop has already been notified.
	}
}

// trimCache shrinks the disk cache to Config.CacheSize, removing the least recently used files first. The cache holds
// shards, base models, and the weight files that several CPU nodes share.
// The shard and the base model of the job that is about to start stay.
func (a *agent) trimCache(next wire.JobInfo) {
	dir := filepath.Join(a.cfg.Dir, "cache")
	models := filepath.Join(dir, "models")
	cache := diskcache.Cache{Dir: dir, More: []string{models, filepath.Join(a.cfg.Dir, "weights")}}

	nextShard := node.ShardPath(dir, next.DataHash)
	nextModel := filepath.Join(models, next.Model)
	if err := cache.Trim(diskcache.Limit{Size: a.cfg.CacheSize}, nextShard, nextShard+shards.PartialSuffix, nextModel); err != nil {
		a.log.Warn("cannot remove old files from the cache", "error", err)
	}
}
