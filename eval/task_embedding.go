package eval

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"gonum.org/v1/gonum/floats"

	"carillon/internal/data/schema"
	"carillon/internal/model/feature/words"
	"carillon/job"
	"carillon/job/tasks"
)

var _ = addScorer(tasks.Embedding, retrievalScorer{})

// retrievalScorer lets each query rank the documents of all records, as InformationRetrievalEvaluator of sentence-transformers
// does. A text with a class is both a query and a document, and the other texts of its class are relevant.
type retrievalScorer struct{ withRankings }

// collection is the documents of an evaluation.
type collection struct {
	textSet
	byClass map[string][]int
}

// addRecord adds the documents of an example, unless it has them. It returns those that are relevant, as far as they were added.
func (c *collection) addRecord(x schema.Example, prompts job.Prompts) (relevant []int) {
	_, prompt := x.Prompts(prompts)
	if x.Type == schema.TypeClassification {
		if n := c.add(prompt, x.Text); !slices.Contains(c.byClass[x.Label], n) {
			c.byClass[x.Label] = append(c.byClass[x.Label], n)
		}
		return c.byClass[x.Label]
	}
	for _, text := range slices.Concat(x.Positives, x.Negatives) {
		relevant = append(relevant, c.add(prompt, text))
	}
	return relevant[:len(x.Positives)]
}

func (retrievalScorer) measure(ctx context.Context, m *Model, r *Result, _ Options) error {
	queries, err := r.byQuery()
	if err != nil {
		return err
	}
	c := collection{byClass: map[string][]int{}}
	for _, o := range r.measured() {
		c.addRecord(o.Example, m.prompts())
	}
	documents := c.plain
	anchors := make([]int, len(queries))
	for i, query := range queries {
		prompt, _ := query[0].Example.Prompts(m.prompts())
		anchors[i] = c.add(prompt, query[0].Example.Text)
	}
	vectors, cut, err := c.embed(ctx, m)
	if err != nil {
		return err
	}
	index := words.NewIndex(documents)
	for i := 0; i < len(queries) && ctx.Err() == nil; i++ {
		query := queries[i]
		text := c.plain[anchors[i]]
		gainOf := make([]float64, len(documents))
		for _, o := range query {
			for _, n := range c.addRecord(o.Example, m.prompts()) {
				gainOf[n] = 1
			}
			o.Prediction.TextTruncated = cut[anchors[i]] || c.hasCut(o.Example, m.prompts(), cut)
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
		slices.ContainsFunc(slices.Concat(x.Positives, x.Negatives), func(text string) bool { return cut[c.add(prompts.Document, text)] })
}

// predict embeds each text after the default prompt.
func (retrievalScorer) predict(ctx context.Context, m *Model, inputs []schema.Input, _ PredictOptions) (all []Prediction, _ error) {
	inputs = slices.Clone(inputs)
	for i, in := range inputs {
		if in.Text2 != "" {
			return nil, job.BadInput(fmt.Errorf("%s: %s embeds one text, not two; set input to its column", in.From, m.Name))
		}
		inputs[i].Text = m.prompts().Apply(m.prompts().Default, in.Text)
	}
	vectors, cut, err := m.finiteOutputs(ctx, inputs)
	for i, vector := range vectors {
		all = append(all, Prediction{Vector: vector, TextTruncated: cut[i]})
	}
	return all, err
}

func (retrievalScorer) describe(p Prediction, _ []string) string {
	return strings.ReplaceAll(fmt.Sprintf("%.7g", p.Vector), " ", ",")
}

func (s retrievalScorer) fields(p Prediction, _ []string) []newField {
	return []newField{{"embedding", json.RawMessage(s.describe(p, nil))}}
}
