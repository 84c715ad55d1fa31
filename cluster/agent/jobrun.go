package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"carillon/cluster/node"
	"carillon/cluster/wire"
)

// jobRun is this machine's work on one job: a node for each device.
type jobRun struct {
	job      wire.JobInfo
	leave    func()        // stops restarting nodes, and tells the running ones to leave
	kill     func()        // kills all nodes at once
	done     chan struct{} // closed when all nodes have ended
	failures failures
	liveness liveness

	// hadError is set once a node has exited with an error, so that the devices are tested after the job. Unlike
	// failures, it includes nodes that have only asked to be restarted, for example after a hang.
	hadError atomic.Bool

	// Only Supervisor.Run uses the fields below.
	killTimer           *time.Timer // kills the nodes when it fires; nil while they have no time limit
	failuresBeforeBlame int         // how often nodes had failed before the leader first said that this machine is at fault
}

// finishTimeout is how long nodes with nothing to save may take to exit, once told to leave. Then they are killed.
const finishTimeout = 10 * time.Second

// startJob starts a node for each device.
func (s *Supervisor) startJob(ctx context.Context, info wire.JobInfo) *jobRun {
	ctx, kill := context.WithCancel(ctx)
	leave, tellToLeave := context.WithCancel(s.leaving)
	context.AfterFunc(ctx, tellToLeave)

	run := &jobRun{
		job:      info,
		leave:    tellToLeave,
		kill:     kill,
		done:     make(chan struct{}),
		failures: failures{counts: make([]int, len(s.cfg.Devices)), totals: make([]int, len(s.cfg.Devices))},
	}

	// Supervisor.Run waits for this goroutine through run.done.
	go func() {
		defer close(run.done)
		defer kill()
		s.cfg.TrimCache(info)

		var nodes sync.WaitGroup
		for i := range s.cfg.Devices {
			nodes.Go(func() {
				s.superviseNode(ctx, run, NodeStart{Job: info, Name: s.nodeName(i), Device: i, Leave: leave})
			})
		}
		nodes.Wait()
		s.cfg.TrimCache(wire.JobInfo{})
	}()
	return run
}

// startKillTimer kills the nodes after finishTimeout. It does not restart a timer that is already running.
func (run *jobRun) startKillTimer() {
	if run.killTimer == nil {
		run.killTimer = time.AfterFunc(finishTimeout, run.kill)
	}
}

// stopKillTimer cancels the timer of startKillTimer, if there is one.
func (run *jobRun) stopKillTimer() {
	if run.killTimer != nil {
		run.killTimer.Stop()
		run.killTimer = nil
	}
}

func (run *jobRun) hasEnded() bool {
	select {
	case <-run.done:
		return true
	default:
		return false
	}
}

// The delay before a dead node is restarted doubles from the minimum to the
// maximum. After a node that exited cleanly or lived for stableUptime, it is the minimum again.
const (
	minRestartDelay = time.Second
	maxRestartDelay = 30 * time.Second
	stableUptime    = time.Minute
)

// superviseNode runs and restarts a device's node until it is told to leave.
func (s *Supervisor) superviseNode(ctx context.Context, run *jobRun, start NodeStart) {
	delay := minRestartDelay
	for start.Leave.Err() == nil {
		began := time.Now()
		err := s.runNode(ctx, run, start)
		start.Attempt++
		if err != nil && !errors.Is(err, context.Canceled) {
			run.hadError.Store(true)
		}

		if start.Leave.Err() != nil {
			return
		}
		if err != nil && !errors.Is(err, node.ErrRestart) {
			run.failures.add(start.Device, err)
		}
		if err == nil || time.Since(began) > stableUptime {
			delay = minRestartDelay
		}

		s.cfg.Log.Warn("a node has exited; restarting it", "node", start.Name, "error", err, "in", delay)
		select {
		case <-time.After(delay):
		case <-start.Leave.Done():
		}
		delay = min(2*delay, maxRestartDelay)
	}
}

// runNode runs a node once, and kills it if it freezes.
func (s *Supervisor) runNode(ctx context.Context, run *jobRun, start NodeStart) error {
	ctx, kill := context.WithCancelCause(ctx)
	defer kill(nil)

	start.Started = func() { run.liveness.add(start.Name, kill) }
	err := s.cfg.RunNode(ctx, start)
	if errors.Is(context.Cause(ctx), errFrozen) {
		return errFrozen
	}
	return err
}

// nodeName returns the machine's name, with the device's number if there are several.
func (s *Supervisor) nodeName(i int) string {
	if len(s.cfg.Devices) == 1 {
		return s.cfg.ID.Name()
	}
	return fmt.Sprintf("%s%s%d", s.cfg.ID.Name(), wire.DeviceSeparator, i)
}

// failures counts how often the nodes of a job have failed on this machine. The agent reports these counts to the
// leader, because a node that cannot start, or is killed for lack of memory, cannot report that itself.
type failures struct {
	mu     sync.Mutex // guards the fields below
	counts []int      // failures by device, since the job last made progress
	totals []int      // failures by device, since the job began
	last   error
	step   uint64 // the job's highest step so far
}

func (f *failures) add(device int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts[device]++
	f.totals[device]++
	f.last = err
}

// noteStep resets the counts when the job reaches a new highest step.
func (f *failures) noteStep(step uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if step > f.step {
		f.step = step
		clear(f.counts)
	}
}

// count returns the most failures of one device, so that one event that ends all nodes counts once.
func (f *failures) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Max(f.totals)
}

// report returns how often every device's node has failed since the job last made progress, and the last error. The
// count is the minimum over the devices, so it is 0 as long as one of them has not failed.
func (f *failures) report() (count int, last error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Min(f.counts), f.last
}
