package ssh

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"al.essio.dev/pkg/shellescape"
)

// ownDir is a placeholder for a remote process's private directory. The host's shell expands it, but only at the
// start of an argument, as in ownDir + "/secrets".
const ownDir = "$dir"

// processScript creates the directory $dir, runs the command in "$@", and removes the directory afterwards. A
// separate cleanup command would be unreliable: Slurm starts no new step in a job that is ending, and a broken ssh
// connection may not come back. The shell traps signals, so that it outlives the command and can clean up.
//
// The script reads the secrets and the environment from its standard input. It handles them only with shell
// builtins, so that they never appear in the process list.
const processScript = `trap : HUP INT TERM PIPE
umask=$(umask)
umask 077
fail() { echo "carillon: cannot write to $dir; set TMPDIR to another directory" >&2; exit 1; }
mkdir -p "$top" && [ -O "$top" ] || fail
[ -h "$top" ] && fail
trap 'trap "" HUP INT TERM; rm -rf "$dir"; rmdir "$host" "$top" 2>/dev/null' EXIT
mkdir -p "$dir/secrets" || fail
while read -r name bytes && [ -n "$name" ]; do printf "$bytes" >"$dir/secrets/$name" || fail; done
while IFS= read -r v && [ -n "$v" ]; do export "$v"; done
umask "$umask"
"$@"`

// directories returns a script that sets $top to the cluster's directory, and $host to the subdirectory of host i.
// Each host needs its own subdirectory, because several host names may refer to one machine.
func (c *Cluster) directories(i int) string {
	return fmt.Sprintf(`top="${TMPDIR:-/tmp}"/%s; host="$top/%d"`, shellescape.Quote(c.remoteDir), i+1)
}

// start starts the program on host i. It copies the files in secrets to the directory "secrets" in ownDir.
func (c *Cluster) start(i int, name string, args []string, secrets ...string) error {
	input, err := c.scriptInput(secrets)
	if err != nil {
		return err
	}

	words := []string{`"` + c.programs[i] + `"`}
	for _, arg := range args {
		if strings.HasPrefix(arg, ownDir) {
			words = append(words, `"`+arg+`"`)
		} else {
			words = append(words, shellescape.Quote(arg))
		}
	}
	script := fmt.Sprintf(`%s; dir="$host/%s"; set -- %s; %s`, c.directories(i), args[0], strings.Join(words, " "), processScript)

	p, err := startScript(c.cfg.Runner, c.cfg.Hosts[i], name, oneLine(script), filepath.Join(c.cfg.LogDir, name+".log"))
	if err != nil {
		return err
	}
	c.processes = append(c.processes, p)
	c.hostOf[p] = i

	return p.WriteStdin(input)
}

// oneLine joins the lines of a script, because a login shell such as csh refuses a quoted newline.
func oneLine(script string) string { return strings.ReplaceAll(script, "\n", "; ") }

// scriptInput returns the standard input for processScript. It consists of two lists, and an empty line ends each:
//   - the secret files, each as its name and its bytes in printf's octal escapes, such as `token \141\142`;
//   - the environment variables, as KEY=value.
func (c *Cluster) scriptInput(secrets []string) (string, error) {
	var input strings.Builder
	for _, path := range secrets {
		content, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}

		input.WriteString(filepath.Base(path) + " ")
		for _, b := range content {
			fmt.Fprintf(&input, `\%03o`, b)
		}
		input.WriteString("\n")
	}
	input.WriteString("\n")

	for _, key := range c.cfg.Env {
		if v, ok := os.LookupEnv(key); ok && !strings.Contains(v, "\n") {
			fmt.Fprintf(&input, "%s=%s\n", key, v)
		}
	}
	return input.String() + "\n", nil
}

// cleanupScript removes $host, and then $top if that is empty. It fails only if it cannot remove $host.
const cleanupScript = `if [ ! -h "$top" ] && [ -O "$top" ]; then rm -rf "$host" || exit; rmdir "$top" || true; fi`

// removeLeftovers tries to remove the cluster's files from each host on which a process has failed. processScript
// may have been killed with that process, before it could clean up. The user is told where files may remain.
func (c *Cluster) removeLeftovers() {
	failed := map[int]bool{}
	for p, i := range c.hostOf {
		if p.Err() != nil {
			failed[i] = true
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()

	errs := make([]error, len(c.cfg.Hosts))
	var all sync.WaitGroup
	for i := range failed {
		script := c.directories(i) + "; " + cleanupScript
		all.Go(func() { _, errs[i] = runScript(ctx, c.cfg.Runner, c.cfg.Hosts[i], script, nil) })
	}
	all.Wait()

	for _, err := range errs {
		if err != nil {
			c.cfg.Note(fmt.Sprintf("keys and training data may remain in ${TMPDIR:-/tmp}/%s (%v)", c.remoteDir, err))
		}
	}
}
