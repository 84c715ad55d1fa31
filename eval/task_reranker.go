package eval

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/internal/data/schema"
	"carillon/internal/model/feature/words"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/objectives"
)

var _ = addScorer(tasks.Reranker, rerankScorer{})

// rerankScorer lets each query rank the documents of its own records.
type rerankScorer struct {
	withScore
	withRankings
}

func (s rerankScorer) measure(ctx context.Context, m *Model, r *Result, _ Options) error {
	queries, err := r.byQuery()
	if err != nil {
		return err
	}
	var inputs []schema.Input
	var collection textSet
	for _, o := range slices.Concat(queries...) {
		documents, _ := o.Example.Documents(m.Input.Unit)
		for _, text := range documents {
			inputs = append(inputs, schema.Input{Text: o.Example.Text, Text2: text, Record: o.Example.Record})
			collection.add("", text)
		}
	}
	predictions, err := s.predict(ctx, m, inputs, PredictOptions{})
	if err != nil {
		return err
	}
	index := words.NewIndex(collection.plain)
	for _, query := range queries {
		var numbers []int
		var scores, gains []float64
		for _, o := range query {
			documents, targets := o.Example.Documents(m.Input.Unit)
			var own []float64
			for i, p := range predictions[:len(documents)] {
				own = append(own, p.Value)
				o.Prediction.TextTruncated = o.Prediction.TextTruncated || p.TextTruncated
				if n := collection.add("", documents[i]); !slices.Contains(numbers, n) { // triplets repeat their positive
					numbers = append(numbers, n)
					scores = append(scores, p.Value)
					gains = append(gains, targets[i])
				}
			}
			o.Loss = rankingLoss(m.Input.LossType, own, targets)
			predictions = predictions[len(documents):]
		}
		rank(query, scores, index.Cosines(query[0].Example.Text, numbers), gains)
	}
	return nil
}

// rankingLoss returns a reranker's loss for the scores of one query's documents.
func rankingLoss(lossType string, scores, targets []float64) float64 {
	rows := make([]objectives.Row, len(scores))
	for i := range rows {
		rows[i].Outputs = scores[i : i+1]
		rows[i].Target = float32(targets[i])
	}
	return objectives.OfGroups(job.Objective{TaskType: tasks.Reranker, LossType: lossType}, []objectives.Group{{Rows: rows}}).Loss
}

// Rerank returns the score of each document for a query, as a logit in Prediction.Value. The model must be a reranker, or a
// published cross-encoder with one output.
func (m *Model) Rerank(ctx context.Context, query string, documents ...string) ([]Prediction, error) {
	if err := m.checkOpen(); err != nil {
		return nil, err
	}
	if isPublished := m.Task == tasks.Regression && m.Input.Dataset == nil; m.Task != tasks.Reranker && !isPublished {
		return nil, job.BadInput(fmt.Errorf("%s is for task_type %s; expected a %s", m.Name, m.Task, tasks.Reranker))
	}
	if strings.TrimSpace(query) == "" {
		return nil, job.BadInput(errors.New("the query is empty"))
	}
	inputs := make([]schema.Input, len(documents))
	for i, text := range documents {
		inputs[i].Text, inputs[i].Text2, inputs[i].From = query, text, fmt.Sprint("document ", i+1)
		if strings.TrimSpace(text) == "" {
			return nil, job.BadInput(fmt.Errorf("%s is empty", inputs[i].From))
		}
	}
	return withScore{}.predict(ctx, m, inputs, PredictOptions{})
}
