package ssh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"

	"al.essio.dev/pkg/shellescape"

	"carillon/internal/subprocess"
)

// Runner runs commands on hosts.
type Runner interface {
	// Command returns a command line that runs a shell script on a host and passes
	// its standard input to the script.
	Command(h Host, script string) []string
}

// SSH runs commands over OpenSSH, with the user's own configuration, keys and agent.
type SSH struct{ Program []string } // ssh and its options

// Command implements Runner. In batch mode, ssh fails instead of asking for a password.
//
// The keepalive stops a NAT from dropping a connection that is idle between two checkpoints. It gives up only after half an
// hour, because a process leaves the cluster when its connection ends.
func (s SSH) Command(h Host, script string) []string {
	options := []string{
		"-o", "BatchMode=yes",
		"-o", "ConnectTimeout=10",
		"-o", "ServerAliveInterval=30",
		"-o", "ServerAliveCountMax=60",
		"-T",
	}
	return slices.Concat(s.Program, options, []string{h.Name, "sh -c " + shellescape.Quote(script)})
}

// Srun runs commands inside a Slurm allocation.
type Srun struct{ Program []string } // srun and its options

// Command implements Runner. Each command is a Slurm step that may overlap others.
func (s Srun) Command(h Host, script string) []string {
	options := []string{"--nodes=1", "--ntasks=1", "--overlap", "--kill-on-bad-exit=0", "--nodelist=" + h.Name}
	return slices.Concat(s.Program, options, []string{"sh", "-c", script})
}

// ErrConnection means that ssh could not reach a host or log in, or that it lost the connection.
var ErrConnection = errors.New("the SSH connection failed")

// sshFailureStatus is the exit status of ssh for an error of its own, as opposed to one of the remote command.
const sshFailureStatus = 255

// runScript runs a script on a host and returns its output.
func runScript(ctx context.Context, c Runner, h Host, script string, stdin io.Reader) (string, error) {
	command := c.Command(h, script)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin = stdin

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("host %s: %w", h.Name, scriptError(c, err))
	}
	return strings.TrimSpace(string(out)), nil
}

// scriptError adds a failed script's standard error to err. If ssh itself has failed, it replaces err with ErrConnection.
func scriptError(c Runner, err error) error {
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return err
	}

	stderr := strings.TrimSpace(string(exit.Stderr))
	if _, isSSH := c.(SSH); isSSH && exit.ExitCode() == sshFailureStatus {
		return fmt.Errorf("%w: %s", ErrConnection, stderr)
	}
	return fmt.Errorf("%w: %s", err, stderr)
}

// startScript starts a script on a host. The script ends when this process closes its input.
func startScript(c Runner, h Host, name, script, log string) (*subprocess.Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	return subprocess.Start(name, c.Command(h, script), nil, out)
}
