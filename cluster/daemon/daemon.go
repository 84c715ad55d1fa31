package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"carillon/backend"
	"carillon/checkpoint"
	"carillon/cluster/agent"
	"carillon/cluster/coordinator"
	"carillon/cluster/pki"
	"carillon/cluster/spot"
	"carillon/cluster/wire"
	"carillon/internal/diskcache"
	"carillon/internal/wait"
)

// daemon holds the state of run.
type daemon struct {
	settings
	dir          dir
	coordinators []string // NATS URLs
	output       io.Writer
	log          *slog.Logger

	mu          sync.Mutex // guards the fields below
	seen        observations
	isLeaving   bool
	failure     string                   // why the agent has failed
	coordinator *coordinator.Coordinator // nil until it is open
}

// run is the daemon's process. The end of shutdown means that the host is about to shut down.
func run(shutdown context.Context, path dir, output io.Writer) error {
	// A process that a grader script leaves behind must not keep the directory locked.
	syscall.CloseOnExec(lockDescriptor)

	d := &daemon{
		dir:    path,
		output: output,
		log:    slog.New(slog.NewTextHandler(output, nil)),
		seen:   observations{started: time.Now()},
	}

	var last Status
	err := d.run(shutdown)
	if errors.Is(err, syscall.EADDRINUSE) {
		err = fmt.Errorf("%w; if another job runs on this host, give this one another port", err)
	}
	if err != nil {
		last.Failure = strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	return errors.Join(err, path.writeJSON(statusFile, last))
}

func (d *daemon) run(shutdown context.Context) error {
	text, err := os.ReadFile(d.dir.path(configFile))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, &d.settings); err != nil {
		return err
	}
	if d.coordinators, err = wire.HubURLs(strings.Join(d.Coordinators, ",")); err != nil {
		return err
	}

	// The handlers are never removed, because a repeated signal would then kill the process.
	stopped, _ := signal.NotifyContext(context.Background(), stopSignal)      //nolint:govet // See above.
	discarded, _ := signal.NotifyContext(context.Background(), discardSignal) //nolint:govet // See above.

	// The end of ctx kills the nodes. The end of serving shuts down only the coordinator.
	ctx, exit := context.WithCancel(discarded)
	defer exit()
	g, ctx := errgroup.WithContext(ctx)
	serving, stopServing := context.WithCancel(ctx)
	defer stopServing()

	g.Go(func() error {
		err := d.runAgent(ctx, stopped, shutdown)
		if err != nil && d.Coordinator == nil {
			return err
		}

		// The daemon stays, because the others may need its coordinator to save, and launch asks why it has left.
		d.locked(func() {
			d.isLeaving = true
			d.seen.left = time.Now()
			if err != nil {
				d.failure = err.Error()
			}
		})
		select {
		case <-stopped.Done():
		case <-ctx.Done():
		}

		stopServing()
		return nil
	})
	g.Go(func() error {
		defer exit()
		return d.runCoordinator(serving, ctx)
	})
	g.Go(func() error {
		defer exit()
		d.reportUntilExpired(ctx)
		return nil
	})

	if err := g.Wait(); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

func (d *daemon) locked(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change()
}

// reportUntilExpired writes the status every second.
func (d *daemon) reportUntilExpired(ctx context.Context) {
	for {
		s, whyExpired := d.status(time.Now())
		if whyExpired != "" {
			d.log.Info("exiting", "why", whyExpired)
			return
		}

		if err := d.dir.writeJSON(statusFile, s); err != nil {
			d.log.Warn("cannot write the status", "error", err)
		}
		if !wait.Sleep(ctx, time.Second, nil) {
			return
		}
	}
}

func (d *daemon) status(now time.Time) (s Status, whyExpired string) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.coordinator != nil {
		if state, hasLeader := d.coordinator.JobState(); hasLeader {
			d.seen.hear(now, state)
		}
		if d.isLeaving {
			d.coordinator.SetLeaving()
		}
	}

	s = Status{
		Running:  true,
		Instance: d.Instance,
		PID:      os.Getpid(),
		Time:     now,
		Leaving:  d.isLeaving,
		Failure:  d.failure,
		Silence:  d.seen.silence(now),
		HasHeard: !d.seen.heard.IsZero(),

		HasJobEnded: !d.seen.ended.IsZero(),
	}
	return s, d.seen.whyExpired(now, d.MaxWait)
}

// runAgent offers the host to the cluster. When stopped or shutdown ends, or the host gets a preemption notice, runAgent returns once
// the nodes have handed over or saved their state. A host that does not train only waits for that moment.
func (d *daemon) runAgent(ctx, stopped, shutdown context.Context) error {
	leave := make(chan string, 2)
	defer context.AfterFunc(stopped, func() { leave <- "launch has stopped this host" })()
	defer context.AfterFunc(shutdown, func() { leave <- "a signal" })()

	cloud, err := spot.ParseCloud(d.Spot)
	if err != nil {
		return err
	}

	if d.Node == nil {
		watching, stopWatching := context.WithCancel(ctx)

		var monitor sync.WaitGroup
		defer monitor.Wait()
		monitor.Go(func() {
			spot.Monitor(watching, cloud, func(n spot.Notice) {
				if n.Leave {
					stopWatching()
				}
			})
		})

		select {
		case <-leave:
		case <-watching.Done():
		}
		stopWatching()
		return nil
	}

	cfg, err := d.agentConfig()
	if err != nil {
		return err
	}
	cfg.Cloud = cloud
	return agent.Run(ctx, cfg, leave)
}

func (d *daemon) agentConfig() (cfg agent.Config, err error) {
	self, err := os.Executable()
	if err != nil {
		return cfg, err
	}

	cfg = agent.Config{
		Name:          d.Machine,
		Coordinators:  d.coordinators,
		Token:         d.Node.Token,
		Dir:           d.dir.path(agentDir),
		Listen:        d.Node.Listen,
		Advertise:     d.Node.Advertise,
		Backend:       backend.Options{Offline: d.Node.Offline, Prober: []string{self, "probe"}, Progress: d.output},
		Command:       []string{self},
		Output:        d.output,
		Log:           d.log,
		AllowPrograms: d.Node.AllowPrograms,
		OnHeartbeat:   d.noteHeartbeat,
	}

	if cfg.Devices, err = agent.ParseDevices(d.Node.Devices); err != nil {
		return cfg, err
	}
	cfg.CacheSize, err = diskcache.ParseSize(agent.DefaultCacheSize, cfg.Dir)
	return cfg, err
}

func (d *daemon) noteHeartbeat(hb wire.MachineHeartbeat, reply wire.MachineReply) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.isLeaving = d.isLeaving || hb.Leaving
	if reply.Leader {
		d.seen.hear(time.Now(), reply.JobState)
	}
}

// runCoordinator runs the host's coordinator, if it has one, until serving ends. Once ctx has ended too, it does not wait for nodes.
func (d *daemon) runCoordinator(serving, ctx context.Context) error {
	if d.Coordinator == nil {
		<-serving.Done()
		return nil
	}

	cfg, err := d.coordinatorConfig(serving)
	if err != nil {
		return err
	}
	c, err := coordinator.Open(serving, cfg)
	if err != nil {
		return err
	}
	d.locked(func() { d.coordinator = c })

	running, stop := context.WithCancel(ctx)

	var stopper sync.WaitGroup
	defer stopper.Wait()
	stopper.Go(func() {
		defer stop()
		select {
		case <-serving.Done():
		case <-running.Done():
		}

		// Daemons in the foreground all stop at the same moment, and the nodes of the other hosts need a leader to save.
		for d.Foreground && c.HasNodes() && wait.Sleep(running, pollInterval, nil) {
		}
	})

	defer stop()
	return c.Run(running)
}

func (d *daemon) coordinatorConfig(ctx context.Context) (cfg coordinator.Config, err error) {
	k := d.Coordinator
	cfg = coordinator.Config{
		Cluster: &coordinator.ClusterConfig{
			Name:          d.Machine,
			Listen:        k.Listen,
			Advertise:     k.Advertise,
			AdvertiseRaft: k.AdvertiseRaft,
			Join:          d.coordinators,
		},
		MaxWait:   d.MaxWait,
		LedgerID:  checkpoint.LedgerID(d.Instance.Series, d.Instance.Number),
		Dir:       d.dir.path(coordinatorDir),
		OutputDir: filepath.Join(d.dir.path(coordinatorDir), "jobs"),
		StoreAddr: k.Store,
		Log:       d.log,
	}

	if cfg.Identity, err = pki.Load(pki.FilesIn(d.dir.path(tlsDir))); err != nil {
		return cfg, err
	}
	if cfg.Issuer, err = pki.OpenIssuer(d.dir.path(tlsDir)); err != nil {
		return cfg, err
	}
	cfg.Store, err = coordinator.OpenStore(ctx, cfg)
	return cfg, err
}
