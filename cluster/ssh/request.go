package ssh

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"syscall"

	"carillon/cluster/daemon"
	"carillon/internal/subprocess"
)

// This file carries a daemon.Request to a host. It travels on standard input, so that its secrets never appear in a process list.

// requestScript returns the script that takes a request. A host that lacks the program, such as a new machine at an old address,
// has no daemon.
func requestScript(program string) string {
	return fmt.Sprintf(`if [ -x "%[1]s" ]; then exec "%[1]s" %s; fi; echo; echo '%s{}'`, program, daemon.Verb, daemon.ReplyPrefix)
}

// send sends a visit's request, and returns the reply.
func send(ctx context.Context, runner Runner, v *visit) (daemon.Status, error) {
	request, err := json.Marshal(v.request)
	if err != nil {
		return daemon.Status{}, err
	}

	out, err := runScript(ctx, runner, v.host, requestScript(v.program), bytes.NewReader(request))
	if err != nil {
		return daemon.Status{}, err
	}

	s, err := readReply(strings.NewReader(out + "\n"))
	if err != nil {
		return s, fmt.Errorf("host %s: %w", v.host.Name, err)
	}
	return s, nil
}

// readReply reads lines up to the reply.
func readReply(r io.Reader) (s daemon.Status, _ error) {
	lines := bufio.NewReader(r)
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return s, errors.New("the program has ended without a reply")
		}

		if text, ok := strings.CutPrefix(line, daemon.ReplyPrefix); ok {
			err := json.Unmarshal([]byte(text), &s)
			return s, err
		}
	}
}

// foreground is the local process of a daemon in the foreground, such as srun. The daemon stops when this process ends, even by SIGKILL.
type foreground struct {
	host  Host
	stdin io.Closer
	done  chan struct{} // closed when the process has ended
	err   error         // why it has failed, once done is closed
}

// startInForeground is like send, but keeps the connection open. The foreground is nil unless the request has started a daemon.
func startInForeground(ctx context.Context, runner Runner, v *visit) (daemon.Status, *foreground, error) {
	// A start that finds a daemon would end at once, so find out first whether it will.
	inspection := *v
	inspection.request = daemon.Request{Action: daemon.Inspect, Dir: v.request.Dir, Instance: v.request.Instance}
	before, err := send(ctx, runner, &inspection)
	if err != nil {
		return before, nil, err
	}
	if before.Running && before.Instance == v.request.Instance {
		return before, nil, nil
	}

	log, err := openLog(v.log)
	if err != nil {
		return before, nil, err
	}

	var stderr subprocess.Tail
	command := runner.Command(v.host, requestScript(v.program))
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stderr = io.MultiWriter(log, &stderr)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not reach it.

	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	if err := cmp.Or(inErr, outErr); err != nil {
		return before, nil, errors.Join(err, log.Close())
	}
	if err := cmd.Start(); err != nil {
		return before, nil, errors.Join(err, log.Close())
	}

	stopKilling := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	_ = json.NewEncoder(stdin).Encode(v.request) // If the process has ended, there is no reply.
	status, replyErr := readReply(stdout)
	stopKilling()

	a := &foreground{host: v.host, stdin: stdin, done: make(chan struct{})}
	go func() {
		defer close(a.done)
		a.err = errors.Join(cmd.Wait(), log.Close())
	}()

	if replyErr != nil {
		_ = a.close(ctx) // Its output says more than its status.
		if why := lastLine(strings.TrimSpace(stderr.String())); why != "" {
			replyErr = errors.New(why)
		}
		return before, nil, fmt.Errorf("host %s: %w", v.host.Name, replyErr)
	}

	status.Failure = before.Failure
	return status, a, nil
}

// close stops the daemon, and waits until it has removed its files.
func (a *foreground) close(ctx context.Context) error {
	_ = a.stdin.Close() // It is closed already if the process has ended.

	select {
	case <-a.done:
		if a.err != nil {
			return fmt.Errorf("host %s: %w", a.host.Name, a.err)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("host %s: %w", a.host.Name, context.Cause(ctx))
	}
}
