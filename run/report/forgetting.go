package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/job"
	"carillon/job/recipe"
	"carillon/metrics"
	"carillon/run"
)

// forgettingLines returns a line of scores for each watched file, which is one that the recipe key "watch" names.
func forgettingLines(r run.Record, verbose bool) (lines []string) {
	for _, f := range r.Forgetting {
		if !verbose {
			f.KL = nil
		}
		lines = append(lines, fmt.Sprintf("forgetting on %s: %s", watchedName(f), Forgotten(f)))
	}
	return lines
}

func watchedName(f run.Forgetting) string {
	if f.File == job.WatchGeneral {
		return "general text"
	}
	return job.BaseName(f.File)
}

// watchedMetrics are shown for a watched file besides the loss, as far as the task measures them.
var watchedMetrics = []string{metrics.Accuracy, metrics.MacroF1, metrics.EntityF1, metrics.MAE, metrics.ExactMatch, metrics.RougeL}

// Forgotten says in one line how a model has changed on a watched file.
func Forgotten(f run.Forgetting) string {
	var parts []string
	for _, key := range watchedMetrics {
		if _, ok := f.Values[key]; ok {
			parts = append(parts, metrics.Named(key).Name+" "+beforeAndAfter(key, f))
		}
	}

	loss := "loss " + beforeAndAfter(metrics.Loss, f)
	if f.LossChange != nil {
		loss += " (" + signedChange(*f.LossChange) + ")"
	}
	parts = append(parts, loss)

	if f.KL != nil {
		parts = append(parts, fmt.Sprintf("KL divergence %.3f nats per token", f.KL.Value))
	}
	return strings.Join(parts, ", ") + quantizationNote(f) + omissionNote(f)
}

func signedChange(c metrics.Estimate) string {
	if c.High > c.Low {
		return fmt.Sprintf("%+.3f ± %.3f", c.Value, c.High-c.Value)
	}
	return fmt.Sprintf("%+.3f", c.Value)
}

// quantizationNote returns a suffix that says how much of the change in loss comes from quantizing the base model, as
// far as that is known. It returns "" if the base model is not quantized.
func quantizationNote(f run.Forgetting) string {
	switch u := f.Unquantized; {
	case f.BaseBits == 0:
		return ""
	case f.BeforeBits != f.BaseBits:
		return fmt.Sprintf("; this includes the loss from quantizing to %d bits", f.BaseBits)
	case u == nil:
		return fmt.Sprintf("; both models are in %d bits, so this excludes the loss from quantizing", f.BaseBits)
	default:
		return fmt.Sprintf("; the unquantized base model has loss %s: quantizing to %d bits adds %+.3f, so the total change is %s",
			metrics.Named(metrics.Loss).Format(u.Loss), f.BaseBits, f.Before[metrics.Loss]-u.Loss, signedChange(u.LossChange))
	}
}

func beforeAndAfter(key string, f run.Forgetting) string {
	m := metrics.Named(key)
	if before, ok := f.Before[key]; ok {
		return m.Format(before) + " -> " + m.Format(f.Values[key])
	}
	return m.Format(f.Values[key])
}

// omissionNote returns a suffix such as "; 3 of 50 records truncated", or "" if all records were measured in full.
func omissionNote(f run.Forgetting) (text string) {
	for _, why := range slices.Sorted(maps.Keys(f.LeftOut)) {
		text += fmt.Sprintf("; %d of %d records left out: %s", f.LeftOut[why], f.Records, why)
	}
	if f.Cut > 0 {
		text += fmt.Sprintf("; %d of %d records truncated", f.Cut, f.Records)
	}
	return text
}

// ForgettingWarning returns a warning with the remedies if the loss on a watched file has grown by more than the
// job's watch_limit, and otherwise "".
func ForgettingWarning(objective job.Objective, tuning job.Tuning, watchLimit float64, f run.Forgetting) string {
	limit := watchLimit
	if objective.TaskType.HasHead() && !objective.TaskType.HasClasses() {
		// A regression's loss depends on the scale of its targets, so make the limit relative to the loss before training.
		limit *= f.Before[metrics.Loss]
	}
	if f.LossChange == nil || f.LossChange.Value <= limit {
		return ""
	}

	return fmt.Sprintf("the model forgets: its loss on %s has grown by %.3g, above watch_limit %v; if it must keep that skill, %s",
		watchedName(f), f.LossChange.Value, watchLimit, strings.Join(remedies(objective, tuning), ", or "))
}

func remedies(objective job.Objective, tuning job.Tuning) (all []string) {
	if objective.KLWeight > 0 {
		all = append(all, "raise kl_weight")
	} else if recipe.Accepts(objective.TaskType, "kl_weight") {
		all = append(all, "set kl_weight: 1")
	}

	if objective.TaskType.ComparesAnswers() {
		// Preference tasks cannot mix the watched text into their data, so suggest a lower learning rate instead.
		all = append(all, "lower the learning rate")
	} else {
		all = append(all, "replay such data during training")
	}

	merges := job.MethodNamed(tuning.Method).Merges || job.ExportsFullModel(tuning.Method, objective.TaskType)
	if merges && tuning.InitFrom == "" && !objective.TaskType.HasHead() {
		all = append(all, "export a merged model with a scale of 0.5")
	}
	return all
}

// forgettingChart returns the chart of the watched files' losses by step. It omits files without a curve.
func forgettingChart(all []run.Forgetting) Chart {
	c := Chart{X: "step", Y: "change of loss"}
	for _, f := range all {
		change := Series{Name: "change of loss on " + watchedName(f)}
		kl := Series{Name: "KL divergence on " + watchedName(f)}
		for _, d := range f.Curve {
			if d.LossChange == nil {
				// There is no earlier loss to compare with, so the chart shows the loss itself.
				c.Y = "loss"
				change.Name = "loss on " + watchedName(f)
				d.LossChange = &metrics.Estimate{Value: d.Values[metrics.Loss]}
			}

			change.Points = append(change.Points, Point{X: float64(d.Step), Estimate: *d.LossChange})
			if d.KL != nil {
				c.Y = "nats per token"
				kl.Points = append(kl.Points, Point{X: float64(d.Step), Estimate: *d.KL})
			}
		}

		for _, s := range []Series{change, kl} {
			if len(s.Points) > 0 {
				c.Series = append(c.Series, s)
			}
		}
	}
	return c
}
