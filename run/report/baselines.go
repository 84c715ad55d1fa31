package report

import (
	"fmt"
	"slices"
	"strings"

	"carillon/internal/hub"
	"carillon/internal/shell"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/run"
)

// comparisonLines returns the report's lines about baselines. For a classifier or a regression, they give the scores of
// the linear models that were fitted for comparison. Otherwise they may say which baseline the model was not compared
// with: those linear models, or a column of the dataset in which the user has supplied existing predictions.
func comparisonLines(s metrics.Scores) []string {
	hasColumn := s.Baseline != nil && s.Baseline.Examples > 0
	isColumn := func(c metrics.Comparison) bool { return c.Kind == metrics.Column }
	lacksColumn := hasColumn && !slices.ContainsFunc(s.Comparisons, isColumn)

	// A model with a head predicts for every record. Any other model answers only those that it is asked to.
	if lacksColumn && !s.Task.HasHead() {
		return []string{fmt.Sprintf("the model is not compared with the column %q: it was not asked to answer these records",
			s.Baseline.Column)}
	}

	if s.Fitted() != nil {
		return fittedLines(s)
	}

	// No linear baselines were fitted. Mention that only if the model beats all other baselines, because the missing ones
	// might have beaten it.
	if s.Task.LabelsTexts() && s.Strongest().Standing == metrics.Better {
		return []string{"TF-IDF and the frozen embeddings were not compared: they are scored only on the validation set of a single run"}
	}
	return nil
}

// fittedLines describes the scores of the linear baselines, which are fitted to TF-IDF features or frozen embeddings.
func fittedLines(s metrics.Scores) []string {
	var scores []string
	lastFittedTo := 0

	for _, c := range s.Fitted() {
		metric := metrics.Named(c.Metric)
		score := fmt.Sprintf("%s gives %s %s", c.Name, metric.Name, metric.Format(c.Baseline))

		// Mention the number of examples only when it changes.
		if c.FittedTo != lastFittedTo {
			lastFittedTo = c.FittedTo
			score = fmt.Sprintf("fitted to %d training examples, %s", lastFittedTo, score)
		}
		scores = append(scores, score)
	}

	lines := []string{strings.Join(scores, ", and ")}
	strongest := s.Strongest()
	tfidfWins := strongest.Kind == metrics.TFIDF && strongest.Gain() < 0
	if tfidfWins && !canSaveTFIDF(s.Task) {
		lines = append(lines, "TF-IDF cannot be saved for this task; to use it, fit a linear model on scikit-learn's TfidfVectorizer")
	}
	return lines
}

func canSaveTFIDF(task tasks.Task) bool { return task == tasks.SeqCls }

// verdictLines returns the sentence that compares the model with its strongest baseline, or nil if there is none.
func verdictLines(s metrics.Scores) []string {
	if s.Verdict() == "" {
		return nil
	}
	return []string{s.Verdict()}
}

// AdviseBaseline tells the user how to train or serve the strongest baseline. It returns nil unless that baseline
// scores better than the model.
func (t Training) AdviseBaseline() *run.Advice {
	if t.Scores == nil || t.Scores.Strongest().Gain() >= 0 {
		return nil
	}

	strongest := t.Scores.Strongest().Kind
	canBeFitted := t.Spec.BalanceBy == "" && !t.Spec.HasWeights()

	switch {
	case strongest == metrics.Frozen && canBeFitted:
		changes := recipe.ChangesForMethod(t.Spec, "feature")
		return &run.Advice{Text: "The linear model on the frozen embeddings scores better. To get it", Set: changes}

	case strongest == metrics.TFIDF && canSaveTFIDF(t.Task) && canBeFitted:
		command := []string{"compare", shell.Path(t.RecipePath), "--method", "feature"}
		return &run.Advice{Text: "TF-IDF scores better. To save it as a model", Command: command}

	case strongest == metrics.Untuned && t.Spec.InitFrom == "" && !t.Task.PredictsTokens():
		text := "The base model scores better without fine-tuning. To serve it as it is"
		if t.Task == tasks.Similarity {
			text += ", and score a pair by the cosine of its two vectors from /v1/embeddings"
		}
		return &run.Advice{Text: text, Command: []string{"serve", shell.Path(hub.Portable(t.Spec.BaseModel))}}
	}
	return nil
}
