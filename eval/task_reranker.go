package eval

import (
	"context"
	"slices"

	"carillon/internal/data/schema"
	"carillon/internal/model/feature/words"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/objectives"
	"carillon/predict"
)

func init() {
	addScorer(tasks.Reranker, rerankScorer{})
}

// rerankScorer lets each query rank the documents of its own records.
type rerankScorer struct {
	withRankings
}

func (rerankScorer) measure(ctx context.Context, m subject, r *Result, _ Options) error {
	queries, err := byQuery(r)
	if err != nil {
		return err
	}

	var inputs []schema.Input
	var collection predict.TextSet
	for _, o := range slices.Concat(queries...) {
		documents, _ := o.Example.Documents(m.Input.Unit)
		for _, text := range documents {
			inputs = append(inputs, schema.Input{Text: o.Example.Text, Text2: text, Record: o.Example.Record})
			collection.Add("", text)
		}
	}

	predictions, err := predict.Formatted(ctx, m.Model, inputs)
	if err != nil {
		return err
	}

	index := words.NewIndex(collection.Texts)
	for _, query := range queries {
		var numbers []int
		var scores, gains []float64

		for _, o := range query {
			documents, targets := o.Example.Documents(m.Input.Unit)

			var recordScores []float64
			for i, p := range predictions[:len(documents)] {
				recordScores = append(recordScores, p.Value)
				o.Prediction.TextTruncated = o.Prediction.TextTruncated || p.TextTruncated

				// A document is ranked once, even if several triplets repeat it.
				if n := collection.Add("", documents[i]); !slices.Contains(numbers, n) {
					numbers = append(numbers, n)
					scores = append(scores, p.Value)
					gains = append(gains, targets[i])
				}
			}

			o.Loss = rankingLoss(m.Input.LossType, recordScores, targets)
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

	objective := job.Objective{TaskType: tasks.Reranker, LossType: lossType}
	return objectives.OfGroups(objective, []objectives.Group{{Rows: rows}}).Loss
}
