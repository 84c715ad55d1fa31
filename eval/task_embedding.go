package eval

import (
	"context"
	"slices"

	"gonum.org/v1/gonum/floats"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model/feature/words"
	"carillon/predict"
)

func init() {
	addScorer(tasks.Embedding, retrievalScorer{})
}

// retrievalScorer evaluates an embedding model. For each query, it ranks the documents of all records, as
// InformationRetrievalEvaluator of sentence-transformers does. With classification data, every text serves both as a
// query and as a document, and the documents relevant to it are the other texts of its class.
type retrievalScorer struct{ withRankings }

// collection holds the documents of an evaluation.
type collection struct {
	predict.TextSet
	byClass map[string][]int // the indexes of each class's texts
}

// addRecord adds an example's documents to the collection, and returns the indexes of the relevant documents. These
// are the example's positives or, for a text with a class, all texts of that class that were added so far. Adding
// an example a second time changes nothing, and so serves as a lookup.
func (c *collection) addRecord(x schema.Example, prompts job.Prompts) (relevant []int) {
	_, prompt := x.Prompts(prompts)
	if x.Type == schema.TypeClassification {
		n := c.Add(prompt, x.Text)
		if !slices.Contains(c.byClass[x.Label], n) {
			c.byClass[x.Label] = append(c.byClass[x.Label], n)
		}
		return c.byClass[x.Label]
	}

	for _, text := range x.Positives {
		relevant = append(relevant, c.Add(prompt, text))
	}
	for _, text := range x.Negatives {
		c.Add(prompt, text)
	}
	return relevant
}

func (retrievalScorer) measure(ctx context.Context, m subject, r *Result, _ Options) error {
	queries, err := byQuery(r)
	if err != nil {
		return err
	}

	prompts := m.Embedder().Prompts()
	c := collection{byClass: map[string][]int{}}
	for _, o := range r.measured() {
		c.addRecord(o.Example, prompts)
	}
	documents := c.Texts

	// Append the queries to the collection, so that one call embeds everything. anchors[i] is the index of query i.
	anchors := make([]int, len(queries))
	for i, query := range queries {
		prompt, _ := query[0].Example.Prompts(prompts)
		anchors[i] = c.Add(prompt, query[0].Example.Text)
	}

	vectors, cut, err := c.Embed(ctx, m.Model)
	if err != nil {
		return err
	}

	index := words.NewIndex(documents)
	for i, query := range queries {
		if err := ctx.Err(); err != nil {
			return err
		}

		gainOf := make([]float64, len(documents))
		for _, o := range query {
			relevant := c.addRecord(o.Example, prompts) // The record is already in c, so this only looks it up.
			for _, n := range relevant {
				gainOf[n] = 1
			}
			o.Prediction.TextTruncated = cut[anchors[i]] || c.hasCut(o.Example, prompts, cut)
		}

		// Score every document against the query. The query's own text may be among the documents, so skip it.
		text := c.Texts[anchors[i]]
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

// hasCut reports whether one of a record's documents was truncated. They are all in c, so Add only looks them up.
func (c *collection) hasCut(x schema.Example, prompts job.Prompts, cut []bool) bool {
	if x.Type != schema.TypeRetrieval {
		return false
	}

	isCut := func(text string) bool { return cut[c.Add(prompts.Document, text)] }
	return slices.ContainsFunc(slices.Concat(x.Positives, x.Negatives), isCut)
}
