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

	"carillon/internal/cluster/schedule"
	"carillon/internal/cluster/wire"
	"carillon/internal/errcode"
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

	// MaxFailing is how long the machine stays while its devices do not open, or the leader finds it at fault.
	// Zero means no limit.
	MaxFailing time.Duration

	// RunNode runs a node until it has ended, and kills it when ctx ends. The error is
	// node.ErrRestart if the node only needs a restart.
	RunNode func(context.Context, NodeStart) error

	// TrimCache makes room on the disk between two jobs, while no node runs. next may be zero.
	TrimCache func(next wire.JobInfo)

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

// Supervisor runs a machine's nodes for one job after another. It knows neither processes nor
// certificates, so that the simulation can run it in memory. Call Run once. The other methods are
// safe for concurrent use.
type Supervisor struct {
	cfg     SupervisorConfig
	leaving context.Context // ends when the machine must leave
	leave   context.CancelCauseFunc
	atRisk  atomic.Bool
	opening opening

	// Only Run uses the fields below.
	run           *jobRun   // nil between jobs
	refusal       string    // the refusal in the leader's last reply, or ""
	failingSince  time.Time // zero unless the machine is failing
	failure       error     // the error that Run returns once the machine has left
	nameConflicts int       // number of consecutive replies that say that another machine has this name
	health        healthCheck
	openers       sync.WaitGroup // the goroutines that call OpenDevices
}

// NewSupervisor returns a Supervisor without a job.
func NewSupervisor(cfg SupervisorConfig) *Supervisor {
	s := &Supervisor{cfg: cfg}
	s.leaving, s.leave = context.WithCancelCause(context.Background())
	return s
}

// Leave tells all nodes to leave. Run returns when they have, however long they need to save
// (cluster/PROTOCOL.md#saving-comes-first).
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
)

// Run sends heartbeats and works on the job that the replies name, until the machine has left. When
// ctx ends, it kills the nodes. It returns an error if the machine has left after MaxFailing.
func (s *Supervisor) Run(ctx context.Context) error {
	defer s.openers.Wait()
	opening, stopOpening := context.WithCancel(ctx)
	defer stopOpening()
	s.openers.Go(func() { s.open(opening) })

	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	for {
		if s.run != nil && s.run.hasEnded() {
			if s.run.hadError.Load() {
				s.health.due = time.Now()
			}
			s.run = nil
		}
		if s.run == nil {
			s.checkHealth(opening)
		}

		left := s.run == nil && s.leaving.Err() != nil
		hb := s.newHeartbeat()
		reply, ok := s.sendHeartbeat(ctx, hb)
		devicesReady := hb.Offer.Kind != "" && !s.health.isRunning()
		if ok && devicesReady {
			s.follow(ctx, reply)
		}
		if left {
			return s.failure
		}

		cannotOpen := hb.Offer.Kind == "" && hb.Error != ""
		s.noteFailing(hb, s.failsAgain(reply) || reply.Refused != "" || cannotOpen)

		select {
		case <-tick.C:
		case <-ctx.Done():
			if s.run != nil {
				<-s.run.done
			}
			return nil
		}
	}
}

// failsAgain reports whether the leader finds the machine at fault, and its nodes have failed at least twice
// since. One crash is not enough, because the next node may merely be slow to start.
func (s *Supervisor) failsAgain(reply wire.MachineReply) bool {
	if s.run == nil {
		return false
	}

	count := s.run.failures.count()
	if !reply.Failing {
		s.run.forgiven = count
	}
	return count-s.run.forgiven >= 2
}

// noteFailing makes the machine leave once it has been failing for MaxFailing. Such a machine costs money, and
// only a replacement can help.
func (s *Supervisor) noteFailing(hb wire.MachineHeartbeat, isFailing bool) {
	switch {
	case !isFailing || s.cfg.MaxFailing == 0:
		s.failingSince = time.Time{}
	case s.failingSince.IsZero():
		s.failingSince = time.Now()
	case time.Since(s.failingSince) >= s.cfg.MaxFailing && s.leaving.Err() == nil:
		s.giveUp(errcode.New(hb.ErrorCode, cmp.Or(s.refusal, hb.Error)))
	}
}

// giveUp makes the machine leave, and Run return an error.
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
		hb.Failures = uint(s.run.failures.count())
		hb.ErrorCode, hb.Error = errcode.Split(last)
	}
	if hb.Leaving {
		hb.State = "leaving"
	}
	return hb
}

// sendHeartbeat returns the leader's reply, if there is one.
func (s *Supervisor) sendHeartbeat(ctx context.Context, hb wire.MachineHeartbeat) (wire.MachineReply, bool) {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()

	reply, err := s.cfg.SendHeartbeat(ctx, hb)
	if reply.Drain {
		s.Leave("drained by a user")
	}
	if err == nil {
		s.noteRefusal(reply.Refused)
		s.noteNameConflict(reply)
	}
	return reply, err == nil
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

// nameTimeout is how long a machine waits for its name to become free. After a restart, the leader must first
// notice that the old process is gone.
const nameTimeout = 5 * time.Second

func (s *Supervisor) noteNameConflict(reply wire.MachineReply) {
	if !reply.NameTaken {
		s.nameConflicts = 0
		return
	}

	s.nameConflicts++
	if s.nameConflicts > int(nameTimeout/heartbeatInterval) {
		s.failure = fmt.Errorf("%w: %s", ErrNameTaken, reply.Refused)
		s.Leave(reply.Refused)
	}
}

// follow starts the assigned job, after the nodes of the previous one have left.
func (s *Supervisor) follow(ctx context.Context, reply wire.MachineReply) {
	switch current := reply.Job; {
	case s.run == nil:
		if current != nil && s.leaving.Err() == nil {
			s.run = s.startJob(ctx, *current)
		}
	case current == nil || current.ID != s.run.job.ID || current.Submission != s.run.job.Submission:
		s.run.leave()
		s.run.limit(!reply.HandOver)
	default:
		// This call can cancel a running time limit, but never starts one.
		s.run.limit(!reply.HandOver && s.run.deadline != nil)
		s.run.failures.noteStep(reply.Step)
		s.run.liveness.observe(reply.Alive)
	}
}
