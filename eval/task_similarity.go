package eval

import (
	"context"
	"maps"
	"slices"

	"carillon/data/schema"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model/feature/words"
	"carillon/predict"
)

func init() {
	addScorer(tasks.Similarity, cosineScorer{})
}

// cosineScorer compares the cosine similarity of two texts with their true score. The cosine is first mapped to the
// range of the scores in the training data, such as 0 to 5.
type cosineScorer struct{}

func (cosineScorer) measure(ctx context.Context, m subject, r *Result, _ Options) error {
	if err := checkTexts(r); err != nil {
		return err
	}

	var inputs []schema.Input
	var both []string
	for _, o := range r.measured() {
		inputs = append(inputs, schema.Input{Text: o.Example.Text, Text2: o.Example.Text2})
		both = append(both, o.Example.Text, o.Example.Text2)
	}

	predictions, err := predict.Formatted(ctx, m.Model, inputs)
	if err != nil {
		return err
	}

	index := words.NewIndex(both)
	for i, o := range r.measured() {
		o.Prediction = predictions[i]
		o.target = o.Example.Value
		o.Loss = m.Input.Unit.Loss(squaredError(o.Prediction.Value, o.target))
		o.Tokens = 1

		second := 2*i + 1 // the index of the pair's second text
		cosine := index.Cosines(o.Example.Text, []int{second})[0]
		o.setBaseline(metrics.TFIDF, baselineOutput{prediction: predict.Prediction{Value: cosine}})
	}
	return nil
}

func (c cosineScorer) score(r *Result, s *metrics.Scores) { c.scorePredictions(r, s) }

func (cosineScorer) scorePredictions(r *Result, s *metrics.Scores) {
	numberScorer{}.scorePredictions(r, s)
	maps.DeleteFunc(s.Values, func(key string, _ float64) bool { return !slices.Contains(r.Task.Metrics(), key) })
}

func (cosineScorer) trivial(r *Result) (trivial, bool) {
	return trivial{name: untunedName, result: r.Untuned, evidence: []string{metrics.Spearman}}, r.Untuned != nil
}
