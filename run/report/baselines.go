package report

import (
	"fmt"
	"slices"
	"strings"

	"carillon/internal/hub"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/run"
)

// alternativeLines returns the scores of a classifier's or a regression's cheap alternatives, or says why the user's column is
// not among the alternatives.
func alternativeLines(s metrics.Scores) []string {
	hasColumn := s.Baseline != nil && s.Baseline.Examples > 0
	isColumn := func(c metrics.Comparison) bool { return c.Alternative == metrics.Column }
	if hasColumn && !s.Task.HasHead() && !slices.ContainsFunc(s.Comparisons, isColumn) {
		return []string{fmt.Sprintf("the model is not compared with the column %q: it was not asked to answer these records", s.Baseline.Column)}
	}
	if s.BaselineExamples == 0 {
		return nil
	}

	var scores []string
	for _, c := range s.Comparisons {
		if c.Alternative == metrics.Frozen || c.Alternative == metrics.TFIDF {
			metric := metrics.Named(c.Metric)
			scores = append(scores, fmt.Sprintf("%s gives %s %s", c.Name, metric.Name, metric.Format(c.Baseline)))
		}
	}
	return []string{fmt.Sprintf("fitted to %d training examples, %s", s.BaselineExamples, strings.Join(scores, ", and "))}
}

// verdictLines returns the verdict, if there is one.
func verdictLines(s metrics.Scores) []string {
	if s.Verdict() == "" {
		return nil
	}
	return []string{s.Verdict()}
}

// adviseAlternative says how to get the strongest alternative, if it has a better score than the model. Otherwise it returns nil.
func (t Training) adviseAlternative() *run.Advice {
	if t.Scores == nil || t.Scores.Strongest().Gain() >= 0 {
		return nil
	}

	strongest := t.Scores.Strongest().Alternative
	switch {
	case strongest == metrics.Frozen:
		return &run.Advice{Text: "The linear model on the frozen embeddings scores better. To get it", Set: t.asFeatureJob()}

	case strongest == metrics.TFIDF && t.Task == tasks.SeqCls:
		command := []string{"compare", t.RecipePath, "--methods", "feature"}
		return &run.Advice{Text: "TF-IDF scores better. To save it as a model", Command: command}

	case strongest == metrics.Untuned && t.Spec.InitFrom == "" && !t.Task.PredictsTokens():
		command := []string{"predict", t.Spec.Datasets[0].Path, "--base", hub.Portable(t.Spec.BaseModel)}
		if t.Task.Output() == tasks.Vector { // A published embedding model names no task, so it needs the recipe.
			command = []string{"eval", t.RecipePath}
		}
		return &run.Advice{Text: "The base model scores better without fine-tuning. To run it as it is", Command: command}
	}
	return nil
}

// asFeatureJob returns the changes that turn the run's recipe into one of method feature.
func (t Training) asFeatureJob() []string {
	changes := []string{"method=feature"}
	for _, s := range t.Sources {
		isRefused := slices.Contains([]string{"pooling", "init_from", "label_smoothing_factor"}, s.Key)
		if isRefused && (s.Source == recipe.FromFile || s.Source == recipe.FromFlag) {
			changes = append(changes, s.Key+"=")
		}
	}
	return changes
}
