package eval

import (
	"context"
	"slices"

	"gonum.org/v1/gonum/floats"

	"carillon/internal/data/schema"
	"carillon/internal/model/feature/words"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/predict"
)

var _ = addScorer(tasks.Embedding, retrievalScorer{})

// retrievalScorer lets each query rank the documents of all records, as InformationRetrievalEvaluator of sentence-transformers
// does. A text with a class is both a query and a document, and the other texts of its class are relevant.
type retrievalScorer struct{ withRankings }

// collection is the documents of an evaluation.
type collection struct {
	predict.TextSet
	byClass map[string][]int
}

// addRecord adds the documents of an example, unless it has them. It returns those that are relevant, as far as they were added.
func (c *collection) addRecord(x schema.Example, prompts job.Prompts) (relevant []int) {
	_, prompt := x.Prompts(prompts)
	if x.Type == schema.TypeClassification {
		if n := c.Add(prompt, x.Text); !slices.Contains(c.byClass[x.Label], n) {
			c.byClass[x.Label] = append(c.byClass[x.Label], n)
		}
		return c.byClass[x.Label]
	}
	for _, text := range slices.Concat(x.Positives, x.Negatives) {
		relevant = append(relevant, c.Add(prompt, text))
	}
	return relevant[:len(x.Positives)]
}

func (retrievalScorer) measure(ctx context.Context, m subject, r *Result, _ Options) error {
	queries, err := r.byQuery()
	if err != nil {
		return err
	}
	c := collection{byClass: map[string][]int{}}
	for _, o := range r.measured() {
		c.addRecord(o.Example, m.Embedder().Prompts())
	}
	documents := c.Texts
	anchors := make([]int, len(queries))
	for i, query := range queries {
		prompt, _ := query[0].Example.Prompts(m.Embedder().Prompts())
		anchors[i] = c.Add(prompt, query[0].Example.Text)
	}
	vectors, cut, err := c.Embed(ctx, m.Model)
	if err != nil {
		return err
	}
	index := words.NewIndex(documents)
	for i := 0; i < len(queries) && ctx.Err() == nil; i++ {
		query := queries[i]
		text := c.Texts[anchors[i]]
		gainOf := make([]float64, len(documents))
		for _, o := range query {
			for _, n := range c.addRecord(o.Example, m.Embedder().Prompts()) {
				gainOf[n] = 1
			}
			o.Prediction.TextTruncated = cut[anchors[i]] || c.hasCut(o.Example, m.Embedder().Prompts(), cut)
		}
		var others []int
		var scores, gains []float64
		for n, document := range documents {
			if document != text {
				others = append(others, n)
				gains = append(gains, gainOf[n])
				scores = append(scores, floats.Dot(vectors[anchors[i]], vectors[n])/tasks.CosineTemperature)
			}
		}
		for _, o := range query {
			o.Loss = rankingLoss(job.SoftmaxLoss, scores, gains)
		}
		rank(query, scores, index.Cosines(text, others), gains)
	}
	return ctx.Err()
}

// hasCut reports whether one of a record's own documents was truncated.
func (c *collection) hasCut(x schema.Example, prompts job.Prompts, cut []bool) bool {
	return x.Type == schema.TypeRetrieval &&
		slices.ContainsFunc(slices.Concat(x.Positives, x.Negatives), func(text string) bool { return cut[c.Add(prompts.Document, text)] })
}
