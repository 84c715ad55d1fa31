package cluster

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"carillon/internal/testtool"
	"carillon/job"
	"carillon/objstore/s3/s3test"
	"carillon/run"
	"carillon/train"
)

var minio = flag.String("minio", "", "with -cluster: measure launch with this MinIO, on the small demo's job (make bench SUITE=launch)")

// rental is a laptop, a store, and rented hosts that have only an sshd. Each has its own network namespace.
type rental struct {
	*cluster
	sshd    string   // the program
	recipe  []string // the job, without max_steps
	backend string
	hostEnv string // more variables for the hosts, separated by spaces

	launches int
	result   bytes.Buffer // the standard output of c.job, which is the latest launch
}

// rentedHosts are the names of the hosts that can be switched on.
const rentedHosts = "h1,h2,h3,h4,h5,h6"

// endless is a number of steps that no test reaches. The learning rate is constant, so a job can be resumed with fewer.
const endless = 1_000_000

// rent switches on some hosts, and writes the host file.
func rent(t *testing.T, hosts ...string) *rental {
	r := newRental(t)
	r.switchOn(hosts...)
	r.list(hosts...)
	return r
}

func newRental(t *testing.T) *rental {
	if !*full && *python == "" {
		t.Skip("with -cluster only (make e2e SUITE=cluster)")
	}
	testtool.CatchHangup()

	r := &rental{cluster: &cluster{t: t, dir: t.TempDir(), running: map[string]*process{}}}
	r.sshd = r.prepareSSH()

	var err error
	if r.hosts, err = makeNamespaces(t, newNetwork(t), names("laptop,s3,"+rentedHosts)); err != nil {
		t.Skipf("NO NETWORK NAMESPACES here (%v): launch on hosts that come and go is not tested", err)
	}
	t.Cleanup(func() {
		for _, name := range names(rentedHosts) {
			r.killAll(name)
		}
	})

	r.buildProgram()
	r.startStoreWith(s3test.AccessKey)
	r.trustHosts()

	if isMeasuring := *minio != "" || *python != ""; !isMeasuring {
		// The hosts' fake GPUs sleep most of the time, so that many can share two cores.
		r.makeRecipe(manyPositions)
		r.recipe = []string{r.path("chaos.yaml"), "--set=min_nodes=1", "--set=lanes=6"}
		r.backend = "fakegpu"
		r.hostEnv = "CARILLON_FAKEGPU_FAILS=0@1:slow"
		t.Parallel()
	} else {
		r.recipe = []string{"recipes/demo.yaml", "--set=eval_steps=40"} // The default depends on max_steps, and is in the digest.
		r.backend = "cpu"
	}

	r.recipe = append(r.recipe, "--json", "--backend="+r.backend, "--set=lr_scheduler=constant", "--set=max_loss_increase=0")
	return r
}

// startStoreWith starts the store so that it accepts only one access key, and gives that key to the laptop.
func (r *rental) startStoreWith(key string) {
	if old := r.running["s3"]; old != nil {
		old.kill()
	}
	if err := os.MkdirAll(r.path("bucket", "team"), 0o755); err != nil {
		r.t.Fatal(err)
	}

	h := r.hosts["s3"]
	address := h.ip + ":7070"
	if *minio == "" {
		program := testtool.Build(r.t, "github.com/versity/versitygw", "cmd/versitygw")
		r.running["s3"] = h.run(r.t, "s3", nil, nil, program, "--access", key, "--secret", s3test.SecretKey, "--port", address, "--quiet",
			"posix", r.path("bucket"))
	} else {
		env := []string{"MINIO_ROOT_USER=" + key, "MINIO_ROOT_PASSWORD=" + s3test.SecretKey, "MINIO_UPDATE=off", "MINIO_BROWSER=off"}
		r.running["s3"] = h.run(r.t, "s3", env, nil, *minio, "server", r.path("bucket"), "--address", address,
			"--certs-dir", r.path("certs"))
	}

	r.store = "s3://team/jobs?endpoint=http://" + address
	r.env = []string{"AWS_ACCESS_KEY_ID=" + key, "AWS_SECRET_ACCESS_KEY=" + s3test.SecretKey, "XDG_STATE_HOME=" + r.path("keys")}
	testtool.Until(r.t, "the store", func() bool {
		return r.onLaptop(r.bin, "store", "check", r.store) == nil
	})
}

func (r *rental) onLaptop(command ...string) error {
	cmd := testtool.Command(r.t, "ip", append([]string{"netns", "exec", r.hosts["laptop"].ns}, command...)...)
	cmd.Env = append(os.Environ(), r.env...)
	return cmd.Run()
}

// trustHosts configures ssh to accept only the key "host".
func (r *rental) trustHosts() {
	key, err := os.ReadFile(r.path("host.pub"))
	if err != nil {
		r.t.Fatal(err)
	}

	r.write("known_hosts", "* "+string(key))
	r.write("ssh_config", fmt.Sprintf("IdentityFile %s\nIdentitiesOnly yes\nStrictHostKeyChecking yes\nUserKnownHostsFile %s\n",
		r.path("user"), r.path("known_hosts")))
}

// list writes the host file.
func (r *rental) list(lines ...string) { r.write("hosts", strings.Join(lines, "\n")+"\n") }

// switchOn boots hosts. They keep their disks.
func (r *rental) switchOn(hosts ...string) {
	for _, name := range hosts {
		r.boot(name, "host")
	}
}

func (r *rental) boot(name, hostKey string) {
	if err := os.MkdirAll(r.path(name, "tmp"), 0o755); err != nil {
		r.t.Fatal(err)
	}

	// sshd writes this file once it listens.
	pidFile := r.path(name, "sshd.pid")
	_ = os.Remove(pidFile)

	r.write(name+"/sshd_config", fmt.Sprintf("HostKey %s\nAuthorizedKeysFile %s\nStrictModes no\nPidFile %s\nLogLevel ERROR\n"+
		"PermitRootLogin yes\n"+
		"SetEnv HOME=%s TMPDIR=%s XDG_CACHE_HOME=%s AWS_EC2_METADATA_SERVICE_ENDPOINT=http://%s %s\n",
		r.path(hostKey), r.path("user.pub"), pidFile, r.path(name), r.path(name, "tmp"), cacheDir(r.t), metadataAddress, r.hostEnv))

	r.connect(name, link{})
	r.running[name] = r.hosts[name].run(r.t, "sshd-"+name, nil, nil, r.sshd, "-D", "-e", "-f", r.path(name, "sshd_config"))
	testtool.Until(r.t, "the sshd of "+name, func() bool {
		_, err := os.Stat(pidFile)
		return err == nil
	})
}

// switchOff takes a host's power away.
func (r *rental) switchOff(name string) {
	r.connect(name, link{cut: true})
	r.killAll(name)
}

// killAll kills the processes of a host, without letting one notice the end of another.
func (r *rental) killAll(name string) {
	testtool.Until(r.t, "the end of the processes of "+name, func() bool {
		pids := r.pids(name)
		for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
			for _, pid := range pids {
				_ = syscall.Kill(pid, signal)
			}
		}
		return len(pids) == 0
	})
}

func (r *rental) pids(name string) (pids []int) {
	out, _ := exec.Command("ip", "netns", "pids", r.hosts[name].ns).Output()
	for field := range strings.FieldsSeq(string(out)) {
		// A thread of this process has entered the namespace, to create its network device.
		if pid, _ := strconv.Atoi(field); pid != os.Getpid() {
			pids = append(pids, pid)
		}
	}
	return pids
}

// metadataAddress is where a host finds its cloud's metadata service.
const metadataAddress = "127.0.0.1:1338"

// notify gives a host AWS's preemption notice.
func (r *rental) notify(name string) {
	mock := testtool.Build(r.t, "github.com/aws/amazon-ec2-metadata-mock", "cmd/ec2-metadata-mock")
	host, port, _ := net.SplitHostPort(metadataAddress)
	r.hosts[name].run(r.t, "notice-"+name, nil, nil, mock, "spot", "--action", "terminate", "--hostname", host, "--port", port, "--imdsv2")
}

// launch starts carillon launch on the laptop.
func (r *rental) launch(steps uint64, flags ...string) {
	r.launches++
	r.result.Reset()

	command := []string{
		r.bin, "launch", "--hosts", r.path("hosts"), "--ssh", "ssh -F " + r.path("ssh_config"), "--store", r.store, "--out", r.path("out"),
		"--devices", r.backend, "--spot", "aws",
	}
	r.job = r.hosts["laptop"].run(r.t, fmt.Sprint("launch", r.launches), r.env, &r.result, slices.Concat(command, r.jobOf(steps), flags)...)
}

func (r *rental) jobOf(steps uint64) []string {
	return append(slices.Clip(r.recipe), fmt.Sprint("--set=max_steps=", steps))
}

// awaitSaying waits until launch has said something.
func (r *rental) awaitSaying(text string) {
	r.t.Helper()
	r.await(fmt.Sprintf("launch to say %q", text), func() bool { return r.hasSaid(text) })
}

func (r *rental) hasSaid(text string) bool { return strings.Contains(r.job.text(), text) }

// awaitExit waits until launch has ended with an exit status, and returns the run that it has printed, if any.
func (r *rental) awaitExit(status int) (res run.Run) {
	r.t.Helper()
	r.await("the end of launch", func() bool { return r.job.ended(0) })

	if got := r.job.cmd.ProcessState.ExitCode(); got != status {
		r.t.Fatalf("launch has the exit status %d; want %d", got, status)
	}
	_ = json.Unmarshal(r.result.Bytes(), &res)
	return res
}

// lastStep returns the step that a coordinator has recorded most recently, and when.
func (r *rental) lastStep() (m train.Metrics, at time.Time) {
	lines, at := r.newestMetrics()
	_ = json.Unmarshal([]byte(lastLines(lines, 1)), &m) // There is no line before the first step.
	return m, at
}

// newestMetrics returns the lines of the metrics file that a coordinator has written most recently, and when.
func (r *rental) newestMetrics() (lines string, at time.Time) {
	files, _ := filepath.Glob(r.path("h?", "tmp", "*", "private", "coordinator", "jobs", "*.jsonl"))
	for _, file := range files {
		info, err := os.Stat(file)
		if err != nil || !info.ModTime().After(at) {
			continue
		}

		text, _ := os.ReadFile(file)
		if json.Valid([]byte(lastLines(string(text), 1))) {
			lines, at = string(text), info.ModTime()
		}
	}
	return lines, at
}

// awaitStepOn waits for a new step on so many nodes, and returns its number.
func (r *rental) awaitStepOn(nodes int) uint64 {
	r.t.Helper()
	began := time.Now()

	var m train.Metrics
	r.await(fmt.Sprintf("a step on %d nodes", nodes), func() bool {
		var at time.Time
		m, at = r.lastStep()
		return at.After(began) && m.Nodes == nodes
	})
	return m.Step
}

// leftovers lists the processes and files that Carillon has on the hosts that are up.
func (r *rental) leftovers() (all []string) {
	for _, name := range names(rentedHosts) {
		if r.running[name] == nil || !r.running[name].alive() {
			continue
		}

		for _, pid := range r.pids(name) {
			if command, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); bytes.Contains(command, []byte("/bin/carillon-")) {
				all = append(all, fmt.Sprintf("%s runs %q", name, command))
			}
		}
		for _, file := range testtool.NamesIn(r.t, r.path(name, "tmp")) {
			all = append(all, name+" has "+file)
		}
	}
	return all
}

// checkClean checks that neither the hosts nor the laptop have a process, a key or data of the cluster.
func (r *rental) checkClean() {
	r.t.Helper()
	keys, _ := filepath.Glob(r.path("keys", "carillon", "launch", "*", "keys*"))
	if left := append(r.leftovers(), keys...); len(left) > 0 {
		r.t.Errorf("left behind: %s", strings.Join(left, "; "))
	}
}

// stop presses Ctrl-C, and returns the saved step.
func (r *rental) stop() uint64 {
	r.t.Helper()
	finished, _ := r.lastStep()
	r.job.signal(syscall.SIGINT)

	res := r.awaitExit(3)
	if res.State != job.Stopped || res.Steps < finished.Step {
		r.t.Fatalf("step %d was finished, and the job is %s after step %d", finished.Step, res.State, res.Steps)
	}
	r.checkClean()
	return res.Steps
}

// finish stops the endless job, resumes it for a few steps, and checks its result.
func (r *rental) finish() {
	r.t.Helper()
	steps := r.stop() + 5
	r.launch(steps, "--resume")
	r.checkResult(steps)
}

// checkResult waits for launch, and compares its result with that of one machine.
func (r *rental) checkResult(steps uint64) run.Run {
	r.t.Helper()
	res := r.awaitExit(0)
	r.checkClean()

	r.compareSteps(res, r.compare(res, r.jobOf(steps)))
	return res
}
