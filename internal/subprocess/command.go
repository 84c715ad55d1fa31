package subprocess

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

// A Command describes a child process.
type Command struct {
	Args []string // the program and its arguments
	Dir  string   // the working directory; "" inherits it from the parent
	Env  []string // the whole environment; nil inherits it from the parent

	// Stdin is the child's input. If it is nil, the child reads from a pipe that closes when the parent ends.
	// A child that calls subprocess.Context exits at that point, so that it does not outlive its parent.
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer

	Group ProcessGroup

	// AbandonAfter limits how long Wait waits for a child that it has killed; 0 means no limit. An abandoned
	// child may still write to Stdout and Stderr.
	AbandonAfter time.Duration
}

// A ProcessGroup says in which process group a child runs.
type ProcessGroup int

const (
	// ParentGroup is the parent's process group, so Ctrl-C at the terminal reaches the child too.
	ParentGroup ProcessGroup = iota

	// OwnGroup is a new process group, so Ctrl-C at the terminal reaches only the parent.
	OwnGroup

	// GuardedGroup is a new process group whose members are all killed when the child or the parent ends.
	// It is meant for programs, such as a user's script, that do not exit by themselves when their parent ends, and
	// that may start processes of their own.
	GuardedGroup
)

// Start starts the child.
func (c Command) Start() (*Process, error) {
	p := &Process{Name: c.Args[0]}
	if err := p.start(c); err != nil {
		return nil, err
	}
	return p, nil
}

// Start starts a long-running child, such as a node, in its own process group. The child inherits this process's
// environment, with env added. Its output goes to out, which is closed when the child has ended.
func Start(name string, command, env []string, out io.WriteCloser) (*Process, error) {
	p := &Process{Name: name, log: out}
	output := io.MultiWriter(out, &p.tail, &p.crash)

	err := p.start(Command{
		Args:   command,
		Env:    append(os.Environ(), env...),
		Stdout: output,
		Stderr: output,
		Group:  OwnGroup,
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start %s: %w", name, err), out.Close())
	}
	return p, nil
}

func (p *Process) start(c Command) (err error) {
	p.Started = time.Now()
	p.abandonAfter = c.AbandonAfter
	p.done = make(chan struct{})

	p.cmd = exec.Command(c.Args[0], c.Args[1:]...)
	p.cmd.Dir = c.Dir
	p.cmd.Env = c.Env
	p.cmd.Stdin = c.Stdin
	p.cmd.Stdout = c.Stdout
	p.cmd.Stderr = c.Stderr
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: c.Group != ParentGroup}

	p.killGroup = func() {}
	if c.Group == GuardedGroup {
		p.cmd.SysProcAttr.Pgid, p.killGroup, err = newGuardedGroup()
		if err != nil {
			return err
		}
		// The child's descendants may keep its output pipes open after it has ended. Do not wait for them forever.
		p.cmd.WaitDelay = time.Second
	}

	if c.Stdin == nil {
		if p.stdin, err = p.cmd.StdinPipe(); err != nil {
			p.killGroup()
			return err
		}
	}
	if err := p.cmd.Start(); err != nil {
		p.killGroup()
		return err
	}

	go p.reap()
	return nil
}

// reap waits until the child has ended, and cleans up after it.
func (p *Process) reap() {
	defer close(p.done)

	p.err = p.cmd.Wait()
	p.killGroup()
	if p.log != nil {
		p.err = errors.Join(p.err, p.log.Close())
	}
}

// newGuardedGroup creates a process group, and returns its id and a function that kills its members.
// The group's leader is a shell that waits on a pipe, and kills the group if this process dies.
func newGuardedGroup() (id int, kill func(), err error) {
	leader := exec.Command("/bin/sh", "-c", "read -r line; kill -9 0")
	leader.Env = []string{}
	leader.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if _, err := leader.StdinPipe(); err != nil {
		return 0, nil, err
	}
	if err := leader.Start(); err != nil {
		return 0, nil, err
	}

	// Kill the group at most once. After leader.Wait the system may reuse the group's id, so a second kill could
	// hit unrelated processes.
	kill = sync.OnceFunc(func() {
		_ = syscall.Kill(-leader.Process.Pid, syscall.SIGKILL)
		_ = leader.Wait()
	})
	return leader.Process.Pid, kill, nil
}
