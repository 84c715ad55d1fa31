package agent

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"carillon/cluster/wire"
	"carillon/job"
)

// SupervisorConfig is what a Supervisor needs. All fields are required.
type SupervisorConfig struct {
	ID      job.NodeID // the machine's
	Devices []string   // their names
	// SendHeartbeat is (*wire.Control).SendHeartbeat.
	SendHeartbeat func(context.Context, wire.Heartbeat) (wire.HeartbeatReply, error)
	// RunNode runs a node until it has ended, and kills it when ctx ends.
	RunNode func(context.Context, NodeStart) error
	// TrimCache makes room on the disk between two jobs, while no node runs. next may be zero.
	TrimCache func(next wire.JobInfo)
	Log       *slog.Logger
}

// NodeStart describes one start of a node.
type NodeStart struct {
	Job     wire.JobInfo
	Name    string
	Device  int             // index in SupervisorConfig.Devices
	Attempt int             // number of earlier starts for this job and device
	Leave   context.Context // ends when the node must be told to leave
}

// Supervisor runs a machine's nodes for one job after another. It knows neither processes nor
// certificates, so that the simulation can run it in memory. Call Run once. The other methods are
// safe for concurrent use.
type Supervisor struct {
	cfg     SupervisorConfig
	leaving context.Context // ends when the machine must leave
	leave   context.CancelCauseFunc
	atRisk  atomic.Bool
	run     *jobRun // used only by Run; nil between jobs
}

// NewSupervisor returns a Supervisor without a job.
func NewSupervisor(cfg SupervisorConfig) *Supervisor {
	s := &Supervisor{cfg: cfg}
	s.leaving, s.leave = context.WithCancelCause(context.Background())
	return s
}

// Leave tells all nodes to leave. Run returns when they have.
func (s *Supervisor) Leave(reason string) {
	if s.leaving.Err() == nil {
		s.cfg.Log.Info("leaving", "why", reason)
		s.leave(nil)
	}
}

// AtRisk says that the machine may soon be taken away. The next heartbeat reports it, and the job
// is saved.
func (s *Supervisor) AtRisk() { s.atRisk.Store(true) }

const (
	// heartbeatInterval is how often a machine reports.
	heartbeatInterval = 500 * time.Millisecond
	// heartbeatTimeout limits one heartbeat.
	heartbeatTimeout = time.Second
	// leaveTimeout is how long the nodes may take to leave and end. Clouds give 30 seconds.
	leaveTimeout = 24 * time.Second
)

// Run sends heartbeats and works on the job that the replies name, until the machine has left. When
// ctx ends, it kills the nodes.
func (s *Supervisor) Run(ctx context.Context) {
	ctx, kill := context.WithCancel(ctx)
	defer kill()
	defer context.AfterFunc(s.leaving, func() { time.AfterFunc(leaveTimeout, kill) })()
	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	for {
		if s.run != nil && s.run.hasEnded() {
			s.run = nil
		}
		left := s.run == nil && s.leaving.Err() != nil
		if reply, ok := s.sendHeartbeat(ctx); ok && s.leaving.Err() == nil {
			s.switchJob(ctx, reply.Job)
		}
		if left {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			if s.run != nil {
				<-s.run.done
			}
			return
		}
	}
}

// sendHeartbeat returns the leader's reply, if there is one.
func (s *Supervisor) sendHeartbeat(ctx context.Context) (wire.HeartbeatReply, bool) {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	hb := wire.Heartbeat{ID: s.cfg.ID, Name: s.cfg.ID.Name(), Devices: s.cfg.Devices, State: "idle", AtRisk: s.atRisk.Load(), Leaving: s.leaving.Err() != nil}
	switch {
	case hb.Leaving:
		hb.State = "leaving"
	case s.run != nil:
		hb.State = "working"
	}
	reply, err := s.cfg.SendHeartbeat(ctx, hb)
	if reply.Drain {
		s.Leave("drained by a user")
	}
	if reply.Refused != "" {
		s.cfg.Log.Error("refused", "why", reply.Refused)
	}
	return reply, err == nil
}

// switchJob starts the current job, after the nodes of the previous one have ended. current may be nil.
func (s *Supervisor) switchJob(ctx context.Context, current *wire.JobInfo) {
	switch {
	case s.run == nil && current != nil:
		s.run = s.startJob(ctx, *current)
	case s.run != nil && (current == nil || current.ID != s.run.job.ID):
		s.run.finish()
	}
}

// jobRun is this machine's work on one job: a node for each device.
type jobRun struct {
	job    wire.JobInfo
	finish func()        // starts no more nodes, and lets the others end with their job
	done   chan struct{} // closed when all nodes have ended
}

// finishTimeout is how long nodes may take to end after their job. Then they are killed.
const finishTimeout = 10 * time.Second

// startJob starts a node for each device.
func (s *Supervisor) startJob(ctx context.Context, info wire.JobInfo) *jobRun {
	ctx, kill := context.WithCancel(ctx)
	leave, tellToLeave := context.WithCancel(s.leaving)
	context.AfterFunc(ctx, tellToLeave)
	starting, stopStarting := context.WithCancel(leave)
	run := &jobRun{job: info, done: make(chan struct{})}
	run.finish = sync.OnceFunc(func() {
		stopStarting()
		time.AfterFunc(finishTimeout, kill)
	})
	go func() { // Run waits for done
		defer close(run.done)
		defer kill()
		s.cfg.TrimCache(info)
		var nodes sync.WaitGroup
		for i := range s.cfg.Devices {
			nodes.Go(func() {
				s.superviseNode(ctx, starting, NodeStart{Job: info, Name: s.nodeName(i), Device: i, Leave: leave})
			})
		}
		nodes.Wait()
		s.cfg.TrimCache(wire.JobInfo{})
	}()
	return run
}

func (run *jobRun) hasEnded() bool {
	select {
	case <-run.done:
		return true
	default:
		return false
	}
}

// The delay before a dead node is started again doubles from the minimum to the
// maximum. After a node that lived for stableUptime, it is the minimum again.
const (
	minRestartDelay = time.Second
	maxRestartDelay = 30 * time.Second
	stableUptime    = time.Minute
)

// superviseNode runs a device's node, again and again, until starting ends.
func (s *Supervisor) superviseNode(ctx, starting context.Context, start NodeStart) {
	for delay := minRestartDelay; starting.Err() == nil; start.Attempt, delay = start.Attempt+1, min(2*delay, maxRestartDelay) {
		began := time.Now()
		err := s.cfg.RunNode(ctx, start)
		if starting.Err() != nil {
			return
		}
		if time.Since(began) > stableUptime {
			delay = minRestartDelay
		}
		s.cfg.Log.Warn("a node has ended; starting it again", "node", start.Name, "error", err, "in", delay)
		select {
		case <-time.After(delay):
		case <-starting.Done():
		}
	}
}

// nodeName returns the machine's name, with the device's number if there are several.
func (s *Supervisor) nodeName(i int) string {
	if len(s.cfg.Devices) == 1 {
		return s.cfg.ID.Name()
	}
	return fmt.Sprintf("%s%s%d", s.cfg.ID.Name(), wire.DeviceSeparator, i)
}
