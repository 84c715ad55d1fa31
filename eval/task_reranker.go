package eval

import (
	"context"
	"slices"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model/feature/words"
	"carillon/objectives"
	"carillon/predict"
)

func init() {
	addScorer(tasks.Reranker, rerankScorer{})
}

// rerankScorer evaluates a reranker. For each query, it ranks only the documents listed with that query, not the whole
// collection.
type rerankScorer struct {
	withRankings
}

func (rerankScorer) measure(ctx context.Context, m subject, r *Result, _ Options) error {
	queries, err := byQuery(r)
	if err != nil {
		return err
	}

	pairs, collection := rerankerPairs(m, slices.Concat(queries...))
	predictions, err := predict.Formatted(ctx, m.Model, pairs)
	if err != nil {
		return err
	}

	index := words.NewIndex(collection.Texts)
	for _, query := range queries {
		var ranked candidates
		for _, o := range query {
			documents, targets := o.Example.Documents(m.Input.Unit)
			scores := make([]float64, len(documents))
			for i, p := range predictions[:len(documents)] {
				scores[i] = p.Value
				o.Prediction.TextTruncated = o.Prediction.TextTruncated || p.TextTruncated
				ranked.add(collection.IndexOf("", documents[i]), p.Value, targets[i])
			}

			o.Loss = rankingLoss(m.Input.LossType, scores, targets)
			predictions = predictions[len(documents):]
		}

		rank(query, ranked.scores, index.Cosines(query[0].Example.Text, ranked.documentIDs), ranked.gains)
	}
	return nil
}

// rerankerPairs pairs each outcome's query with each of its documents. It also returns the distinct documents.
func rerankerPairs(m subject, outcomes []*Outcome) (pairs []schema.Input, collection predict.TextSet) {
	for _, o := range outcomes {
		documents, _ := o.Example.Documents(m.Input.Unit)
		for _, text := range documents {
			pairs = append(pairs, schema.Input{Text: o.Example.Text, Text2: text, Record: o.Example.Record})
			collection.Add("", text)
		}
	}
	return pairs, collection
}

// candidates holds the documents of one query, with the model's score and the true relevance (gain) of each.
type candidates struct {
	documentIDs   []int
	scores, gains []float64
}

// add adds a document unless it is already present. Several records with the same query may list the same document.
func (c *candidates) add(documentID int, score, gain float64) {
	if slices.Contains(c.documentIDs, documentID) {
		return
	}

	c.documentIDs = append(c.documentIDs, documentID)
	c.scores = append(c.scores, score)
	c.gains = append(c.gains, gain)
}

// rankingLoss returns a reranker's loss for the scores of one query's documents.
func rankingLoss(lossType string, scores, targets []float64) float64 {
	rows := make([]objectives.Row, len(scores))
	for i := range rows {
		rows[i].Outputs = scores[i : i+1]
		rows[i].Target = float32(targets[i])
	}

	objective := job.Objective{TaskType: tasks.Reranker}
	objective.LossType = lossType
	return objectives.OfGroups(objective, []objectives.Group{{Rows: rows}}).Loss
}
