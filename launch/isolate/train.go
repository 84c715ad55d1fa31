package isolate

import (
	"context"
	"errors"
	"fmt"

	"carillon/cluster/client"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/launch"
	"carillon/launch/plan"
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

	// Cluster, unless it is nil, receives the job, and Train returns after submitting it. A job that is Planned.Fitted
	// is then only planned.
	Cluster *client.Target
	// Owner is the job's owner in Cluster: see client.Client.For.
	Owner string
	// Attach fetches and evaluates the result of a job that was submitted to Cluster earlier.
	Attach bool
}

// Planned is what was chosen for a job, before it trains.
type Planned struct {
	Recipe    recipe.Recipe // the recipe to resume with, which has the multiplied learning rate
	Epochs    float64
	BatchSize int  // examples of a step
	Fitted    bool // whether the method runs without nodes, and so not in a cluster
}

// Train plans, trains and evaluates a job as launch.Train does, and saves its predictions. The result is in the recipe's
// output_dir. A full disk is objstore.ErrFull. The job is somebody else's, so it may not use this process's access to MLflow.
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
		if p, err := launch.Resume(ctx, env, j.Recipe, runner); !errors.Is(err, launch.ErrNoRun) {
			return p, err
		}
	}
	if j.Multiplier == 0 || j.Multiplier == 1 {
		return plan.Make(ctx, env, j.Recipe)
	}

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
