// Package reproduce trains a run again, and says whether it gives the same bits, or where and why it does not.
//
// Run plans the run's saved recipe, and compares the plan with run.json: base model, data, initial adapter and settings.
// If any of them differs, Run reports that, and trains nothing. Otherwise it trains in a new directory, from the
// start or from a copy of a checkpoint, and compares each step's digest with the digest that the original run has
// recorded. A digest hashes the training state and its history. If the digest of a step was not recorded, a later
// digest therefore still verifies that step.
//
// A fork is reproduced with its whole chain: each ancestor is trained again up to the step of the fork. Steps that another version of
// Carillon has trained are left out, and the result names that version.
//
// A difference is a result, not an error. The run's directory and checkpoints are only read.
package reproduce

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"carillon"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/run"
)

// Options say what is trained again, and where. The zero value trains all steps with one node on this machine.
type Options struct {
	Runner carillon.Runner
	// Nodes is the number of local nodes, or the maximum in a cluster. 0 means one local node, or no maximum.
	Nodes int
	// Out is a new output directory. It defaults to the run's directory with the suffix "-again".
	Out string

	From  uint64 // the step of the checkpoint to start from; 0 starts from the beginning
	Steps uint64 // the number of steps to train; 0 trains to the run's last step

	// Store is the address of the original run's checkpoints. It is needed only if they have moved.
	Store string
	// Changes gives the new paths of inputs that have moved, as key=value. Only base_model, init_from, fork_from and the paths
	// of datasets may be changed.
	Changes []string
}

// ErrInputs means that the run's recipe cannot be planned.
var ErrInputs = errors.New("the run cannot be planned again")

// reproduction is a comparison in progress.
type reproduction struct {
	Options
	env      carillon.Env
	run      *run.Run // the original run
	spec     job.Spec // the run's saved recipe
	recorded job.Spec // the settings in run.json
	plan     *carillon.Plan
	steps    uint64 // the number of steps of the whole job
	result   *Result
	parent   string  // the directory in which the parent of a fork was trained again, or ""
	want     digests // the digests that the original run has recorded
}

// Run trains the run in dir again, and writes a page about the result into the new directory.
func Run(ctx context.Context, env carillon.Env, dir string, o Options) (*Result, error) {
	r, err := carillon.OpenRun(dir)
	if err != nil {
		return nil, err
	}

	x := &reproduction{Options: o, env: env, run: r, result: &Result{Run: dir}}
	if x.Out, err = newDir(r.Dir, o.Out); err != nil {
		return nil, err
	}

	// The first stage that finds a difference ends the comparison.
	stages := []func(context.Context) error{
		x.readRun, x.skipOtherVersions, x.chooseWork, x.reproduceParent, x.makePlan, x.compareInputs, x.copyCheckpoint, x.train,
	}
	for _, stage := range stages {
		if err := stage(ctx); err != nil {
			return nil, err
		}
		if x.result.Causes != nil {
			break
		}
	}

	x.result.Equal = x.result.Causes == nil
	x.result.Page = filepath.Join(x.Out, pageFile)
	if err := os.MkdirAll(x.Out, 0o755); err != nil {
		return nil, err
	}
	return x.result, x.result.Document().Write(x.result.Page)
}

// newDir returns the absolute path of a directory that has nothing in it yet.
func newDir(runDir, out string) (string, error) {
	isFree := func(dir string) bool {
		// An unreadable directory causes an error later, when it is written.
		entries, _ := os.ReadDir(dir)
		return len(entries) == 0
	}

	if out != "" {
		if !isFree(out) {
			return "", job.BadInput(fmt.Errorf("%s is not empty; choose a new directory", out))
		}
		return filepath.Abs(out)
	}

	absolute, err := filepath.Abs(runDir)
	if err != nil {
		return "", err
	}

	dir := absolute + "-again"
	for n := 2; !isFree(dir); n++ {
		dir = fmt.Sprintf("%s-again-%d", absolute, n)
	}
	return dir, nil
}

// readRun reads what the run has recorded.
func (x *reproduction) readRun(context.Context) error {
	saved, err := x.run.Settings()
	if err != nil {
		return err
	}

	x.spec = saved.Spec()
	if x.recorded, err = recipe.DecodeSpec(x.run.Origin.Spec); err != nil {
		return job.BadInput(fmt.Errorf("%s: origin.spec: %w", x.run.Path(run.RecordFile), err))
	}
	return nil
}

// chooseWork chooses what to compare.
func (x *reproduction) chooseWork(ctx context.Context) error {
	if !x.run.IsFitted() {
		return x.chooseSteps(ctx)
	}

	// The run has fitted a linear model without training steps. Only its final weights can be compared, so they
	// must exist, and a range of steps makes no sense.
	if x.From > 0 || x.Steps > 0 {
		return job.BadInput(fmt.Errorf("method %s has no steps and no checkpoints; it can only be reproduced in full", x.run.Method))
	}
	_, err := x.run.Result()
	return err
}

func (x *reproduction) makePlan(ctx context.Context) error {
	recipe, err := x.recipe()
	if err != nil {
		return err
	}

	if x.recorded.IsUpgraded() {
		x.plan, err = x.planUpgraded(ctx, recipe)
	} else {
		x.plan, err = carillon.NewPlan(ctx, x.env, recipe)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err == nil {
		x.plan.DeviceSettings = x.run.Origin.DeviceSettings
		return nil
	}

	// A changed base model may be the reason why planning failed.
	x.compareBaseAlone(ctx, recipe.Spec())
	if x.result.Causes != nil {
		x.result.warn("nothing else is compared: %v", err)
		return nil
	}
	return fmt.Errorf("%w: %w", ErrInputs, err)
}

// recipe returns the original recipe, redirected to the new directory and store. It clears init_sha256, so that
// planning hashes the initial adapter again.
func (x *reproduction) recipe() (carillon.Recipe, error) {
	for _, change := range x.Changes {
		if !movesInput.MatchString(change) {
			return carillon.Recipe{}, job.BadInput(fmt.Errorf(
				"%s would be another job; expected base_model, init_from, fork_from, watch, or a path such as datasets.0.path", change))
		}
	}

	recipe, err := x.run.Settings()
	if err != nil {
		return recipe, err
	}

	changes := append(slices.Clone(x.Changes), "output_dir="+x.Out, "store=", "probes=", "init_sha256=",
		"cpu_threads=0", "min_nodes=1", "max_nodes=0", fmt.Sprint("nodes=", max(1, x.Nodes)))

	if x.parent != "" {
		changes = append(changes, "fork_from="+job.ForkPoint(x.parent, x.recorded.Fork.Step))
	}

	// The watched files are needed only if they are part of the tokenized dataset.
	if !x.recorded.NodesWatch() {
		changes = append(changes, "watch=none")
	}

	recipe.Name = x.run.Job
	if cluster, inCluster := x.Runner.(carillon.Cluster); inCluster {
		// The cluster's store may still hold the original job, so the new job needs another name.
		recipe.Name = cluster.JobID(job.IDFor(fmt.Sprintf("again-%x-%s", time.Now().UnixMilli(), x.run.Job)))
		changes = append(changes, fmt.Sprint("max_nodes=", x.Nodes))
	}

	// Do not report to trackers: a reproduction is not a new experiment, and the run may be someone else's.
	return recipe.Without("report_to").With(changes...)
}

// movesInput matches a change that only says where an input is.
var movesInput = regexp.MustCompile(`^(base_model|init_from|fork_from|watch|(test_)?datasets(\.\d+)?\.path)=`)
