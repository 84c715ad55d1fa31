package eval

import (
	"context"
	"fmt"

	"carillon/internal/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

var _ = addScorer(tasks.MaskedLM, maskedScorer{})

// maskedScorer scores a model that predicts masked tokens. It has a loss, but makes no prediction for a text.
type maskedScorer struct{ tokenScorer }

func (maskedScorer) predict(_ context.Context, m *Model, _ []schema.Input, _ PredictOptions) ([]Prediction, error) {
	err := fmt.Errorf("the model is for task_type %s: it fills in masked tokens, and predicts neither a class nor an answer", m.Task)
	return nil, job.BadInput(err)
}
