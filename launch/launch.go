// Package launch trains a plan: on this machine, in a running cluster, or on hosts that it reaches by ssh. Wherever
// that is, the run ends with the same files, scores and report.
//
// Train writes the run's record, and hands the plan to a Runner. A runner with nodes puts the data into the store,
// submits the job, and then only monitors it: the coordinators make all decisions about the job. The runner exports the
// final checkpoint from the store, never from a node's memory. Train evaluates the export with package eval,
// as a user would.
//
// A local job continues while one node and a majority of the coordinators are running. The children end when this
// process does, even after SIGKILL. Resume then continues from the checkpoint that HEAD names. A result that cannot be
// evaluated is still a result; its record says why it has no scores.
package launch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gofrs/flock"

	"carillon/checkpoint/inputs"
	"carillon/eval"
	"carillon/internal/filesystem"
	"carillon/internal/mlflow"
	"carillon/internal/run/track"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/launch/plan"
	"carillon/objstore"
	"carillon/run"
)

// Runner is where a plan is trained: Local, Cluster or Hosts.
type Runner interface {
	// store returns the absolute address of the store that has the job's checkpoints.
	store(ctx context.Context, spec job.Spec) (string, error)
	// train fills in the run's state, and its result if it has one.
	train(ctx context.Context, t *training) error
}

// Options say where a plan is trained, and how its result is evaluated. The zero value trains on this machine.
type Options struct {
	Runner Runner
	// Answers is the number of validation prompts for which a language model and its base model generate answers to be
	// scored. With 0 they generate three short, unscored samples, and with a negative number none.
	Answers int
	// OnResult, unless it is nil, receives the evaluation of the trained model. Setting it turns off the sample answers
	// and the comparison with the base model.
	OnResult func(*eval.Result)
	// SavePredictions writes the validation records with their predictions to run.PredictionsFile.
	SavePredictions bool
	// ExportAtDeadline makes the last finished step the result if the context's deadline, or a cluster's time limit, stops the run.
	ExportAtDeadline bool
	// PauseAfter, unless it is 0, ends the run after this step, in the state job.Paused and with that step's result.
	// The schedule is that of the whole job, so a resumed run ends with the same bits as a run without a pause.
	PauseAfter uint64
	// NoResult ends a run with nodes at its last checkpoint, in the state job.Stopped: nothing is exported or evaluated.
	NoResult bool
	// FreeData frees the plan's records and tokens before step 1 (plan.Plan.FreeData). Set it unless the plan is used again.
	FreeData bool
}

func (o Options) runner() Runner {
	if o.Runner == nil {
		return Local{}
	}
	return o.Runner
}

// ErrStopped is in the chain of Train's error if the run was stopped before its end. Its last finished step is saved.
var ErrStopped = errors.New("the job is not finished")

// Train trains a plan. When ctx ends, the job is saved and stopped; a cause other than context.Canceled is shown as
// the reason. The run is nil if the job was refused before it began.
func Train(ctx context.Context, env run.Env, p *plan.Plan, o Options) (*run.Run, error) {
	t, err := newTraining(env, p, o)
	if err != nil {
		return nil, err
	}
	defer t.close(ctx)

	if err := t.configureTrackers(); err != nil {
		return nil, err
	}
	defer t.finishReporting()

	evaluator, err := newEvaluator(ctx, t)
	if err != nil {
		return nil, err
	}

	err = o.runner().train(ctx, t)
	if !t.begun {
		return nil, err
	}
	if err == nil && t.run.Export != "" {
		err = evaluator.finish(ctx)
	}
	return t.run, t.end(ctx, err)
}

// training is a run in progress.
type training struct {
	Options
	env   run.Env
	plan  *plan.Plan
	spec  job.Spec // the plan's spec, with absolute paths and the runner's store
	run   *run.Run
	began time.Time
	begun bool // whether the run's record has been written
	lock  *flock.Flock

	attached    bool   // whether an earlier process submitted the job
	resumedStep uint64 // the step of the checkpoint from which the job continues

	watched []*eval.Data  // one for each of spec.Watched
	kept    *keptExamples // nil until examples is called

	mlflow   *mlflow.Config  // nil unless the run reports to MLflow
	reporter *track.Reporter // nil until startReporting is called

	storeAddr string
	store     objstore.Store
	data      *dataShard    // nil until the shard is written or fetched
	holder    inputs.Holder // protects the job's inputs in the store
	inCluster bool          // whether the job may still be queued or running in a cluster
}

func newTraining(env run.Env, p *plan.Plan, o Options) (*training, error) {
	if p == nil || p.Spec.BaseModel == "" {
		return nil, job.BadInput(errors.New("the plan is empty: create one from a recipe"))
	}
	if err := p.CheckWeights(); err != nil {
		return nil, err
	}

	located, err := p.ForRun(o.PauseAfter)
	if err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(p.Spec.OutputDir)
	if err != nil {
		return nil, err
	}
	written, err := json.Marshal(p.Recipe)
	if err != nil {
		return nil, err
	}

	record := run.Record{
		Job:        p.Recipe.Name,
		State:      job.Running,
		Task:       p.Spec.TaskType,
		Method:     p.Spec.Method,
		Recipe:     written,
		Sources:    p.Settings,
		BaseSHA256: fmt.Sprintf("%x", p.Base.Hash),
		Trainable:  p.Base.TrainableSize,
		Parameters: p.Base.Total,
	}
	return &training{
		Options: o,
		env:     env,
		plan:    p,
		spec:    located.Spec,
		run:     &run.Run{Dir: dir, Record: record},
		began:   time.Now(),
	}, nil
}

// place changes the keys that the runner decides, such as the store.
func (t *training) place(changes ...string) error {
	p, err := t.plan.With(changes...)
	if err != nil {
		return err
	}
	if p, err = p.ForRun(t.PauseAfter); err != nil {
		return err
	}

	t.spec = p.Spec
	return nil
}

// lockDir creates the run's directory, and locks it for this process.
func (t *training) lockDir() error {
	if err := os.MkdirAll(t.run.Path(run.LogDir), 0o755); err != nil {
		return err
	}

	t.lock = flock.New(t.run.Path("lock"))
	switch ok, err := t.lock.TryLock(); {
	case filesystem.LacksLocks(err):
		return fmt.Errorf("the file system of %s has no file locks (%w); choose an output_dir on another one", t.run.Dir, err)
	case err != nil:
		return fmt.Errorf("lock the output directory: %w", err)
	case !ok:
		return job.BadInput(fmt.Errorf("%s: another carillon is running in this output directory; choose another output_dir, or wait",
			t.run.Dir))
	}
	return nil
}

// checkDir refuses a directory with the run of another job, or with a result that this run would replace. isSame
// reports whether an earlier result may be replaced.
func (t *training) checkDir(isSame func(earlier *run.Run) bool) error {
	earlier, err := run.Open(t.run.Dir)
	if err != nil {
		return nil // The directory holds no run.
	}

	hasResult := earlier.Export != ""
	holdsOtherJob := earlier.Job != t.run.Job && (hasResult || earlier.Steps > 0)
	if holdsOtherJob || (hasResult && !isSame(earlier)) {
		return job.BadInput(fmt.Errorf("%s %w, job %s with method %s; choose another output_dir, or remove it",
			t.run.Dir, ErrDirInUse, earlier.Job, earlier.Method))
	}

	// A run is resumed from its saved recipe, which has all keys. The record keeps the recipe that the user wrote.
	if t.plan.Resume {
		t.run.Recipe = earlier.Recipe
		t.run.Sources = withEarlierSources(t.run.Sources, earlier.Sources)
	}
	return nil
}

// withEarlierSources returns the settings of a resumed job. A value that has not changed keeps its first source.
func withEarlierSources(settings, earlier []recipe.Setting) []recipe.Setting {
	settings = slices.Clone(settings)

	for i, s := range settings {
		isSame := func(other recipe.Setting) bool { return other.Key == s.Key && other.Text() == s.Text() }
		if j := slices.IndexFunc(earlier, isSame); j >= 0 {
			settings[i] = earlier[j]
		}
	}
	return settings
}

// ErrDirInUse is in the chain of Train's error if the output directory has another run.
var ErrDirInUse = errors.New("holds another run")

// begin writes the data, the recipe and the record. The job cannot be rejected after this.
func (t *training) begin(ctx context.Context) (err error) {
	if t.data == nil {
		if t.data, err = t.writeShard(ctx, t.run.Path(run.DataFile)); err != nil {
			return err
		}
	}

	r := t.run
	r.Identity = fmt.Sprintf("%x", recipe.Identity(t.spec, t.plan.Base.Hash, t.data.hash))
	r.TrackingID = t.trackingID()
	r.DataSHA256 = t.data.hash.String()

	if t.plan.HasData() {
		t.describeData(ctx)
	}
	if t.FreeData && t.plan.HasData() {
		if err := t.freeData(ctx); err != nil {
			return err
		}
	}

	t.recordOrigin()
	if r.Files.Recipe, err = run.WriteRecipe(r.Dir, r.Job, t.plan.Recipe, t.spec); err != nil {
		return err
	}
	if err := r.Save(); err != nil {
		return err
	}

	t.begun = true
	t.env.Emit(run.Started{Job: r.Job, Dir: r.Dir})
	return nil
}

// end writes how the run has ended, and returns Train's error.
func (t *training) end(ctx context.Context, err error) error {
	r := t.run
	stoppedAsAsked := t.NoResult && r.State == job.Stopped && err == nil && ctx.Err() == nil
	interrupted := ctx.Err() != nil && errors.Is(err, context.Canceled)

	switch {
	case t.inCluster, stoppedAsAsked:
		// The state is already correct.
	case r.Export != "":
		r.State = t.stateWithResult()
	case r.State == job.Stopped || interrupted:
		r.State = job.Stopped
		err = cmp.Or(err, ErrStopped)
	case err != nil:
		r.State = job.Failed
		r.Error = err.Error()
	}

	saveErr := r.Save()
	return cmp.Or(err, saveErr)
}

// stateWithResult returns the state of a run that has its export.
func (t *training) stateWithResult() job.State {
	r := t.run
	atPause := r.Steps > 0 && r.Steps == t.PauseAfter && !r.EarlyStopped
	if atPause && r.Steps < t.spec.TotalSteps(t.data.train) {
		return job.Paused
	}
	return job.Finished
}

// close ends the protection of the job's inputs, unless a cluster may still run the job, and unlocks the directory.
func (t *training) close(ctx context.Context) {
	if !t.inCluster {
		if err := t.holder.Release(context.WithoutCancel(ctx)); err != nil {
			t.env.Note("pruning the store may keep the inputs of this job: " + err.Error())
		}
	}

	if t.lock != nil {
		_ = t.lock.Close()
	}
}
