package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"carillon/backend"
	"carillon/cluster/api"
	"carillon/cluster/node"
	"carillon/cluster/pki"
	"carillon/internal/hub"
	"carillon/internal/subprocess"
	"carillon/run"
)

// nodeCacheDir is the cache of a local run's nodes, in the run's directory.
const nodeCacheDir = "cache"

// fleet holds the local processes of a run.
type fleet struct {
	t            *training
	local        Local
	program      string
	setup        nodeSetup
	ports        *subprocess.Ports
	peers        []string // "NAME=RAFT_ADDRESS=NATS_ADDRESS" of each coordinator
	natsURLs     []string // the URL of each coordinator's NATS server
	coordinators []*process
	nodes        []*process
	lastRunning  time.Time // when supervise last saw a running node
}

func newFleet(t *training, l Local, setup nodeSetup) (*fleet, error) {
	program, err := subprocess.Self()
	if err != nil {
		return nil, err
	}
	ports, err := subprocess.ReservePorts(2 * l.coordinators())
	if err != nil {
		return nil, err
	}

	f := &fleet{t: t, local: l, program: program, setup: setup, ports: ports}
	for i := range len(ports.Addrs) / 2 {
		raftAddr := ports.Addrs[2*i]
		natsAddr := ports.Addrs[2*i+1]
		f.natsURLs = append(f.natsURLs, "nats://"+natsAddr)
		f.peers = append(f.peers, fmt.Sprintf("c%d=%s=%s", i+1, raftAddr, natsAddr))
	}
	return f, nil
}

// start starts the coordinators and all nodes, including nodes that a drill lets join only later.
func (f *fleet) start() error {
	// The ledger of an earlier run is not needed: the new coordinators continue from the store.
	if err := os.RemoveAll(f.t.run.Path(run.LedgerDir)); err != nil {
		return err
	}

	for i := range f.peers {
		p, err := f.startCoordinator(i)
		if err != nil {
			return err
		}
		f.coordinators = append(f.coordinators, p)
	}

	for _, name := range nodeNames(f.t.spec.Nodes, f.local.Drills) {
		p, err := f.startNode(name)
		if err != nil {
			return err
		}
		f.nodes = append(f.nodes, p)
	}
	return nil
}

func (f *fleet) startCoordinator(i int) (*process, error) {
	name := fmt.Sprintf("c%d", i+1)
	return f.startChild(name, nil, "voter", "--id", name, "--peers", strings.Join(f.peers, ","),
		"--dir", filepath.Join(f.t.run.Dir, run.LedgerDir, name), "--store", f.t.storeAddr, "--out", f.t.run.Dir)
}

func (f *fleet) startNode(name string) (*process, error) {
	if err := hub.Restore(context.Background(), f.t.spec.BaseModel); err != nil {
		return nil, err
	}

	cfg := node.Config{
		Job:           f.t.run.Job,
		Name:          name,
		Coordinators:  f.natsURLs,
		Cache:         f.t.run.Path(nodeCacheDir),
		LocalNodes:    len(nodeNames(f.t.spec.Nodes, f.local.Drills)),
		AllowPrograms: f.t.spec.RunsPrograms(), // The job's grader scripts run on the user's own machine.
		Drills:        f.local.Drills,
	}
	return f.startChild(name, backend.MallocEnv(), cfg.Args(f.setup.backend, pki.Files{})...)
}

func (f *fleet) startChild(name string, env []string, args ...string) (*process, error) {
	return startProcess(name, append([]string{f.program}, args...), env, f.t.run.Path(run.LogDir))
}

// A process is killed if it has not stopped within its timeout.
const (
	nodeStopTimeout        = 10 * time.Second
	coordinatorStopTimeout = 5 * time.Second
)

// stop ends all processes: nodes first, so that the coordinators get their last heartbeats.
func (f *fleet) stop() {
	for _, p := range f.nodes {
		p.CloseStdin()
	}
	for _, p := range f.nodes {
		p.Stop(nodeStopTimeout)
	}

	for _, p := range f.coordinators {
		p.CloseStdin()
	}
	for _, p := range f.coordinators {
		p.Stop(coordinatorStopTimeout)
	}
}

// peakMemory returns the highest peak memory of any node in bytes, or 0 if it is unknown.
func (f *fleet) peakMemory() (peak int64) {
	for _, p := range f.nodes {
		peak = max(peak, p.peakBytes)
	}
	return peak
}

const (
	// endTimeout is how long a job may go on after its last node has exited, before it counts as failed. The time
	// does not run while the leader reports that it is finishing the job.
	endTimeout = 3 * time.Second
	// minUptime is how long a restarted coordinator must run to be restarted again. If it
	// ends sooner, another restart would not help: its port may be taken, for instance.
	minUptime = 2 * time.Second
)

// supervise restarts coordinators that have exited, and nodes whose exit status asks for a restart. It tells the
// user about other node failures. It returns an error if the job cannot continue.
func (f *fleet) supervise(s api.Status) error {
	if err := f.superviseNodes(s); err != nil {
		return err
	}

	for i, p := range f.coordinators {
		switch {
		case p.Running():
			continue
		case p.restarted && time.Since(p.Started) < minUptime:
			return fmt.Errorf("coordinator %s keeps exiting after a restart: %w", p.Name, p.exitError())
		}

		f.t.env.Note(fmt.Sprintf("coordinator %s has ended (%v); restarting it", p.Name, p.Err()))
		next, err := f.startCoordinator(i)
		if err != nil {
			return err
		}
		next.restarted = true
		f.coordinators[i] = next
	}
	return nil
}

func (f *fleet) superviseNodes(s api.Status) error {
	running := 0
	for i, p := range f.nodes {
		if p.Running() {
			p.sampleMemory()
			running++
			continue
		}

		if p.ExitStatus() == node.RestartStatus && !s.Ending {
			f.t.env.Note(fmt.Sprintf("%s: %v", p.Name, p.exitError()))
			next, err := f.startNode(p.Name)
			if err != nil {
				return err
			}
			next.peakBytes = p.peakBytes
			f.nodes[i] = next
			running++
			continue
		}

		// The node has exited for good. Tell the user if it failed, unless the leader's status already carries its error.
		// Wait for the second poll after the exit, because the first poll's status may have been fetched before the exit.
		p.pollsSinceExit++
		reported := slices.ContainsFunc(s.Nodes, func(n api.NodeStatus) bool { return n.Name == p.Name && n.Error != "" })
		if p.pollsSinceExit == 2 && p.Err() != nil && !reported {
			f.t.env.Note(fmt.Sprintf("%s has ended: %v (log: %s)", p.Name, p.Err(), p.log))
		}
	}

	savedAndWaiting := s.Roster.Waits && s.SavedStep >= s.Step && s.End == nil
	tooFewLeft := running > 0 && running < f.t.spec.MinNodes
	if savedAndWaiting && tooFewLeft {
		return f.withExitErrors(fmt.Errorf("fewer nodes than min_nodes (%d) are left; step %d is saved", f.t.spec.MinNodes, s.SavedStep))
	}

	if running > 0 || s.Ending || f.lastRunning.IsZero() {
		f.lastRunning = time.Now()
	}
	if time.Since(f.lastRunning) > endTimeout {
		return f.withExitErrors(errors.New("all nodes have ended"))
	}
	return nil
}

// withQuorum returns a context that is cancelled when no majority of the coordinators is
// left. Its cause says why one of them ended.
func (f *fleet) withQuorum(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	for _, p := range f.coordinators {
		wg.Go(func() {
			select {
			case <-p.Done():
				if f.hasQuorum() {
					return
				}
				cancel(fmt.Errorf("coordinator %s has ended: %w", p.Name, p.exitError()))
			case <-ctx.Done():
			}
		})
	}

	return ctx, func() {
		cancel(nil)
		wg.Wait()
	}
}

// hasQuorum reports whether a majority of the coordinators is running.
func (f *fleet) hasQuorum() bool {
	running := 0
	for _, p := range f.coordinators {
		if p.Running() {
			running++
		}
	}
	return 2*running > len(f.coordinators)
}

// killedBySignal reports whether a signal ended a node.
func (f *fleet) killedBySignal(name string) bool {
	for _, p := range f.nodes {
		if p.Name == name && !p.Running() {
			return p.Killed()
		}
	}
	return false
}

// withExitErrors appends the name and the exit error of each failed process to err.
func (f *fleet) withExitErrors(err error) error {
	for _, p := range slices.Concat(f.coordinators, f.nodes) {
		if !p.Running() && p.Err() != nil {
			err = fmt.Errorf("%w; %s: %w", err, p.Name, p.exitError())
		}
	}
	return err
}
