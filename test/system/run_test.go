package system

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/shirou/gopsutil/v4/process"

	"carillon"
	"carillon/backend"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/run"
	"carillon/train"
)

// bells is the tests' recipe. It has five lanes, which only 1 or 5 nodes can share evenly.
const bells = `
base_model: %q
watch: none
datasets: [{path: %q}]
sequence_len: 32
method: lora
lora: {r: 4, lora_alpha: 8, target_modules: [c_attn, c_proj, c_fc]}
lanes: 5
micro_batch_size: 1
max_steps: 12
val_set_size: 6
eval_steps: 6
save_steps: 4
learning_rate: 1e-2
warmup_steps: 2
`

// spec reads the recipe and sets keys, given as key=value.
func spec(t *testing.T, set ...string) job.Spec {
	t.Helper()
	dir := t.TempDir()
	var data strings.Builder
	for i := range 60 {
		fmt.Fprintf(&data, "{\"prompt\": \"the bell number %d \", \"completion\": \"rings %d times in the morning\"}\n", i, i*7%11)
	}
	write(t, filepath.Join(dir, "data.jsonl"), data.String())

	file := filepath.Join(dir, "recipe.yaml")
	write(t, file, fmt.Sprintf(bells, base(t), filepath.Join(dir, "data.jsonl")))
	r, err := recipe.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	return with(t, r, set...).Spec()
}

// with applies the changes one at a time, so that a later key replaces an earlier key that it conflicts with.
func with(t *testing.T, r recipe.Recipe, changes ...string) recipe.Recipe {
	t.Helper()
	for _, change := range changes {
		var err error
		if r, err = r.With(change); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

// recipeOf returns a recipe that has all settings of a spec.
func recipeOf(s job.Spec) recipe.Recipe {
	// Complete leaves these keys out unless they were written. Their values here do not matter.
	keys := []string{
		"sequence_len=2", "max_target_length=2", "kl_texts=2", "class_weights=1", "val_set_size=0", "eval_steps=0", "max_loss_increase=0",
		"warmup_ratio=0",
	}
	if s.GradientCheckpointing != nil && *s.GradientCheckpointing {
		keys = append(keys, "gradient_checkpointing=true")
	}
	written, _ := recipe.Recipe{}.With(keys...)

	all, _ := written.Complete(s)
	if s.TaskType == "" { // Complete writes this key only for a task that has it.
		all, _ = all.With(fmt.Sprint("max_loss_increase=", s.MaxLossIncrease))
	}
	return all.Without("batch_size") // A test may have changed the lanes.
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// testRun is one run of a job. Its exported fields can be passed to a launcher process as JSON.
type testRun struct {
	Job     job.ID
	Spec    job.Spec
	Drills  []job.Drill
	Backend string
	Resume  bool

	recipe *carillon.Recipe // If set, the recipe is used instead of Spec.
	runner carillon.Runner  // If nil, the job runs on this machine.
	note   func(string)
	status func(progress) // If set, the function is called with each status.
}

// progress holds a job's current step, its total steps, and the step of its last checkpoint.
type progress struct{ Step, Steps, SavedStep uint64 }

// newRun prepares a run in a new directory, on the Go backend.
func newRun(t *testing.T, s job.Spec, nodes int, drills string) *testRun {
	t.Helper()
	d, err := job.ParseDrills(drills)
	if err != nil {
		t.Fatal(err)
	}

	s.Nodes = nodes
	s.OutputDir = t.TempDir()
	return &testRun{Job: "bells", Spec: s, Drills: d, Backend: backend.Go, note: func(text string) { t.Log(text) }}
}

// train plans and trains through the API.
func (r *testRun) train(ctx context.Context) (*run.Run, error) {
	if r.runner == nil {
		r.runner = carillon.Local{Drills: r.Drills, Coordinators: r.coordinators()}
	}

	env := carillon.Env{Backend: r.Backend, Offline: true, OnEvent: r.listener()}
	p, err := r.plan(ctx, env)
	if err != nil {
		return nil, err
	}
	return carillon.Train(ctx, env, p, carillon.TrainOptions{Runner: r.runner, Answers: -1})
}

// coordinators returns the number of coordinators: three if a drill kills one, and otherwise one.
func (r *testRun) coordinators() int {
	if slices.ContainsFunc(r.Drills, func(d job.Drill) bool { return d.Target == job.DrillCoordinator }) {
		return 3
	}
	return 1
}

func (r *testRun) plan(ctx context.Context, env carillon.Env) (*carillon.Plan, error) {
	if r.recipe != nil && r.Resume {
		return carillon.Resume(ctx, env, *r.recipe, r.runner)
	}
	if r.recipe != nil {
		return carillon.NewPlan(ctx, env, *r.recipe)
	}

	all := recipeOf(r.Spec)
	all.Name = r.Job
	if r.Resume {
		return carillon.Resume(ctx, env, all, r.runner)
	}
	return carillon.NewPlan(ctx, env, all)
}

func (r *testRun) listener() func(run.Event) {
	var p progress
	return func(event run.Event) {
		switch e := event.(type) {
		case run.Note:
			r.note(e.Text)
		case run.Saved:
			p.SavedStep = e.Step
		case run.Status:
			p.Steps = e.Steps
			if e.Step != nil {
				p.Step = e.Step.Step
			}
			if r.status != nil {
				r.status(p)
			}
		}
	}
}

// processes returns the ids of the run's nodes and coordinators.
func (r *testRun) processes(t *testing.T) (pids []int) {
	t.Helper()
	all, err := process.Processes()
	for _, p := range all {
		// Cmdline fails for a process that has ended meanwhile.
		if line, _ := p.Cmdline(); strings.Contains(line, r.Spec.OutputDir+"/") {
			pids = append(pids, int(p.Pid))
		}
	}

	if len(pids) != r.Spec.Nodes+r.coordinators() {
		t.Errorf("the run has the processes %v (%v)", pids, err)
	}
	return pids
}

// outcome holds the hashes that must be the same whatever happened.
type outcome struct {
	steps   uint64
	adapter string
	digests string // one line per step
}

// check compares a result of a long job with an undisturbed one.
func (want outcome) check(t *testing.T, res *run.Run) {
	t.Helper()
	if res.AdapterSHA256 != want.adapter || res.Steps != want.steps {
		t.Errorf("job %s: adapter %s after %d steps, want %s after %d", res.Job, res.AdapterSHA256, res.Steps, want.adapter, want.steps)
	}
}

// runToEnd runs the job to its end. An error fails the test.
func (r *testRun) runToEnd(t *testing.T) (*run.Run, outcome) {
	t.Helper()
	res, err := r.train(testtool.Context(t))
	if err != nil {
		t.Fatalf("%d nodes: %v%s", r.Spec.Nodes, err, logs(r.Spec.OutputDir))
	}
	return res, outcome{steps: res.Steps, adapter: res.AdapterSHA256, digests: r.digests(t)}
}

// digests returns the digests in metrics.jsonl, which must have each step once, in order.
func (r *testRun) digests(t *testing.T) string {
	t.Helper()
	metrics, err := train.ReadMetrics(filepath.Join(r.Spec.OutputDir, run.MetricsFile))
	if err != nil {
		t.Fatal(err)
	}

	var b strings.Builder
	for i, m := range metrics {
		if m.Step != uint64(i+1) {
			t.Fatalf("metrics.jsonl:%d: got step %d, want each step once, in order", i+1, m.Step)
		}
		fmt.Fprintf(&b, "%d %.16s\n", m.Step, m.Digest)
	}
	return b.String()
}

// checkBits runs the job to its end and compares its hashes with those of an undisturbed run.
// (Train itself checks that the drills have fired.)
func (r *testRun) checkBits(t *testing.T, want outcome) {
	t.Helper()
	res, got := r.runToEnd(t)
	if got != want {
		t.Errorf("%d nodes, drills %v: adapter %s, want %s\ndigests\n%swant\n%s",
			r.Spec.Nodes, r.Drills, got.adapter, want.adapter, got.digests, want.digests)
	}
	t.Logf("%d nodes, %d steps, adapter %.16s, first step after %.1f s, all after %.1f s",
		r.Spec.Nodes, res.Steps, res.AdapterSHA256, res.FirstStep, res.Seconds)
}

// resumed returns a run that resumes r, without drills.
func (r *testRun) resumed(t *testing.T, nodes int) *testRun {
	t.Helper()
	next := newRun(t, r.Spec, nodes, "")
	next.Spec.OutputDir = r.Spec.OutputDir
	next.Resume = true
	return next
}

// firstNodeLog returns the log of node n1.
func firstNodeLog(t *testing.T, res *run.Run) string {
	t.Helper()
	log, err := os.ReadFile(filepath.Join(res.Dir, run.LogDir, "n1.log"))
	if err != nil {
		t.Fatal(err)
	}
	return string(log)
}

// logs returns the last lines of the processes' logs.
func logs(out string) string {
	var b strings.Builder
	files, _ := filepath.Glob(filepath.Join(out, run.LogDir, "*.log"))
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err == nil {
			fmt.Fprintf(&b, "\n== %s\n%s", filepath.Base(f), text[max(0, len(text)-3000):])
		}
	}
	return b.String()
}

// undisturbed caches the outcome of an undisturbed run on one node, by number of steps.
var undisturbed = struct {
	sync.Mutex
	known map[int]outcome
}{known: map[int]outcome{}}

func undisturbedOutcome(t *testing.T, s job.Spec) outcome {
	t.Helper()
	undisturbed.Lock()
	defer undisturbed.Unlock()

	if o, ok := undisturbed.known[s.MaxSteps]; ok {
		return o
	}

	res, o := newRun(t, s, 1, "").runToEnd(t)
	if res.Steps != uint64(s.MaxSteps) || len(o.adapter) != 64 {
		t.Fatalf("one node: %+v", res)
	}
	undisturbed.known[s.MaxSteps] = o
	return o
}

// cancelAt returns a context that ends as soon as the run has finished the given step.
func (r *testRun) cancelAt(t *testing.T, step uint64) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	r.status = func(s progress) {
		if s.Step >= step {
			cancel()
		}
	}
	return ctx
}

func loadSpec(path string) (job.Spec, error) {
	r, err := recipe.Load(path)
	return r.Spec(), err
}
