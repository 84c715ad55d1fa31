package isolate

import (
	"context"
	"errors"
	"fmt"

	"carillon/cluster/client"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/launch"
	"carillon/plan"
	"carillon/run"
)

// Job is a job for Worker.Train.
type Job struct {
	Name   job.ID
	Recipe recipe.Recipe
	// Resume continues the job from a checkpoint, if there is one.
	Resume bool
	// Multiplier scales the learning rate that would otherwise be chosen. 0 means 1.
	Multiplier float64

	// Cluster is where the job is submitted, or nil to train locally. Train does not wait for a submitted job.
	// A job that only fits a linear model cannot run in a cluster. It is planned, but not submitted.
	Cluster *client.Target
	// Owner is the user on whose behalf the job is submitted to Cluster. "" means the user of the connection.
	Owner string
	// Attach fetches and evaluates the result of a job that was submitted to Cluster earlier.
	Attach bool
}

// Planned holds the settings that were chosen for a job. Train reports them before training starts.
type Planned struct {
	Recipe    recipe.Recipe // the recipe for resuming the job, with Job.Multiplier applied
	Epochs    float64
	BatchSize int  // the number of examples per step
	Fitted    bool // whether the method only fits a linear model, which cannot be done in a cluster
}

// Train plans, trains and evaluates a job as launch.Train does, and saves its predictions. The result is in the recipe's
// output_dir. If the disk is full, the error matches objstore.ErrFull. Train refuses a recipe that reports to MLflow,
// because an untrusted job must not use the credentials of this process.
func (w Worker) Train(ctx context.Context, j Job, onPlan func(Planned)) error {
	if problem := recipe.RemoteProblem("report_to", j.Recipe.Spec()); problem != "" {
		return job.BadInput(errors.New("report_to: " + problem))
	}

	_, err := w.run(ctx, request{Train: &j}, j.Recipe.Spec().OutputDir, onPlan)
	return err
}

func (j Job) train(ctx context.Context, w Worker, s *sender) error {
	var runner launch.Runner = launch.Local{}
	if j.Cluster != nil {
		c, err := j.Cluster.Dial()
		if err != nil {
			return err
		}
		defer c.Close()
		runner = launch.Cluster{Client: c.For(j.Owner), KeepRunning: true, UniqueName: true, NoWait: !j.Attach, Attach: j.Attach}
	}

	p, err := j.plan(ctx, w.Env, runner)
	if err != nil {
		return err
	}
	if err := w.checkClasses(p.Spec.Objective); err != nil {
		return err
	}

	planned := &Planned{
		Recipe:    p.Recipe,
		Epochs:    p.Spec.NumEpochs,
		BatchSize: p.Spec.Lanes * p.Spec.MicroBatchSize,
		Fitted:    p.Spec.IsFitted(),
	}
	if err := s.send(message{Planned: planned}); err != nil {
		return err
	}
	if planned.Fitted && j.Cluster != nil {
		return nil
	}

	if !j.Attach {
		p.Announce(w.Env)
	}
	_, err = launch.Train(ctx, w.Env, p, launch.Options{Runner: runner, SavePredictions: true, FreeData: true})
	return err
}

func (j Job) plan(ctx context.Context, env run.Env, runner launch.Runner) (*plan.Plan, error) {
	j.Recipe.Name = j.Name
	if j.Resume {
		p, err := launch.Resume(ctx, env, j.Recipe, runner)
		if !errors.Is(err, launch.ErrNoRun) {
			return p, err
		}
		// There is nothing to resume, so plan a new job.
	}

	if j.Multiplier == 0 || j.Multiplier == 1 {
		return plan.Make(ctx, env, j.Recipe)
	}

	// Plan the job once without events, to find the learning rate that the multiplier applies to.
	quiet := env
	quiet.OnEvent = nil
	unscaled, err := plan.Make(ctx, quiet, j.Recipe)
	if err != nil {
		return nil, err
	}

	recipe, err := j.Recipe.With(fmt.Sprintf("learning_rate=%.6g", j.Multiplier*unscaled.Spec.LearningRate))
	if err != nil {
		return nil, err
	}
	return plan.Make(ctx, env, recipe)
}
