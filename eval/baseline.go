package eval

import (
	"regexp"
	"slices"
	"strings"

	"carillon/metrics"
	"carillon/predict"
)

// baseline is a simple predictor with which the model is compared. ok is false if it has no prediction for the record.
type baseline func(*Outcome) (out baselineOutput, ok bool)

// baselineOutput is what a baseline gives for one record.
type baselineOutput struct {
	prediction predict.Prediction
	ranking    metrics.Values // the metrics of the record's query, if the task ranks documents
}

// column returns the baseline whose predictions are in a column of the records.
func column(name string) baseline {
	return func(o *Outcome) (baselineOutput, bool) {
		x, ok := o.Example.AnsweredBy(name)
		p := predict.Prediction{Class: x.Label, Value: x.Value, Labels: x.Labels, Answer: x.Completion}
		return baselineOutput{prediction: p}, ok
	}
}

// storedBaseline returns a baseline whose outputs were computed earlier, and stored in the outcomes.
func storedBaseline(kind metrics.BaselineKind) baseline {
	return func(o *Outcome) (baselineOutput, bool) {
		p, ok := o.baselines[kind]
		return p, ok
	}
}

// pairWith prepares a paired comparison of the model (ours) with a baseline (theirs). Both results contain the same records:
// those on which the model was scored, and for which the baseline has a prediction.
func pairWith(r *Result, b baseline) (ours, theirs *Result) {
	ours = &Result{Task: r.Task, Labels: r.Labels, predictionsOnly: true}
	theirs = &Result{Task: r.Task, Labels: r.Labels, predictionsOnly: true}

	for _, o := range r.measured() {
		out, ok := b(o)
		if !ok {
			continue
		}

		other := *o
		other.Prediction = out.prediction
		other.ranking = out.ranking
		other.Answered = true

		ours.Outcomes = append(ours.Outcomes, *o)
		theirs.Outcomes = append(theirs.Outcomes, other)
	}
	return ours, theirs
}

// hasPrediction reports whether a measured outcome has a prediction. A language model may have only a loss.
func (r *Result) hasPrediction(o *Outcome) bool {
	return o.Answered || !r.Task.PredictsTokens() || r.Task.ComparesAnswers()
}

// scoreBaselines adds the scores of the baselines that need no fitting: the baseline column, TF-IDF similarity,
// and answers that are copied from the prompt.
func scoreBaselines(r *Result, s *metrics.Scores) {
	scoresOf := func(b baseline) metrics.Scores {
		_, theirs := pairWith(r, b)
		return theirs.Scores()
	}

	if r.Baseline != "" {
		scores := scoresOf(column(r.Baseline))
		s.Baseline = &metrics.Baseline{Column: r.Baseline, Examples: scores.Examples, Values: scores.Values}
	}
	if _, ok := r.measured()[0].baselines[metrics.TFIDF]; ok && r.Task.HasGroups() {
		s.TFIDF = scoresOf(storedBaseline(metrics.TFIDF)).Values
	}
	if s.Answers > 0 {
		s.CopyInput = scoresOf(copyInput).Values
		if slices.ContainsFunc(r.measured(), hasSecondSentence) {
			s.FirstSentence = scoresOf(firstSentence).Values
		}
	}
}

// copyInput is the baseline that answers with the prompt itself.
func copyInput(o *Outcome) (baselineOutput, bool) {
	p := predict.Prediction{Answer: o.Example.Given()}
	return baselineOutput{prediction: p}, o.Answered
}

// noAnswer is the baseline that takes every question for unanswerable.
func noAnswer(o *Outcome) (baselineOutput, bool) { return baselineOutput{}, o.Answered }

// sentenceEnd matches up to the end of a sentence. A leading number, as in "4.1. The", is not a sentence.
var sentenceEnd = regexp.MustCompile(`\pL.*?(?:[.!?]["')”’]*\s|[。！？])`)

// firstSentence is the baseline that answers with the first sentence of the prompt.
func firstSentence(o *Outcome) (baselineOutput, bool) {
	text := o.Example.Given()
	if at := sentenceEnd.FindStringIndex(text); at != nil {
		text = text[:at[1]]
	}

	p := predict.Prediction{Answer: strings.TrimSpace(text)}
	return baselineOutput{prediction: p}, o.Answered
}

// hasSecondSentence reports whether the model has answered a prompt that is longer than one sentence.
func hasSecondSentence(o *Outcome) bool {
	if !o.Answered {
		return false
	}

	first, _ := firstSentence(o)
	return first.prediction.Answer != strings.TrimSpace(o.Example.Given())
}
