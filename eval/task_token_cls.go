package eval

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"gonum.org/v1/gonum/floats"

	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

func init() {
	addScorer(tasks.TokenCls, wordScorer{})
}

// wordScorer scores a model that predicts a label for each word.
type wordScorer struct{ withLabelLists }

// loss returns the cross-entropy of an outcome's words, summed. It leaves out those with an unknown label.
func (wordScorer) loss(o *Outcome, labels []string) (sum float64, words int) {
	n := len(labels)
	for i, label := range o.labels {
		if class := slices.Index(labels, label); class >= 0 {
			sum += metrics.ExampleLoss(o.Prediction.Outputs[i*n:][:n], float64(class))
			words++
		}
	}
	return sum, words
}

// constant gives every word the most common label. With entity tags that is usually O, so it finds no entity.
func (wordScorer) constant(r *Result) trivial {
	all := r.allLabels()
	counts := make([]float64, len(all))
	for _, o := range r.measured() {
		for _, label := range o.labels {
			counts[slices.Index(all, label)]++
		}
	}
	commonest := all[floats.MaxIdx(counts)]

	logits := make([]float64, len(r.Labels))
	for i := range logits {
		logits[i] = math.Log(counts[i] + pseudoCount)
	}

	result := withPredictions(r, func(o *Outcome) predict.Prediction {
		return predict.Prediction{
			Labels:  slices.Repeat([]string{commonest}, len(o.labels)),
			Outputs: slices.Repeat(logits, len(o.labels)),
		}
	})

	evidence := []string{metrics.Usual(r.Task, r.Labels).Key}
	return trivial{
		name:     fmt.Sprintf("always answering %q", commonest),
		result:   result,
		evidence: evidence,
		ceiling:  crossEntropyCeiling(len(r.Labels)),
	}
}

func (t wordScorer) score(r *Result, s *metrics.Scores) {
	t.scorePredictions(r, s)
	if metrics.MarkEntities(r.Labels) {
		s.Values.Set(metrics.CharSpanF1, charSpanF1(r))
	}
}

// charSpanF1 scores the predicted entities by their characters. Unlike seqeval, it notices an entity that ends inside a word.
func charSpanF1(r *Result) float64 {
	outcomes := r.measured()
	truth := make([][]metrics.Span, len(outcomes))
	predicted := make([][]metrics.Span, len(outcomes))

	for i, o := range outcomes {
		starts := []int{0} // The text has a space after each word.
		for k, word := range o.Example.Words {
			starts = append(starts, starts[k]+utf8.RuneCountInString(word)+1)
		}

		for _, s := range metrics.Entities(o.labels) {
			truth[i] = append(truth[i], metrics.Span{Type: s.Type, From: starts[s.From], To: starts[s.To] - 1})
		}
		for _, e := range o.Prediction.Entities {
			predicted[i] = append(predicted[i], metrics.Span{Type: e.Type, From: e.Start, To: e.End})
		}
	}

	_, tallies := metrics.TallySpans(truth, predicted)
	return tallies.Sum().Score().F1
}

func (wordScorer) scorePredictions(r *Result, s *metrics.Scores) {
	var truth, predicted [][]metrics.Span
	right := 0
	for _, o := range r.measured() {
		truth = append(truth, metrics.Spans(o.labels, r.Labels))
		predicted = append(predicted, metrics.Spans(o.Prediction.Labels, r.Labels))

		for i, label := range o.labels {
			s.Tokens++
			if label == o.Prediction.Labels[i] {
				right++
			}
		}
	}

	s.Labels, s.Tallies = metrics.TallySpans(truth, predicted)
	s.Values.Set(metrics.Accuracy, float64(right)/float64(s.Tokens))
	s.Values.Set(metrics.MacroF1, s.Tallies.MacroF1())
	if metrics.MarkEntities(r.Labels) {
		setMicroAverages(s, metrics.EntityF1)
	}
}

func (wordScorer) mistake(o *Outcome, labels []string) (expected, output string) {
	entities := func(tags []string) string {
		var all []string
		for _, s := range metrics.Spans(tags, labels) {
			all = append(all, s.Type+" "+strings.Join(o.Example.Words[s.From:s.To], " "))
		}
		return shorten(listOrNone(all))
	}

	return entities(o.labels), entities(o.Prediction.Labels)
}
