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
	// measure fills in the prediction and the loss of each outcome that is not left out, or leaves it out with a
	// reason.
	measure(ctx context.Context, m subject, r *Result, o Options) error
	// score adds the task's metrics to s, which has the counts and the loss. At least one outcome is measured.
	score(r *Result, s *metrics.Scores)
	// scorePredictions adds only the metrics that need neither losses nor probabilities, which a baseline does
	// not have.
	scorePredictions(r *Result, s *metrics.Scores)
}

// subject is a model under evaluation. The model is a copy that forData has adapted to the data.
type subject struct {
	*predict.Model
	data *Data
}

var scorers = map[tasks.Task]scorer{}

// addScorer registers the scorer of a task.
func addScorer(task tasks.Task, s scorer) {
	scorers[task] = s
}

// scorerOf returns the scorer of a task. A model with an unknown task is refused when it is opened.
func scorerOf(task tasks.Task) scorer {
	s, ok := scorers[task]
	if !ok {
		panic(fmt.Sprintf("task_type %q has no scorer", task))
	}
	return s
}
