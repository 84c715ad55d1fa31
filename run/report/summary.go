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

// Summary returns lines about a finished run: its duration, the path and the hash of its result, and its scores.
func Summary(r *run.Run) []string {
	lines := []string{trainingLine(r.Record), r.Export, "sha256 " + r.AdapterSHA256}
	if note := PooledNote(r.Export); note != "" {
		lines = append(lines, note)
	}
	if r.NotReproducible {
		lines = append(lines, NotReproducible)
	}
	if s := r.Scores; s != nil {
		lines = slices.Concat(lines, []string{s.Main().String()}, Details(*s))
	}
	return append(lines, forgettingLines(r.Record)...)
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

	// The losses that were shown during training have class weights, but the final evaluation has none.
	isClassWeights := func(s recipe.Setting) bool { return s.Key == "class_weights" }
	if r.Scores != nil && slices.ContainsFunc(r.Sources, isClassWeights) {
		line += " without class weights"
	}

	if r.Choice != nil {
		line += fmt.Sprintf(" (after step %d, which has the best %s)", r.BestStep, metrics.Named(r.Choice.Metric).Name)
	} else if r.BestStep > 0 {
		line += fmt.Sprintf(" (the best, after step %d)", r.BestStep)
	}
	if r.EarlyStopped {
		line += "; stopped early"
	}
	return line
}
