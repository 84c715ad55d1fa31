package eval

import (
	"context"
	"fmt"

	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// scorer measures and scores the models of one task. Each task registers its scorer in the file task_NAME.go.
type scorer interface {
	// measure runs the model, and fills in the prediction and the loss of each outcome in r.measured(). If it
	// cannot measure a record, it sets the outcome's LeftOut instead.
	measure(ctx context.Context, m subject, r *Result, options Options) error
	// score adds the task's metrics to s, which already contains the counts and the loss. r.measured() is not empty.
	score(r *Result, s *metrics.Scores)
	// scorePredictions adds only the metrics that follow from the predictions alone, such as accuracy. It is used
	// for baselines, which have no losses or probabilities.
	scorePredictions(r *Result, s *metrics.Scores)
}

// subject is a model under evaluation, with its data. The model is a copy that uses the data's input format.
type subject struct {
	*predict.Model
	data *Data
}

var scorers = map[tasks.Task]scorer{}

// addScorer registers the scorer of a task.
func addScorer(task tasks.Task, s scorer) {
	scorers[task] = s
}

// scorerOf returns the scorer of a task. It panics on an unknown task, which opening a model has already ruled out.
func scorerOf(task tasks.Task) scorer {
	s, ok := scorers[task]
	if !ok {
		panic(fmt.Sprintf("task_type %q has no scorer", task))
	}
	return s
}
