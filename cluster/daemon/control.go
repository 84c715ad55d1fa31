package daemon

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"carillon/internal/subprocess"
	"carillon/internal/wait"
	"carillon/objstore/s3"
)

// Command is the program with the first argument Verb. Without further arguments, it carries out the Request on stdin, and writes the
// reply to stdout. With a directory, it is the daemon. A signal ends ctx.
func Command(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	subprocess.SurviveClosedOutput()
	if len(args) > 0 {
		return run(ctx, dir(args[0]), stderr)
	}

	var c control
	if err := json.NewDecoder(stdin).Decode(&c.Request); err != nil {
		return fmt.Errorf("read the request: %w", err)
	}
	if !filepath.IsLocal(c.Dir) || (c.Action == Start && c.Config == nil) {
		return errors.New("the request is incomplete")
	}

	path, err := filepath.Abs(filepath.Join(os.TempDir(), c.Dir))
	if err != nil {
		return err
	}
	c.dir = dir(path)
	c.stderr = stderr

	s, err := c.execute(ctx)
	if err != nil {
		return err
	}

	s.Time = time.Now()
	reply, err := json.Marshal(s)
	if err != nil {
		return err
	}
	fmt.Fprintf(stdout, "\n%s%s\n", ReplyPrefix, reply)

	if c.exited != nil && c.Config.Foreground {
		c.stayInForeground(stdin, s.PID)
	}
	return nil
}

// control carries out one request.
type control struct {
	Request
	dir    dir
	stderr io.Writer
	exited chan struct{} // closed when the shell of the daemon has ended; nil unless this process has started one
}

// A daemon takes these signals as the actions Stop and Discard. Like any process, it takes SIGTERM as its host's shutdown.
const (
	stopSignal    = syscall.SIGUSR1
	discardSignal = syscall.SIGUSR2
)

const (
	// exitTimeout is how long a request waits for a daemon to exit.
	exitTimeout = 10 * time.Second
	// orphanTimeout is how long a daemon in the foreground may take to save, once its input has ended. By default, Slurm kills a job's
	// processes 30 seconds after it has signaled them.
	orphanTimeout = 25 * time.Second
)

func (c *control) execute(ctx context.Context) (Status, error) {
	lock, running, err := c.dir.acquire(ctx)
	if err != nil {
		return Status{}, err
	}

	if running.Running {
		lock, running, err = c.handleRunning(ctx, running)
		if err != nil {
			return Status{}, errors.Join(err, os.RemoveAll(c.dir.path(keptDir)))
		}
		if running.Running {
			return running, nil
		}
	}
	defer lock.Close()

	ended, err := c.dir.sweep()
	if err != nil || c.Action != Start {
		return ended, errors.Join(err, os.RemoveAll(string(c.dir)))
	}

	started, err := c.start(ctx, lock)
	if err != nil {
		return ended, errors.Join(err, os.RemoveAll(string(c.dir)))
	}

	started.Failure = ended.Failure
	started.Log = ended.Log
	return started, nil
}

// handleRunning applies the request to a running daemon. Its results are those of dir.acquire.
func (c *control) handleRunning(ctx context.Context, s Status) (*os.File, Status, error) {
	if s.Instance.Series != c.Instance.Series {
		return nil, s, fmt.Errorf("a launch from another machine runs this job here; to end it, run kill %d on the host", s.PID)
	}

	isOutdated := s.Instance.Number < c.Instance.Number
	if s.Instance == c.Instance && c.Action != Discard {
		// The daemon may just have ended, and its directory with it.
		if err := c.writeCredentials(); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, s, err
		}
	}

	switch {
	case c.Action == Inspect, s.Instance.Number > c.Instance.Number: // A request may arrive late.
		return nil, s, nil
	case c.Action == Start && !isOutdated:
		return nil, s, nil
	case c.Action == Stop && !isOutdated:
		return c.end(ctx, s, stopSignal)
	case c.Action == Start:
		// The next daemon need not download the base model and the dataset again. There may be nothing to keep.
		_ = os.Rename(c.dir.path(agentDir), c.dir.path(keptDir))
	}

	for _, signal := range []syscall.Signal{discardSignal, syscall.SIGKILL} {
		lock, s, err := c.end(ctx, s, signal)
		if !s.Running {
			return lock, s, err
		}
	}
	return nil, s, fmt.Errorf("process %d does not end", s.PID)
}

// end signals the daemon, and waits up to exitTimeout for the lock. Its results are those of dir.acquire.
func (c *control) end(ctx context.Context, s Status, signal syscall.Signal) (*os.File, Status, error) {
	_ = c.dir.write(stoppedFile, nil) // A full disk must not keep the daemon alive.
	_ = syscall.Kill(s.PID, signal)   // It may have just ended.

	for deadline := time.Now().Add(exitTimeout); time.Now().Before(deadline); wait.Sleep(ctx, pollInterval, nil) {
		if lock, now, err := c.dir.acquire(ctx); !now.Running {
			return lock, now, err
		}
	}
	return nil, s, nil
}

func (c *control) writeCredentials() error {
	if c.Credentials == nil {
		return nil
	}
	return c.dir.write(credentialsFile, c.Credentials)
}

// shellScript runs the daemon, and then removes its keys and data. The shell traps signals, so that it outlives the daemon. It leaves
// the log and the status for the next request, unless the daemon has simply expired.
const shellScript = `trap : HUP INT TERM PIPE
dir=$1
"$2" ` + Verb + ` "$dir"
status=$?
trap "" HUP INT TERM
rm -rf "$dir/` + privateDir + `"
[ $status != 0 ] || [ -e "$dir/` + stoppedFile + `" ] || rm -rf "$dir"`

// lockDescriptor is the file descriptor under which the shell and the daemon inherit the lock.
const lockDescriptor = 3

// settings is the content of configFile.
type settings struct {
	Config
	Instance Instance `json:"instance"`
}

// start starts a daemon, and waits until it handles signals.
func (c *control) start(ctx context.Context, lock *os.File) (Status, error) {
	c.discardEndedJobs(ctx)
	if err := c.writePrivateFiles(); err != nil {
		return Status{}, err
	}

	self, err := os.Executable()
	if err != nil {
		return Status{}, err
	}

	cmd := exec.Command("sh", "-c", shellScript, "sh", string(c.dir), self)
	cmd.Env = append(cmd.Environ(), c.Config.Env...)
	cmd.Env = append(cmd.Env, s3.ForwardedEnv+"="+c.dir.path(credentialsFile))
	cmd.ExtraFiles = []*os.File{lock}
	cmd.Stderr = c.stderr

	if !c.Config.Foreground {
		log, err := os.Create(c.dir.path(logFile))
		if err != nil {
			return Status{}, err
		}
		defer log.Close()

		cmd.Stderr = log
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	}

	if err := cmd.Start(); err != nil {
		return Status{}, err
	}

	c.exited = make(chan struct{})
	go func() {
		defer close(c.exited)
		_ = cmd.Wait() // The status file says why the daemon has ended.
	}()

	// A signal must not end this wait, because nobody would stop the daemon.
	for !c.hasExited() {
		if s := c.dir.status(); s.Running {
			return s, nil
		}
		wait.Sleep(context.WithoutCancel(ctx), pollInterval, c.exited)
	}
	return Status{}, errors.New(cmp.Or(c.dir.status().Failure, "the program has exited at once: "+c.dir.log()))
}

// discardEndedJobs ends this user's daemons that only wait for their cleanup, because they still hold their ports.
func (c *control) discardEndedJobs(ctx context.Context) {
	entries, _ := os.ReadDir(filepath.Dir(string(c.dir))) // Otherwise the new daemon reports the port.

	for _, entry := range entries {
		other := control{dir: dir(filepath.Join(filepath.Dir(string(c.dir)), entry.Name()))}
		if !strings.HasPrefix(entry.Name(), DirPrefix) || other.dir == c.dir {
			continue
		}

		if s := other.dir.status(); s.HasJobEnded {
			other.Request = Request{Action: Discard, Instance: s.Instance}
			_, _ = other.execute(ctx) // Likewise.
		}
	}
}

func (c *control) hasExited() bool {
	select {
	case <-c.exited:
		return true
	default:
		return false
	}
}

func (c *control) writePrivateFiles() error {
	if err := os.MkdirAll(c.dir.path(tlsDir), 0o700); err != nil {
		return err
	}
	if c.dir.has(keptDir) {
		if err := os.Rename(c.dir.path(keptDir), c.dir.path(agentDir)); err != nil {
			return err
		}
	}

	if k := c.Config.Coordinator; k != nil {
		for name, content := range k.TLS {
			if err := c.dir.write(filepath.Join(tlsDir, filepath.Base(name)), content); err != nil {
				return err
			}
		}
	}

	if err := c.writeCredentials(); err != nil {
		return err
	}
	return c.dir.writeJSON(configFile, settings{Config: *c.Config, Instance: c.Instance})
}

// stayInForeground waits until the daemon has ended, and stops it when stdin ends. It ignores signals, because Slurm sends them to all
// processes of a job at once, and the coordinators must stay to commit the last checkpoint.
func (c *control) stayInForeground(stdin io.Reader, pid int) {
	// A read cannot be cancelled, so this goroutine may live as long as the process.
	inputEnded := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, stdin)
		close(inputEnded)
	}()

	select {
	case <-c.exited:
		return
	case <-inputEnded:
	}

	_ = syscall.Kill(pid, stopSignal)
	discard := time.AfterFunc(orphanTimeout, func() { _ = syscall.Kill(pid, discardSignal) })
	defer discard.Stop()
	<-c.exited

	// No further request will come, and the log has gone to standard error.
	_ = os.RemoveAll(string(c.dir))
}
