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
	Name       job.ID
	Recipe     recipe.Recipe
	Resume     bool           // continue from a checkpoint, if there is one
	Multiplier float64        // of the learning rate that would be chosen; 0 is 1
	Cluster    *client.Target // nil: train on this machine. Else only submit the job, unless it is Planned.Fitted
	Owner      string         // with Cluster: see client.Client.For
	Attach     bool           // with Cluster: fetch and evaluate the result of the job that was submitted
}

// Planned is what was chosen for a job, before it trains.
type Planned struct {
	Recipe    recipe.Recipe // to resume with: it has the multiplied learning rate
	Epochs    float64
	BatchSize int  // examples of a step
	Fitted    bool // only this machine can train it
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
	if err == nil {
		err = w.checkClasses(p.Spec.Objective)
	}
	if err != nil {
		return err
	}
	planned := &Planned{
		Recipe:    p.Recipe,
		Epochs:    p.Spec.NumEpochs,
		BatchSize: p.Spec.Lanes * p.Spec.MicroBatchSize,
		Fitted:    p.Spec.IsFitted(),
	}
	if err := s.send(message{Planned: planned}); err != nil || planned.Fitted && j.Cluster != nil {
		return err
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
