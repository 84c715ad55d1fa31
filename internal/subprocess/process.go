package subprocess

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"

	"carillon/internal/errcode"
)

// Process is the parent's handle of a child process.
type Process struct {
	Name    string
	Started time.Time

	cmd   *exec.Cmd
	stdin io.WriteCloser
	done  chan struct{} // closed when the child has ended
	err   error         // why it ended; read only after done is closed
	tail  tailBuffer    // the end of its output
}

// Start runs command as a child. Its environment is this process's plus env. Its output
// goes to out, which is closed when the child has ended. The child gets its own process
// group, so that Ctrl-C at the terminal reaches only this process.
func Start(name string, command, env []string, out io.WriteCloser) (*Process, error) {
	p := &Process{Name: name, Started: time.Now(), done: make(chan struct{})}
	p.cmd = exec.Command(command[0], command[1:]...)
	p.cmd.Env = append(p.cmd.Environ(), env...)
	output := io.MultiWriter(out, &p.tail)
	p.cmd.Stdout = output
	p.cmd.Stderr = output
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var err error
	if p.stdin, err = p.cmd.StdinPipe(); err == nil {
		err = p.cmd.Start()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start %s: %w", name, err), out.Close())
	}
	go func() { // returns when the child has ended
		p.err = errors.Join(p.cmd.Wait(), out.Close())
		close(p.done)
	}()
	return p, nil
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
	return p.cmd.ProcessState.ExitCode() // -1 without a state
}

// Killed reports whether a signal ended the child.
func (p *Process) Killed() bool {
	return !p.Running() && p.cmd.ProcessState != nil && p.ExitStatus() == -1
}

// Signal sends a signal to the child, if it still runs.
func (p *Process) Signal(s os.Signal) { _ = p.cmd.Process.Signal(s) }

// Kill sends SIGKILL and waits for the end.
func (p *Process) Kill() error {
	if err := p.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill %s: %w", p.Name, err)
	}
	<-p.done
	return nil
}

// WriteStdin writes to the child's standard input.
func (p *Process) WriteStdin(text string) error {
	_, err := io.WriteString(p.stdin, text)
	return err
}

// CloseStdin asks the child to end: Context in the child sees the end of its input.
func (p *Process) CloseStdin() { p.stdin.Close() }

// Stop asks the child to end and kills it after timeout.
func (p *Process) Stop(timeout time.Duration) {
	p.CloseStdin()
	select {
	case <-p.done:
	case <-time.After(timeout):
		_ = p.Kill()
	}
}

// PrintError prints the error that ends a child, as its last line. The parent gets it from ExitError.
func PrintError(stderr io.Writer, err error) {
	text := strings.ReplaceAll(strings.TrimSpace(err.Error()), "\n", "; ") // errors.Join makes several lines
	if code := errcode.Of(err); code != "" {
		fmt.Fprintf(stderr, "carillon (%s): %s\n", code, text)
	} else {
		fmt.Fprintln(stderr, "carillon:", text)
	}
}

// errorLine matches the line of PrintError. Its groups are the code and the text.
var errorLine = regexp.MustCompile(`^carillon(?: \((\w+)\))?: (.*)`)

// ExitError says in one line why the child ended: the error that its main printed last,
// otherwise its exit status. It is never nil.
func (p *Process) ExitError() error {
	lines := strings.Split(strings.TrimSpace(p.tail.String()), "\n")
	if m := errorLine.FindStringSubmatch(lines[len(lines)-1]); m != nil {
		return errcode.New(errcode.Code(m[1]), m[2])
	}
	if err := p.Err(); err != nil {
		return err
	}
	return errors.New("exit status 0")
}

// tailBuffer is a writer that keeps the end of what is written to it.
type tailBuffer struct {
	mu  sync.Mutex // guards buf
	buf []byte
}

// tailSize is the number of bytes that a tailBuffer keeps at least.
const tailSize = 8 << 10

func (t *tailBuffer) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf = append(t.buf, b...)
	if len(t.buf) > 2*tailSize {
		t.buf = bytes.Clone(t.buf[len(t.buf)-tailSize:])
	}
	return len(b), nil
}

func (t *tailBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.buf)
}
