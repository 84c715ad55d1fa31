package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"carillon/internal/testtool"
	"carillon/job"
	"carillon/run"
)

// launchSteps is enough steps to stop a job in its middle.
const launchSteps = 24

// setupLaunch builds the program and returns the recipe for the tests of carillon launch. Their
// hosts are loopback addresses.
func setupLaunch(t *testing.T) (c *cluster, recipe []string) {
	if !*full {
		t.Skip("with -cluster only (make e2e SUITE=cluster)")
	}

	c = &cluster{t: t, dir: t.TempDir(), running: map[string]*process{}}
	c.env = []string{"XDG_STATE_HOME=" + c.path("keys")}
	c.buildProgram()
	return c, []string{"recipes/demo.yaml", "--json", "--set", fmt.Sprintf("max_steps=%d", launchSteps)}
}

// prepareSSH returns the path of sshd, and creates the keys "host" and "user".
func (c *cluster) prepareSSH() (program string) {
	program, err := exec.LookPath("sshd")
	if err != nil {
		program = "/usr/sbin/sshd"
	}
	if _, err := os.Stat(program); err != nil {
		c.t.Skip("NO sshd HERE: launch over ssh is not tested")
	}

	c.makeKey("host")
	c.makeKey("user")

	// When they run as root, Debian's and conda-forge's sshd each need one of these directories.
	for _, dir := range []string{"/run/sshd", "/var/empty"} {
		_ = os.MkdirAll(dir, 0o755)
	}
	return program
}

func (c *cluster) makeKey(name string) {
	keygen := testtool.Command(c.t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", c.path(name))
	if out, err := keygen.CombinedOutput(); err != nil {
		c.t.Fatalf("%v\n%s", err, out)
	}
}

// sshd starts a real sshd and returns the ssh command that connects to it.
func (c *cluster) sshd() (ssh string) {
	program := c.prepareSSH()

	_, port, _ := net.SplitHostPort(testtool.FreePorts(c.t, 1)[0])
	c.write("sshd_config",
		fmt.Sprintf("Port %s\nListenAddress 0.0.0.0\nHostKey %s\nAuthorizedKeysFile %s\nStrictModes no\nPidFile none\n"+
			"PermitRootLogin yes\nSetEnv HOME=%s XDG_CACHE_HOME=%s\n",
			port, c.path("host"), c.path("user.pub"), c.path("home"), cacheDir(c.t)))
	c.write("ssh_config",
		fmt.Sprintf("Host *\nPort %s\nIdentityFile %s\nIdentitiesOnly yes\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\n"+
			"LogLevel ERROR\n", port, c.path("user")))

	server := host{}.run(c.t, "sshd", nil, nil, program, "-D", "-e", "-f", c.path("sshd_config"))
	c.await("sshd", func() bool {
		if server.ended(0) {
			c.t.Fatal("sshd has ended")
		}

		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		if err != nil {
			return false
		}
		conn.Close()
		return true
	})

	return "ssh -F " + c.path("ssh_config")
}

func (c *cluster) write(name, text string) {
	if err := os.WriteFile(c.path(name), []byte(text), 0o700); err != nil {
		c.t.Fatal(err)
	}
}

// srun replaces Slurm's srun: it runs the command on this machine and records the host.
const srun = `#!/bin/sh
while [ "${1#--}" != "$1" ]; do
	case "$1" in --nodelist=*) echo "${1#--nodelist=}" >> "$0.hosts" ;; esac
	shift
done
exec "$@"
`

// One command trains on three machines over ssh, and leaves only the cached program there.
func TestLaunchOverSSH_EachCommit(t *testing.T) {
	c, recipe := setupLaunch(t)
	ssh := c.sshd()
	c.write("hosts", "# three machines\n127.0.0.2 slots=2\n127.0.0.3\nroot@127.0.0.4\n")

	args := []string{
		"launch", "--hosts", c.path("hosts"), "--ssh", ssh, "--devices", "cpu", "--store", c.path("store"), "--out", c.path("out"),
	}
	text := c.carillon(append(args, recipe...)...)

	var res run.Run
	if err := json.Unmarshal([]byte(text), &res); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	t.Logf("rosters:\n%s", strings.Join(res.Rosters, "\n"))
	c.compare(res, recipe)

	if left, _ := filepath.Glob("/tmp/carillon-demo-*"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	if kept, _ := filepath.Glob(c.path("home", ".cache", "carillon", "bin", "*")); len(kept) != 1 {
		t.Errorf("the program on the hosts: %v, want one copy", kept)
	}
}

// If no host can be reached, the error names each.
func TestLaunchNamesUnreachableHosts(t *testing.T) {
	c, recipe := setupLaunch(t)
	ssh := c.sshd()
	c.write("hosts", "no-such-host.invalid\nanother.invalid\n")

	args := []string{"launch", "--hosts", c.path("hosts"), "--ssh", ssh, "--store", c.path("store"), "--out", c.path("out")}
	cmd := c.command(append(args, recipe...)...)
	cmd.Dir = root
	out, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "host no-such-host.invalid") || !strings.Contains(string(out), "host another.invalid") {
		t.Errorf("%v\n%s", err, out)
	}
}

// scontrol replaces Slurm's scontrol: it records its arguments.
const scontrol = `#!/bin/sh
echo "$@" >> "$0.asked"
`

// In a Slurm allocation, the batch script trains with srun. At the time limit it stops the job
// with a checkpoint and requeues itself. Its next start resumes the job, which ends with the
// same bits as an undisturbed one.
func TestLaunchInsideSlurm(t *testing.T) {
	c, recipe := setupLaunch(t)
	c.write("srun", srun)
	c.write("scontrol", scontrol)
	c.write("squeue", "#!/bin/sh\necho RUNNING\n")

	slurm := []string{
		"SLURM_JOB_ID=7",
		"SLURM_JOB_NODELIST=127.0.0.[2-4]",
		"HOME=" + c.path("home"),
		"XDG_CACHE_HOME=" + cacheDir(t),
		"PATH=" + c.dir + ":" + os.Getenv("PATH"),
	}
	script := func(restarts int, out *bytes.Buffer) *process {
		env := append([]string{fmt.Sprintf("SLURM_RESTART_COUNT=%d", restarts)}, slurm...)
		command := append([]string{"bash", "deploy/slurm/carillon.sbatch"}, recipe...)
		command = append(command, "--devices", "cpu", "--store", c.path("store"), "--out", c.path("out"), "--set", "save_steps=20")
		return host{}.run(t, fmt.Sprintf("launch%d", restarts), env, out, command...)
	}

	detach := c.command(append([]string{"launch", "--detach", "--store", c.path("store"), "--out", c.path("out")}, recipe...)...)
	detach.Dir = root
	detach.Env = append(detach.Env, slurm...)
	if out, err := detach.CombinedOutput(); err == nil || !strings.Contains(string(out), "cannot detach in a Slurm allocation") {
		t.Errorf("with --detach: %v\n%s", err, out)
	}

	var first, second bytes.Buffer
	p := script(0, &first)
	c.await("a step", func() bool { return strings.Contains(p.text(), fmt.Sprintf("/%d  loss", launchSteps)) })

	// Signal only the script, as Slurm does with --signal=B:TERM@120.
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	testtool.Receive(t, p.done)

	var res run.Run
	if err := json.Unmarshal(first.Bytes(), &res); err != nil || res.State != job.Stopped || res.Steps == 0 {
		t.Fatalf("at the time limit: %+v, %v: %s", res, err, first.String())
	}
	if asked, err := os.ReadFile(c.path("scontrol.asked")); err != nil || string(asked) != "requeue 7\n" {
		t.Errorf("scontrol got the arguments %q, %v; want requeue 7", asked, err)
	}
	t.Logf("the time limit came after step %d", res.Steps)

	q := script(1, &second)
	testtool.Receive(t, q.done)
	if err := json.Unmarshal(second.Bytes(), &res); err != nil || res.State != job.Finished {
		t.Fatalf("the second start: %+v, %v: %s", res, err, second.String())
	}
	c.compare(res, recipe)

	hosts, err := os.ReadFile(c.path("srun.hosts"))
	for _, h := range []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"} {
		if err != nil || !strings.Contains(string(hosts), h) {
			t.Errorf("srun started nothing on %s: %s, %v", h, hosts, err)
		}
	}
}

// cacheDir returns the user's cache directory, which has the XLA plugin.
func cacheDir(t testing.TB) string {
	dir, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	return dir
}
