package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/schedule"
	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/internal/timeouts"
	"carillon/job"
)

// SupervisorConfig configures a Supervisor. All fields but MaxFailing are required.
type SupervisorConfig struct {
	ID      job.NodeID // the machine's id
	Devices []string   // the names of the machine's devices

	// SendHeartbeat sends a heartbeat to the leader, like (*wire.Control).SendMachineHeartbeat.
	SendHeartbeat func(context.Context, wire.MachineHeartbeat) (wire.MachineReply, error)

	// OpenDevices tests the devices, and returns what the machine can offer.
	OpenDevices func(context.Context) (schedule.Offer, error)

	// MaxFailing is how long the machine may be unable to train before it leaves the cluster. Zero means no limit.
	// It is unable to train if its devices do not open, or if the leader refuses it or blames it for failing nodes.
	MaxFailing time.Duration

	// RunNode runs a node until it has ended, and kills it when ctx ends. The error is
	// node.ErrRestart if the node only needs a restart.
	RunNode func(context.Context, NodeStart) error

	// TrimCache evicts old datasets and models from the disk cache, except those of nextJob. It is called before and
	// after each job, while no node runs. After a job, nextJob is the zero value.
	TrimCache func(nextJob wire.JobInfo)

	Log *slog.Logger
}

// NodeStart describes one start of a node.
type NodeStart struct {
	Job     wire.JobInfo
	Name    string
	Device  int             // index in SupervisorConfig.Devices
	Attempt int             // number of earlier starts for this job and device
	Leave   context.Context // ends when the node must be told to leave
	Started func()          // called by RunNode once the process has started; heartbeats are then expected
}

// Supervisor runs a machine's nodes for one job after another. It reaches processes and the network only through the
// functions in its SupervisorConfig, so that test/sim can run it in memory. Call Run once. The other methods are safe
// for concurrent use.
type Supervisor struct {
	cfg     SupervisorConfig
	leaving context.Context // ends when the machine must leave
	leave   context.CancelCauseFunc
	atRisk  atomic.Bool
	opening opening

	// Only Run uses the fields below.
	interval      time.Duration // the time between two heartbeats
	run           *jobRun       // nil between jobs
	assignments   uint          // number of times that a job was started
	refusal       string        // why the leader currently refuses this machine, or ""
	failingSince  time.Time     // zero unless the machine is failing
	failure       error         // the error that Run returns once the machine has left
	nameConflicts int           // number of consecutive replies that say that another machine has this name
	health        healthCheck
	openers       sync.WaitGroup // the goroutines that call OpenDevices
}

// NewSupervisor returns a Supervisor without a job.
func NewSupervisor(cfg SupervisorConfig) *Supervisor {
	s := &Supervisor{cfg: cfg, interval: minHeartbeatInterval}
	s.leaving, s.leave = context.WithCancelCause(context.Background())
	return s
}

// Leave tells all nodes to leave the job. Run returns once they have exited, however long their last checkpoint takes
// (cluster/PROTOCOL.md#saving-comes-first).
func (s *Supervisor) Leave(reason string) {
	if s.leaving.Err() == nil {
		s.cfg.Log.Info("leaving", "why", reason)
		s.leave(nil)
	}
}

// AtRisk records that the cloud may soon preempt this machine. The next heartbeat tells the leader, which then
// requests a checkpoint.
func (s *Supervisor) AtRisk() { s.atRisk.Store(true) }

// minHeartbeatInterval is how often a machine reports in a small cluster.
const minHeartbeatInterval = 5 * timeouts.MinHeartbeatInterval

// Run sends heartbeats and works on the job that the leader assigns, until the machine has left the cluster. When ctx
// ends, it kills the nodes. It returns an error if the machine has left because of MaxFailing or a name conflict.
func (s *Supervisor) Run(ctx context.Context) error {
	defer s.openers.Wait()
	openCtx, stopOpening := context.WithCancel(ctx)
	defer stopOpening()
	s.openers.Go(func() { s.open(openCtx) })

	for {
		if s.run != nil && s.run.hasEnded() {
			if s.run.hadError.Load() {
				s.health.due = time.Now()
			}
			s.run = nil
		}
		if s.run == nil {
			s.checkHealth(openCtx)
		}

		// A machine that has left sends one last heartbeat to tell the leader.
		hasLeft := s.run == nil && s.leaving.Err() != nil
		hb := s.newHeartbeat()
		reply, answered := s.sendHeartbeat(ctx, hb)
		devicesReady := hb.Offer.Kind != "" && !s.health.isRunning()
		if answered && devicesReady {
			s.followAssignment(ctx, reply)
		}
		if hasLeft {
			return s.failure
		}

		s.leaveIfFailing(hb, reply)

		select {
		case <-time.After(s.interval):
		case <-ctx.Done():
			if s.run != nil {
				<-s.run.done
			}
			return nil
		}
	}
}

// minBlamedFailures is the number of node failures after which the machine counts as unable to train. Only failures
// since the leader began to blame this machine (MachineReply.Failing) are counted. The blame alone is not enough:
// after a single crash, the restarted node may be healthy and merely slow to start.
const minBlamedFailures = 2

// leaveIfFailing tracks for how long the machine has been unable to train, and makes it leave after MaxFailing. Such
// a machine costs money, and only a replacement can help.
func (s *Supervisor) leaveIfFailing(hb wire.MachineHeartbeat, reply wire.MachineReply) {
	blamedFailures := 0
	if s.run != nil {
		count := s.run.failures.count()
		if !reply.Failing {
			s.run.failuresBeforeBlame = count
		}
		blamedFailures = count - s.run.failuresBeforeBlame
	}

	cannotOpen := hb.Offer.Kind == "" && hb.Error != ""
	isFailing := blamedFailures >= minBlamedFailures || reply.Refused != "" || cannotOpen

	switch {
	case !isFailing || s.cfg.MaxFailing == 0:
		s.failingSince = time.Time{}
	case s.failingSince.IsZero():
		s.failingSince = time.Now()
	case time.Since(s.failingSince) >= s.cfg.MaxFailing && s.leaving.Err() == nil:
		s.giveUp(errcode.New(hb.ErrorCode, cmp.Or(s.refusal, hb.Error)))
	}
}

// giveUp makes the machine leave the cluster, and sets the error that Run then returns.
func (s *Supervisor) giveUp(why error) {
	s.failure = fmt.Errorf("this machine has been unable to train for %v: %w", s.cfg.MaxFailing, why)
	s.Leave(s.failure.Error())
}

func (s *Supervisor) newHeartbeat() wire.MachineHeartbeat {
	hb := wire.MachineHeartbeat{
		ID:      s.cfg.ID,
		Devices: s.cfg.Devices,
		State:   "idle",
		AtRisk:  s.atRisk.Load(),
		Leaving: s.leaving.Err() != nil,
	}
	s.opening.report(&hb)

	if s.run != nil {
		hb.State = "working"
		hb.Submission = s.run.job.Submission
		count, last := s.run.failures.report()
		hb.FailedStarts = count
		hb.Assignment = s.assignments
		hb.Failures = uint(s.run.failures.count())
		hb.ErrorCode, hb.Error = errcode.Split(last)
	}
	if hb.Leaving {
		hb.State = api.StateLeaving
	}
	return hb
}

// sendHeartbeat sends a heartbeat, and reports whether the leader has replied. It makes the machine leave if the reply
// says that a user has drained it, or if another machine has been using its name for longer than nameTimeout.
func (s *Supervisor) sendHeartbeat(ctx context.Context, hb wire.MachineHeartbeat) (wire.MachineReply, bool) {
	reply, err := s.cfg.SendHeartbeat(ctx, hb)
	if reply.Drain {
		s.Leave("drained by a user")
	}
	if err != nil {
		return reply, false
	}

	s.interval = max(minHeartbeatInterval, reply.Interval)
	s.noteRefusal(reply.Refused)
	s.noteNameConflict(reply)
	return reply, true
}

// noteRefusal logs why the leader refuses this machine, once. The machine stays: the next leader may accept it.
func (s *Supervisor) noteRefusal(why string) {
	if why != "" && why != s.refusal {
		s.cfg.Log.Error("this machine is refused", "why", why)
	}
	s.refusal = why
}

// ErrNameTaken is in the chain of Run's error if another machine of the cluster has this one's name.
var ErrNameTaken = errors.New("this machine cannot join")

// nameTimeout is how long a machine waits if the leader says that its name is taken. After a quick restart, the name
// still belongs to the agent's own previous process, until the leader notices that this process is gone.
const nameTimeout = timeouts.Network + timeouts.Keepalive

func (s *Supervisor) noteNameConflict(reply wire.MachineReply) {
	if !reply.NameTaken {
		s.nameConflicts = 0
		return
	}

	s.nameConflicts++
	if s.nameConflicts > int(nameTimeout/s.interval) {
		s.failure = fmt.Errorf("%w: %s", ErrNameTaken, reply.Refused)
		s.Leave(reply.Refused)
	}
}

// followAssignment starts the job that the leader has assigned. If a different job is still running, it tells that
// job's nodes to leave, and a later call starts the new job.
func (s *Supervisor) followAssignment(ctx context.Context, reply wire.MachineReply) {
	assigned := reply.Job
	if s.run == nil {
		if assigned != nil && s.leaving.Err() == nil {
			s.assignments++
			s.run = s.startJob(ctx, *assigned)
		}
		return
	}

	isReassigned := assigned == nil || assigned.ID != s.run.job.ID || assigned.Submission != s.run.job.Submission
	if isReassigned {
		s.run.leave()

		// Nodes that do not exit in time are killed. If the leader says that they may have unsaved steps (HandOver),
		// they get no time limit, so that they can save a checkpoint.
		if reply.HandOver {
			s.run.stopKillTimer()
		} else {
			s.run.startKillTimer()
		}
		return
	}

	// If the job was taken from this machine and then assigned to it again, the kill timer from that time may still be
	// running. It must not kill nodes that have steps to save.
	if reply.HandOver {
		s.run.stopKillTimer()
	}
	s.run.failures.noteStep(reply.Step)
	s.run.liveness.observe(reply.Alive, s.interval)
}
