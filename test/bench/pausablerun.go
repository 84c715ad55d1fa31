package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/shirou/gopsutil/v4/process"

	runs "carillon/run"
	"carillon/train"
)

// pausableRun is a training command, Carillon's or Trainer's, that is paused between steps. Both are polled in the
// same way, from outside: a step has ended when its line is in metrics.jsonl.
type pausableRun struct {
	dir       string // output directory
	cmd       *exec.Cmd
	output    bytes.Buffer       // The output may be read only after ended is closed.
	ended     chan struct{}      // The channel is nil until the command has started.
	processes []*process.Process // the command and its descendants, each of which has its own process group
}

// pollInterval is how often metrics.jsonl is read. It is much shorter than one measurement, but long enough that
// polling takes almost no processor time.
const pollInterval = 5 * time.Millisecond

func (r *pausableRun) start(cmd *exec.Cmd, env []string) error {
	cmd.Env = append(cmd.Environ(), env...)
	cmd.Stdout = &r.output
	cmd.Stderr = &r.output
	if err := cmd.Start(); err != nil {
		return err
	}

	r.cmd = cmd
	r.ended = make(chan struct{})
	go func() {
		_ = cmd.Wait() // The result is in cmd.ProcessState.
		close(r.ended)
	}()
	return nil
}

// warmUp starts the command, and pauses it after its first steps.
func (r *pausableRun) warmUp(ctx context.Context, cmd *exec.Cmd, env []string) error {
	if err := r.start(cmd, env); err != nil {
		return err
	}
	if err := r.await(ctx, 1); err != nil {
		return err
	}

	var err error
	if r.processes, err = processTree(&process.Process{Pid: int32(r.cmd.Process.Pid)}); err != nil {
		return err
	}
	_, err = r.runTo(ctx, warmUpSteps)
	return err
}

// processTree returns a process and its descendants.
func processTree(p *process.Process) ([]*process.Process, error) {
	all := []*process.Process{p}
	children, err := p.Children()
	for _, c := range children {
		more, childErr := processTree(c)
		all = append(all, more...)
		err = errors.Join(err, childErr)
	}
	return all, err
}

// measure returns the mean usage of the n steps that follow the given step.
func (r *pausableRun) measure(ctx context.Context, after, n uint64) (usage, error) {
	done, err := r.done()
	if err != nil {
		return usage{}, err
	}
	if done != after {
		if _, err := r.runTo(ctx, after); err != nil {
			return usage{}, err
		}
	}

	u, err := r.runTo(ctx, after+n)
	return usage{wall: u.wall / float64(n), cpu: u.cpu / float64(n)}, err
}

// runTo resumes the command, pauses it once it has finished the given step, and returns the time used in between.
// Because of polling, the command has already run some milliseconds of the next step by then. This does not bias
// the result, since the previous pause was late in the same way.
func (r *pausableRun) runTo(ctx context.Context, step uint64) (usage, error) {
	before, errBefore := r.processorTime()
	start := time.Now()
	if err := errors.Join(errBefore, r.signal(syscall.SIGCONT), r.await(ctx, step), r.signal(syscall.SIGSTOP)); err != nil {
		return usage{}, err
	}

	wall := time.Since(start).Seconds()
	after, err := r.processorTime()
	return usage{wall: wall, cpu: after - before}, err
}

// await waits until the command has finished the given step. It fails if the command has gone further.
func (r *pausableRun) await(ctx context.Context, step uint64) error {
	for {
		done, err := r.done()
		switch {
		case err != nil:
			return err
		case done == step:
			return nil
		case done > step:
			return fmt.Errorf("%v has done %d steps, but was to pause after %d", r.cmd.Args, done, step)
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-r.ended:
			return fmt.Errorf("%v has ended before step %d: %v\n%s", r.cmd.Args, step, r.cmd.ProcessState, &r.output)
		case <-time.After(pollInterval):
		}
	}
}

// done returns the number of finished steps.
func (r *pausableRun) done() (uint64, error) {
	text, err := os.ReadFile(filepath.Join(r.dir, runs.MetricsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	return uint64(bytes.Count(text, []byte("\n"))), err
}

func (r *pausableRun) signal(s syscall.Signal) (err error) {
	for _, p := range r.processes {
		err = errors.Join(err, p.SendSignal(s))
	}
	return err
}

// processorTime returns the processor time of the command and its descendants, in seconds.
func (r *pausableRun) processorTime() (seconds float64, err error) {
	for _, p := range r.processes {
		times, err := p.Times()
		if err != nil {
			return 0, err
		}
		seconds += times.User + times.System
	}
	return seconds, nil
}

// checkUndisturbed returns an error if Carillon's coordinator mistook a pause for the loss of its node.
func (r *pausableRun) checkUndisturbed() error {
	steps, err := train.ReadMetrics(filepath.Join(r.dir, runs.MetricsFile))
	for _, m := range steps {
		if m.Roster != steps[0].Roster {
			return fmt.Errorf("a pause has disturbed the job: step %d has a new roster", m.Step)
		}
	}
	return err
}

// end kills the command and its known descendants. Any others end when their parent does.
func (r *pausableRun) end() {
	if r.ended == nil {
		return
	}

	// The processes may have ended already.
	_ = r.signal(syscall.SIGKILL)
	_ = r.cmd.Process.Kill()
	<-r.ended
}
