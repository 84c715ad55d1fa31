package subprocess

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"time"

	"carillon/internal/errcode"
)

// Process is the parent's handle of a child process.
type Process struct {
	Name    string
	Started time.Time

	cmd   *exec.Cmd
	stdin io.WriteCloser // nil if Command.Stdin is set
	log   io.Closer      // closed when the child has ended; may be nil
	tail  Tail           // the child's most recent output; empty after Command.Start
	crash crashLog

	killGroup    func() // does nothing unless the child is in a GuardedGroup
	abandonAfter time.Duration

	done chan struct{} // closed when the child has ended
	err  error         // why the child ended; read only after done is closed
}

// Wait waits for the child to exit, and then returns nil, whatever the exit status. Use Err to get that status.
//
// If poll is not nil, Wait calls it every second. If poll returns an error or ctx is cancelled, Wait kills the
// child, and returns that error or the context's cause.
func (p *Process) Wait(ctx context.Context, poll func() error) error {
	defer p.killOrAbandon()

	for {
		select {
		case <-p.done:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(time.Second):
		}

		if poll != nil {
			if err := poll(); err != nil {
				return err
			}
		}
	}
}

// killOrAbandon kills the child if it still runs, and waits for its end as long as Command.AbandonAfter allows.
func (p *Process) killOrAbandon() {
	p.killGroup()
	p.Signal(os.Kill)

	var abandon <-chan time.Time
	if p.abandonAfter > 0 {
		abandon = time.After(p.abandonAfter)
	}
	select {
	case <-p.done:
	case <-abandon:
		p.CloseStdin()
	}
}

// Done is closed when the child has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the child is still running.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Err returns why the child ended: nil while it runs, and after exit status 0.
func (p *Process) Err() error {
	if p.Running() {
		return nil
	}
	return p.err
}

// Pid returns the process id.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// ExitStatus returns the child's exit status: -1 while it runs, or if a signal ended it.
func (p *Process) ExitStatus() int {
	if p.Running() {
		return -1
	}
	return p.cmd.ProcessState.ExitCode() // ProcessState may be nil, for which ExitCode safely returns -1.
}

// Killed reports whether a signal ended the child.
func (p *Process) Killed() bool {
	return !p.Running() && p.cmd.ProcessState != nil && p.ExitStatus() == -1
}

// Signal sends a signal to the child, if it still runs.
func (p *Process) Signal(s os.Signal) { _ = p.cmd.Process.Signal(s) }

// Kill sends SIGKILL and waits until the child has ended.
func (p *Process) Kill() error {
	if err := p.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill %s: %w", p.Name, err)
	}
	<-p.done
	return nil
}

// WriteStdin writes to the child's standard input. Command.Stdin must have been nil.
func (p *Process) WriteStdin(text string) error {
	_, err := io.WriteString(p.stdin, text)
	return err
}

// CloseStdin closes the child's standard input. A child that uses subprocess.Context takes that as a request to exit.
func (p *Process) CloseStdin() {
	if p.stdin != nil {
		p.stdin.Close()
	}
}

// Stop asks the child to end and kills it after timeout.
func (p *Process) Stop(timeout time.Duration) {
	p.CloseStdin()
	select {
	case <-p.done:
	case <-time.After(timeout):
		_ = p.Kill()
	}
}

// PrintError prints a fatal error as a single line. A child calls it just before it exits, so that the parent can
// recover the error with Process.ExitError.
func PrintError(stderr io.Writer, err error) {
	text := strings.ReplaceAll(strings.TrimSpace(err.Error()), "\n", "; ") // The text of errors.Join has several lines.
	if code := errcode.Of(err); code != "" {
		fmt.Fprintf(stderr, "carillon (%s): %s\n", code, text)
	} else {
		fmt.Fprintln(stderr, "carillon:", text)
	}
}

// errorLine matches the line that PrintError prints, and captures the code and the text.
var errorLine = regexp.MustCompile(`^carillon(?: \((\w+)\))?: (.*)`)

// ExitError returns the error that the child has printed with PrintError, or else its CrashMessage and exit status. It
// never returns nil. Only the function Start keeps the output, so after Command.Start the result is always the status.
func (p *Process) ExitError() error {
	lines := strings.Split(strings.TrimSpace(p.tail.String()), "\n")
	if m := errorLine.FindStringSubmatch(lines[len(lines)-1]); m != nil {
		return errcode.New(errcode.Code(m[1]), m[2])
	}
	if message := p.CrashMessage(); message != "" && p.Err() != nil {
		return fmt.Errorf("%s (%w)", message, p.Err())
	}
	if err := p.Err(); err != nil {
		return err
	}
	return errors.New("exit status 0")
}

// Tail is a writer that keeps the end of what is written to it.
type Tail struct {
	mu  sync.Mutex // guards buf
	buf []byte
}

// tailSize is the number of bytes that a Tail keeps at least.
const tailSize = 8 << 10

// Write implements io.Writer. It never fails.
func (t *Tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.buf = append(t.buf, b...)
	if len(t.buf) > 2*tailSize {
		t.buf = bytes.Clone(t.buf[len(t.buf)-tailSize:])
	}
	return len(b), nil
}

// String returns the end of the text: at least its last 8 KiB.
func (t *Tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.buf)
}
