package cli

import (
	"bytes"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gofrs/flock"
	"github.com/shirou/gopsutil/v4/process"

	"carillon"
	"carillon/backend/backendtest"
	"carillon/checkpoint"
	"carillon/export/infertest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/objstore/dir"
	"carillon/train"
)

// training is a carillon train that would never end by itself.
type training struct {
	*exec.Cmd
	t      *testing.T
	output bytes.Buffer
}

const endlessRecipe = `{base_model: base, datasets: [{path: data.jsonl}], sequence_len: 16,
  method: lora, lora: {r: 2, target_modules: [c_attn]},
  lanes: 2, micro_batch_size: 1, max_steps: 1000000, save_steps: 0, val_set_size: 0, watch: none}`

func newTraining(t *testing.T) *training {
	r := &training{
		t:   t,
		Cmd: testtool.Command(t, "carillon", "train", "job.yaml", "--out", "run", "--backend", "go"),
	}
	r.Dir = t.TempDir()
	r.Stdout = &r.output
	r.Stderr = &r.output

	if err := infertest.BaseWithSeed(backendtest.Go(t), r.path("base"), 1); err != nil {
		t.Fatal(err)
	}
	r.write("job.yaml", endlessRecipe)
	r.write("data.jsonl", strings.Repeat(`{"text": "the bell rings"}`+"\n", 8))
	return r
}

func (r *training) path(name string) string { return filepath.Join(r.Dir, name) }

func (r *training) write(name, text string) {
	if err := os.WriteFile(r.path(name), []byte(text), 0o644); err != nil {
		r.t.Fatal(err)
	}
}

func (r *training) start() {
	r.startProcess()
	r.awaitSteps(3)
}

func (r *training) startProcess() {
	if err := r.Start(); err != nil {
		r.t.Fatal(err)
	}

	// Kill the process before its directory is removed. Its children end with it.
	r.t.Cleanup(func() {
		_ = r.Process.Kill()
		_ = r.Wait()
	})
}

func (r *training) steps() uint64 {
	lines, _ := train.ReadMetrics(r.path("run/metrics.jsonl")) // The file may not exist yet.
	return uint64(len(lines))
}

func (r *training) awaitSteps(more uint64) {
	want := r.steps() + more
	testtool.Until(r.t, "more steps", func() bool { return r.steps() >= want })
}

func (r *training) savedStep() uint64 {
	store, err := dir.Open(r.path("run/store"))
	if err != nil {
		r.t.Fatal(err)
	}
	m, _ := checkpoint.Latest(r.t.Context(), store, "job") // There may be no checkpoint yet.
	return m.Step
}

// stop checks that the run ends with an exit status, has saved its steps, and has no result.
func (r *training) stop(status int, how func()) {
	r.t.Helper()
	steps := r.steps()
	how()
	_ = r.Wait()

	if r.ProcessState.ExitCode() != status {
		r.t.Errorf("it has ended with %v, want status %d:\n%s", r.ProcessState, status, &r.output)
	}
	if saved := r.savedStep(); saved < steps {
		r.t.Errorf("%d steps were done, and step %d is saved", steps, saved)
	}
	if _, err := os.Stat(r.path("run/adapter")); err == nil {
		r.t.Error("the unfinished run has an adapter")
	}
}

func (r *training) signal(s syscall.Signal) { _ = r.Process.Signal(s) }

func TestClosedTerminalSavesTheRun(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	testtool.CatchHangup()
	r := newTraining(t)
	r.start()

	// Both the kernel and the shell send the signal.
	r.stop(stoppedStatus, func() {
		r.signal(syscall.SIGHUP)
		r.signal(syscall.SIGHUP)
	})
}

// timeout(1) signals its child, and then the child's process group.
func TestRepeatedSIGTERMSavesTheRun(t *testing.T) {
	t.Parallel()
	r := newTraining(t)
	r.start()
	r.stop(stoppedStatus, func() {
		for range 100 {
			r.signal(syscall.SIGTERM)
		}
	})
}

// The checkpoint does not wait for a reader of the output that has stopped reading, such as a pager.
func TestRunIsSavedWhileItsOutputIsBlocked(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	r := newTraining(t)
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}

	r.Args = append(r.Args, "--set", "logging_steps=1")
	r.Stderr = writer
	r.start()
	go writer.Write(make([]byte, 1<<20)) // This fills the pipe.
	r.awaitSteps(200)

	r.stop(stoppedStatus, func() {
		r.signal(syscall.SIGTERM)
		testtool.Until(t, "a checkpoint", func() bool { return r.savedStep() > 0 })
		reader.Close()
	})
}

// descendants returns the children of a process, and all of theirs.
func descendants(p *process.Process) (all []*process.Process) {
	children, _ := p.Children() // A process may have no children.
	for _, c := range children {
		all = append(all, c)
		all = append(all, descendants(c)...)
	}
	return all
}

// signalAll signals each child process twice, and then the command itself. It checks that the run is saved.
func (r *training) signalAll(s syscall.Signal, processes int) {
	all := descendants(&process.Process{Pid: int32(r.Process.Pid)})
	if len(all) != processes {
		r.t.Fatalf("its processes are %v; want %d", all, processes)
	}

	r.stop(stoppedStatus, func() {
		for _, p := range append(all, all...) {
			_ = p.SendSignal(s)
		}
		r.signal(s)
	})
}

// systemd and Slurm signal all processes of a run.
func TestSignalToAllProcessesSavesTheRun(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
		r := newTraining(t)
		r.start()
		r.signalAll(s, 2) // coordinator and node
	}
}

// Slurm's preemption and scancel signal all processes that srun has started.
func TestSignalToAllProcessesSavesALaunch(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	r := newTraining(t)
	r.write("srun", `while [ "${1#--}" != "$1" ]; do shift; done; exec "$@"`)
	_, port, _ := net.SplitHostPort(testtool.FreePorts(t, 3)[0])
	r.Args = strings.Fields("carillon launch job.yaml --out run --store run/store --devices go --backend go")
	r.Args = append(r.Args, "--ssh", "sh srun", "--port", port, "--set", "max_nodes=1", "--set", "logging_steps=1")
	r.Env = append(r.Environ(), "SLURM_JOB_NODELIST=127.0.0.1", "HOME="+r.Dir)

	log, err := os.Create(r.path("launch.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	r.Stderr = io.MultiWriter(log, &r.output)
	r.Stdout = r.Stderr

	r.startProcess()
	testtool.Until(t, "a step", func() bool { // launch fetches metrics.jsonl only at the end.
		text, _ := os.ReadFile(log.Name())
		return bytes.Contains(text, []byte("/1000000  loss"))
	})

	r.signalAll(syscall.SIGTERM, 4) // the daemon, its shell and their parent, and the node
	if r.savedStep() == 0 {
		t.Errorf("no step is saved:\n%s", &r.output)
	}
}

// An ssh connection without a terminal breaks: there is no signal, but nobody reads the output.
func TestRunSurvivesItsReader(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	r := newTraining(t)
	r.Stdout = nil
	r.Stderr = nil
	reader, err := r.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}

	r.start()
	reader.Close()
	r.stop(stoppedStatus, func() { r.signal(syscall.SIGINT) }) // The signal makes the command write to the closed pipe.
}

// If the metrics cannot be written, as on a full disk, the run's last message says why.
func TestLastErrorNamesTheFileThatCannotBeWritten(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	r := newTraining(t)
	r.start()

	lock := flock.New(r.path("run/metrics.jsonl"))
	if err := lock.Lock(); err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	testtool.Until(t, "the leader's error", func() bool {
		log, _ := os.ReadFile(r.path("run/logs/c1.log"))
		return bytes.Contains(log, []byte("locked the file"))
	})

	r.stop(1, func() { r.signal(syscall.SIGINT) })
	if text := r.output.String(); !strings.Contains(text, "continue with") ||
		!strings.HasSuffix(text, "metrics.jsonl: another process has locked the file\n") {
		t.Errorf("its output is:\n%s", text)
	}
}

// A stopped run can be exported, but only from its own checkpoints.
func TestExportChecksTheJob(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	r := newTraining(t)
	r.start()
	r.stop(stoppedStatus, func() { r.signal(syscall.SIGINT) })

	export := func(want string, flags ...string) {
		t.Helper()
		cmd := testtool.Command(t, "carillon", append([]string{"export", "run"}, flags...)...)
		cmd.Dir = r.Dir
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("export %s printed %q, want %q", flags, out, want)
		}
	}

	export("sha256")
	export("holds another job", "--identity", "xyz")

	record, err := carillon.OpenRun(r.path("run"))
	if err != nil || record.State != job.Stopped || record.Export == "" {
		t.Fatalf("%+v, %v", record, err)
	}

	record.Identity = strings.Repeat("0", 64)
	if err := record.Save(); err != nil {
		t.Fatal(err)
	}
	export("the run in run: the store holds another job of this name")
}
