package report

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize/english"

	"carillon/job"
	"carillon/job/recipe"
	"carillon/metrics"
	"carillon/run"
)

// NotReproducible is the warning for a run that mixed different backends, so that it cannot be repeated bit for bit.
const NotReproducible = "backends that compute different bits have trained this job (mixed: true): its result is NOT REPRODUCIBLE"

// Summary returns lines about a finished run: its duration, the path and the hash of its result, a table of the model beside its
// baselines, and the verdict. verbose adds all other metrics.
func Summary(r *run.Run, verbose bool) []string {
	lines := []string{trainingLine(r.Record), r.Export, "sha256 " + r.AdapterSHA256}
	if r.NotReproducible {
		lines = append(lines, NotReproducible)
	}
	if note := PooledNote(r.Export); note != "" {
		lines = append(lines, note)
	}
	lines = append(lines, forgettingLines(r.Record, verbose)...)

	s := r.Scores
	if s == nil {
		return lines
	}

	headline := s.Main()
	if verbose {
		return slices.Concat(lines, baselineTable(*s), []string{headline.String()}, Details(*s))
	}

	headline.Baseline = "" // The table has it.
	lines = slices.Concat(lines, []string{headline.String()}, caveats(*s))
	if s.Answers > 0 {
		lines = append(lines, answerLines(*s)[0])
	}
	if s.Verdict() == "" {
		return lines
	}
	return slices.Concat(lines, baselineTable(*s), []string{s.Strongest().Claim(), "(" + s.Strongest().Reason() + ")"})
}

// baselineTable returns the lines of a table of the model and its baselines, between empty lines. A baseline gets a column of its own
// if it was compared by another metric, or on only some records.
func baselineTable(s metrics.Scores) []string {
	if len(s.Comparisons) == 0 {
		return nil
	}

	t := Table{Head: []string{""}, Rows: [][]string{{"this model"}}, Texts: 1}
	var columns []metrics.Comparison
	for _, c := range s.Comparisons {
		metric := metrics.Named(c.Metric)

		column := slices.IndexFunc(columns, func(o metrics.Comparison) bool { return o.Metric == c.Metric && o.Model == c.Model })
		if column < 0 {
			column = len(columns)
			columns = append(columns, c)

			heading := metric.Name
			if c.Model != s.Values[c.Metric] {
				heading += " (subset)"
			}
			t.Head = append(t.Head, heading)
			t.Rows[0] = append(t.Rows[0], metric.Format(c.Model))
		}
		t.Rows = append(t.Rows, slices.Concat([]string{c.Name}, make([]string, column), []string{metric.Format(c.Baseline)}))
	}
	return slices.Concat([]string{""}, t.Compact(), []string{""})
}

// State says whether a run has finished, and if so, what it has scored.
func State(r *run.Run) string {
	switch {
	case r.State == job.Failed:
		return "the run has failed: " + r.Error
	case r.State == job.Stopped:
		return fmt.Sprintf("the run was stopped after step %d", r.Steps)
	case r.State != job.Finished:
		return "the run is still running, or was killed"
	}

	text := "the run has finished: " + trainingLine(r.Record)
	if r.Scores != nil {
		text += "\n" + r.Scores.Main().String()
	}
	return text
}

// trainingLine describes a run's duration and its final losses.
func trainingLine(r run.Record) string {
	line := fmt.Sprintf("%s in %.1f s", english.Plural(int(r.Steps), "step", ""), r.Seconds)
	if r.IsFitted() {
		line = fmt.Sprintf("fitted in %.1f s", r.Seconds)
	}

	if r.Loss != nil {
		line += ", " + r.Task.LossName().Format(*r.Loss)
	}
	if r.ValidationLoss != nil {
		line += ", validation " + r.Task.LossName().Format(*r.ValidationLoss)
	}
	if before := r.InitialValidationLoss; before != nil && r.Scores == nil && r.ValidationLoss != nil {
		line += fmt.Sprintf(" (%.4f before training)", r.Task.LossName().Of(*before))
	}

	// The losses that were shown during training have class weights, but the final evaluation has none.
	isClassWeights := func(s recipe.Setting) bool { return s.Key == "class_weights" }
	if r.Scores != nil && slices.ContainsFunc(r.Sources, isClassWeights) {
		line += " without class weights"
	}

	if r.Choice != nil {
		line += fmt.Sprintf(" (after step %d, which has the best %s)", r.BestStep, metrics.Named(r.Choice.Metric).Name)
		line += "; that choice makes the validation scores optimistic"
	} else if r.BestStep > 0 {
		line += fmt.Sprintf(" (the best, after step %d)", r.BestStep)
	}
	if r.EarlyStopped {
		line += "; stopped early"
	}
	return line
}
