package eval

import (
	"slices"

	"carillon/data"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// withRankings scores a task in which each query orders documents. The records of one query share its ranking.
type withRankings struct{}

// HasOwnLoss reports whether the loss that this package computes for a task may differ from the validation loss
// during training. That is so for embedding models and rerankers. Unlike in training, their loss here does not
// depend on the batch size, the temperature or matryoshka_dims, and omits the queries that cannot be ranked.
func HasOwnLoss(task tasks.Task) bool {
	return task.Output() == tasks.Vector || task == tasks.Reranker
}

// checkTexts returns an error if a record has the wrong number of texts.
func checkTexts(r *Result) error {
	for _, o := range r.measured() {
		if err := data.CheckTexts(r.Task, o.Example); err != nil {
			return job.BadInput(err)
		}
	}
	return nil
}

// byQuery groups the measured outcomes by their query. It returns an error if the records cannot be ranked.
func byQuery(r *Result) (queries [][]*Outcome, err error) {
	var known predict.TextSet
	for _, o := range r.measured() {
		n := known.Add("", o.Example.Text)
		if n == len(queries) {
			queries = append(queries, nil)
		}
		queries[n] = append(queries[n], o)
	}

	if err := checkTexts(r); err != nil {
		return queries, err
	}
	return queries, job.BadInput(data.CheckRankingBaseline(r.Baseline))
}

// rank stores the ranking metrics of the model, of TF-IDF and of a random order in the outcomes of one query.
// scores, tfidf and gains have an element for each document; a gain is the document's true relevance. If all gains
// are equal, every order is equally good, and the outcomes are left out.
func rank(query []*Outcome, scores, tfidf, gains []float64) {
	ours := metrics.OfRanking(scores, gains)
	theirs := metrics.OfRanking(tfidf, gains)
	random := metrics.OfRanking(make([]float64, len(gains)), gains)

	for _, o := range query {
		switch {
		case ours == nil:
			*o = Outcome{Example: o.Example, LeftOut: "no document is relevant to its query"}
		case slices.Min(gains) == slices.Max(gains):
			*o = Outcome{Example: o.Example, LeftOut: "all documents are equally relevant to its query"}
		default:
			o.ranking = ours
			o.setBaseline(metrics.TFIDF, baselineOutput{ranking: theirs})
			o.atRandom = random
			o.documents = len(gains)
			o.Tokens = 1
		}
	}
}

func (w withRankings) score(r *Result, s *metrics.Scores) { w.scorePredictions(r, s) }

func (withRankings) scorePredictions(r *Result, s *metrics.Scores) {
	queries, _ := byQuery(r) // The method measure has already reported any error.
	sums := metrics.Values{}
	for _, query := range queries {
		s.Documents += float64(query[0].documents)
		for key, x := range query[0].ranking {
			sums[key] += x
		}
	}

	s.Documents /= float64(len(queries))
	for key, sum := range sums {
		s.Values.Set(key, sum/float64(len(queries)))
	}
}

func (withRankings) trivial(r *Result) (trivial, bool) {
	if r.Untuned != nil {
		return trivial{name: untunedName, result: r.Untuned, evidence: []string{metrics.NDCG10}}, true
	}

	atRandom := func(o *Outcome) (baselineOutput, bool) { return baselineOutput{ranking: o.atRandom}, true }
	_, random := pairWith(r, atRandom)

	isComparable := r.Metric != metrics.Loss // A random order has no loss.
	return trivial{name: "a random order", result: random, evidence: []string{metrics.NDCG10}}, isComparable
}
