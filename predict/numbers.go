package predict

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// numberPredictor predicts one number for a text.
type numberPredictor struct{ withHead }

func (numberPredictor) decode(_ schema.Input, outputs []float64, _ []string) Prediction {
	return Prediction{Value: outputs[0], Outputs: outputs}
}

func (numberPredictor) describe(p Prediction, _ []string) string {
	return strconv.FormatFloat(p.Value, 'f', -1, 32)
}

func (numberPredictor) fields(p Prediction, _ []string) []Field {
	return []Field{{Name: "prediction", Value: p.Value}}
}

// relevancePredictor runs a head whose only output serves to rank texts, as in a reranker.
type relevancePredictor struct{}

func (relevancePredictor) predict(ctx context.Context, m *Model, inputs []schema.Input, _ Options) (all []Prediction, _ error) {
	outputs, cut, err := finiteOutputs(ctx, m, inputs)
	if err != nil {
		return nil, err
	}

	for i, row := range outputs {
		all = append(all, Prediction{Value: row[0], TextTruncated: cut[i]})
	}
	return all, nil
}

func (relevancePredictor) describe(p Prediction, _ []string) string {
	return numberPredictor{}.describe(p, nil)
}

func (relevancePredictor) fields(p Prediction, _ []string) []Field {
	return []Field{{Name: "score", Value: p.Value}}
}

// Rerank returns the score of each document for a query, as a logit in Prediction.Value. The model must be a
// reranker, or a published cross-encoder with one output.
func (m *Model) Rerank(ctx context.Context, query string, documents ...string) ([]Prediction, error) {
	if err := m.CheckOpen(); err != nil {
		return nil, err
	}

	// A published cross-encoder has one output, so it opens as a regression model. Unlike a regression model that
	// Carillon has trained, it does not record the format of its training data.
	isPublished := m.Task == tasks.Regression && m.Input.Dataset == nil
	if m.Task != tasks.Reranker && !isPublished {
		return nil, job.BadInput(fmt.Errorf("%s is for task_type %s; expected a %s", m.Name, m.Task, tasks.Reranker))
	}
	if strings.TrimSpace(query) == "" {
		return nil, job.BadInput(errors.New("the query is empty"))
	}

	inputs := make([]schema.Input, len(documents))
	for i, text := range documents {
		inputs[i].Text = query
		inputs[i].Text2 = text
		inputs[i].From = fmt.Sprint("document ", i+1)
		if strings.TrimSpace(text) == "" {
			return nil, job.BadInput(fmt.Errorf("%s is empty", inputs[i].From))
		}
	}

	return relevancePredictor{}.predict(ctx, m, inputs, Options{})
}
