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

// trainee is a training command, ours or Trainer's, that is paused between steps. Both are watched in
// the same way, from outside: a step has ended when its line is in metrics.jsonl.
type trainee struct {
	dir       string // its output directory
	cmd       *exec.Cmd
	output    bytes.Buffer       // read it only after ended is closed
	ended     chan struct{}      // nil: it was not started
	processes []*process.Process // the command and its descendants, each of which has its own process group
}

// pollInterval is short beside a window, and so long that looking takes next to no processor time.
const pollInterval = 5 * time.Millisecond

func (t *trainee) start(cmd *exec.Cmd, env []string) error {
	cmd.Env = append(cmd.Environ(), env...)
	cmd.Stdout = &t.output
	cmd.Stderr = &t.output
	if err := cmd.Start(); err != nil {
		return err
	}
	t.cmd = cmd
	t.ended = make(chan struct{})
	go func() { // end waits for it
		_ = cmd.Wait() // the state is in cmd.ProcessState
		close(t.ended)
	}()
	return nil
}

// warmUp pauses the command after its first steps.
func (t *trainee) warmUp(ctx context.Context) error {
	if err := t.await(ctx, 1); err != nil {
		return err
	}
	var err error
	if t.processes, err = family(&process.Process{Pid: int32(t.cmd.Process.Pid)}); err != nil {
		return err
	}
	_, err = t.runTo(ctx, warmUpSteps)
	return err
}

// family returns a process and its descendants.
func family(p *process.Process) ([]*process.Process, error) {
	all := []*process.Process{p}
	children, err := p.Children()
	for _, child := range children {
		more, childErr := family(child)
		all, err = append(all, more...), errors.Join(err, childErr)
	}
	return all, err
}

// measure returns the mean usage of the n steps after a step.
func (t *trainee) measure(ctx context.Context, after, n uint64) (usage, error) {
	if done, err := t.done(); err != nil {
		return usage{}, err
	} else if done != after {
		if _, err := t.runTo(ctx, after); err != nil {
			return usage{}, err
		}
	}
	u, err := t.runTo(ctx, after+n)
	return usage{wall: u.wall / float64(n), cpu: u.cpu / float64(n)}, err
}

// runTo lets the command run to the end of a step, and pauses it. The pause comes some milliseconds
// into the next step, so each window gains as much at its start as it loses at its end.
func (t *trainee) runTo(ctx context.Context, step uint64) (usage, error) {
	before, errBefore := t.processorTime()
	start := time.Now()
	if err := errors.Join(errBefore, t.signal(syscall.SIGCONT), t.await(ctx, step), t.signal(syscall.SIGSTOP)); err != nil {
		return usage{}, err
	}
	wall := time.Since(start).Seconds()
	after, err := t.processorTime()
	return usage{wall: wall, cpu: after - before}, err
}

// await returns when the command has done a step, and no further one.
func (t *trainee) await(ctx context.Context, step uint64) error {
	for {
		switch done, err := t.done(); {
		case err != nil || done == step:
			return err
		case done > step:
			return fmt.Errorf("%v has done %d steps, but was to pause after %d", t.cmd.Args, done, step)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.ended:
			return fmt.Errorf("%v has ended before step %d: %v\n%s", t.cmd.Args, step, t.cmd.ProcessState, &t.output)
		case <-time.After(pollInterval):
		}
	}
}

// done returns the number of finished steps.
func (t *trainee) done() (uint64, error) {
	text, err := os.ReadFile(filepath.Join(t.dir, runs.MetricsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	return uint64(bytes.Count(text, []byte("\n"))), err
}

func (t *trainee) signal(s syscall.Signal) (err error) {
	for _, p := range t.processes {
		err = errors.Join(err, p.SendSignal(s))
	}
	return err
}

// processorTime returns the seconds that all its processes have used.
func (t *trainee) processorTime() (seconds float64, err error) {
	for _, p := range t.processes {
		times, err := p.Times()
		if err != nil {
			return 0, err
		}
		seconds += times.User + times.System
	}
	return seconds, nil
}

// checkUndisturbed returns an error if Carillon's coordinator took a pause for the loss of its node.
func (t *trainee) checkUndisturbed() error {
	steps, err := train.ReadMetrics(filepath.Join(t.dir, runs.MetricsFile))
	for _, m := range steps {
		if m.Roster != steps[0].Roster {
			return fmt.Errorf("a pause has disturbed the job: step %d has a new roster", m.Step)
		}
	}
	return err
}

// end kills the command. If its descendants are not known yet, they end because it does.
func (t *trainee) end() {
	if t.ended != nil {
		_, _ = t.signal(syscall.SIGKILL), t.cmd.Process.Kill() // they may have ended already
		<-t.ended
	}
}
