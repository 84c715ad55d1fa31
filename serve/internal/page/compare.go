package page

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"carillon/metrics"
	"carillon/run/report"
	"carillon/serve/internal/httperr"
	"carillon/train"
)

// Compare shows two runs side by side: their losses, their scores, and the settings in which they differ.
func (p *Pages) Compare(w http.ResponseWriter, r *http.Request) error {
	ids := r.URL.Query()["run"]
	if len(ids) != 2 {
		return httperr.Invalid("run", "%d are selected; expected two", len(ids))
	}

	a, err := p.find(ids[0])
	if err != nil {
		return err
	}
	b, err := p.find(ids[1])
	if err != nil {
		return err
	}
	if a.Run == nil || b.Run == nil {
		return httperr.Conflict("one of the jobs has not begun to train")
	}

	// If both runs have the same name, append their creation times, as in "spam of 14:03:27".
	if a.Name() == b.Name() {
		a.Job.Suffix = a.Name() + a.Created().Format(" of 15:04:05")
		b.Job.Suffix = b.Name() + b.Created().Format(" of 15:04:05")
	}

	f := facts{
		"Title":    a.Name() + " and " + b.Name(),
		"Verdict":  verdictOf(a, b),
		"Results":  resultsOf(a, b),
		"Settings": p.settingsOf(a, b),
	}
	if chart := lossChart(a, b); len(chart.Series) > 0 {
		if f["Curve"], err = chart.HTML(); err != nil {
			return err
		}
	}

	return show(w, r, http.StatusOK, "compare.html", f)
}

// verdictOf says which run is better, and whether that could be chance.
func verdictOf(a, b shownRun) string {
	x := a.Result.Headline
	y := b.Result.Headline
	switch {
	case x == nil || y == nil:
		return "One of the runs has no score."
	case a.Run.ExamplesSHA256 != b.Run.ExamplesSHA256 || x.Metric != y.Metric:
		return "The runs have different data, validation sets or metrics, so their scores cannot be compared."
	case x.Metric == metrics.Loss && a.Run.DataSHA256 != b.Run.DataSHA256:
		return "The runs split their texts into different tokens, so their losses cannot be compared."
	}

	gain, significant := x.Lead(*y)
	if gain == 0 {
		return fmt.Sprintf("Both runs have the same score: %s.", a.Score())
	}

	better, worse := a, b
	if gain < 0 {
		better, worse = b, a
	}

	scores := better.Score() + " against " + metrics.Named(x.Metric).Format(worse.Result.Headline.Value)
	if significant {
		return fmt.Sprintf("%s is better: %s. That is unlikely to be chance.", better.Name(), scores)
	}
	return fmt.Sprintf("%s scores better (%s), but with %d validation examples that could be chance.", better.Name(), scores, x.Examples)
}

// lossChart plots the training and validation losses of the runs.
func lossChart(runs ...shownRun) report.Chart {
	chart := report.Chart{X: "step", Y: "loss"}
	for _, s := range runs {
		curve := s.curve()
		trained := report.Series{Name: s.Name() + ", training", Points: smoothedLoss(curve)}
		validation := report.Series{Name: s.Name() + ", validation"}

		for _, m := range curve {
			chart.Y = string(m.LossName())
			if m.EvalLoss != nil {
				validation.Points = append(validation.Points, pointAt(m.Step, m.LossName().Of(*m.EvalLoss)))
			}
		}

		chart.Series = append(chart.Series, trained, validation)
	}

	chart.Series = slices.DeleteFunc(chart.Series, func(s report.Series) bool { return s.Points == nil })
	return chart
}

// smoothedLoss averages the training loss of consecutive steps, down to at most 20 points.
func smoothedLoss(curve []train.Metrics) []report.Point {
	var points []report.Point
	for part := range slices.Chunk(curve, 1+len(curve)/20) {
		mean := 0.0
		for _, m := range part {
			mean += m.LossName().Of(m.Loss) / float64(len(part))
		}

		middle := part[len(part)/2]
		points = append(points, pointAt(middle.Step, mean))
	}
	return points
}

func pointAt(step uint64, loss float64) report.Point {
	return report.Point{X: float64(step), Estimate: metrics.Estimate{Value: loss}}
}

// sideBySide returns a table whose rows are a name, its value for run a, and its value for run b. The function
// values lists the named values of one run.
func sideBySide(a, b shownRun, values func(shownRun) map[string]string) *report.Table {
	t := &report.Table{Head: []string{"", a.Name(), b.Name()}, Texts: 3}
	left := values(a)
	right := values(b)
	both := maps.Clone(left)
	maps.Copy(both, right)

	for _, name := range slices.Sorted(maps.Keys(both)) {
		t.Rows = append(t.Rows, []string{name, left[name], right[name]})
	}
	return t
}

func resultsOf(a, b shownRun) *report.Table {
	return sideBySide(a, b, func(s shownRun) map[string]string {
		r := s.Run
		all := map[string]string{
			"status":               s.Status(),
			"steps":                fmt.Sprint(r.Steps),
			"seconds":              fmt.Sprintf("%.0f", r.Seconds),
			"warnings":             fmt.Sprint(len(s.Result.Warnings)),
			"trainable parameters": fmt.Sprint(r.Trainable),
		}

		if r.Scores != nil {
			for name, value := range r.Scores.Values {
				metric := strings.TrimPrefix(metrics.Named(name).Name, "validation ")
				all["validation "+metric] = fmt.Sprintf("%.4f", value)
			}
		}
		return all
	})
}

// settingsOf returns a table of the settings in which two runs differ.
func (p *Pages) settingsOf(a, b shownRun) *report.Table {
	t := sideBySide(a, b, func(s shownRun) map[string]string {
		var keys map[string]any
		recipe, _ := s.Run.Settings() // If the recipe cannot be read, the defaults are shown.
		_ = json.Unmarshal(recipe.Spec().Encode(), &keys)

		// This run has fitted a linear model without training steps, as the method "feature" does. Most settings
		// are about training steps, so show only the few that apply.
		if s.Run.IsFitted() {
			keys = map[string]any{"method": keys["method"], "base_model": keys["base_model"], "feature": keys["feature"]}
		}

		all := map[string]string{}
		p.flatten(all, "", keys)
		return all
	})

	t.Rows = slices.DeleteFunc(t.Rows, func(row []string) bool {
		name := row[0]
		isEqual := row[1] == row[2]
		return isEqual || name == "output dir"
	})
	return t
}

// flatten adds each leaf of a decoded JSON value to rows, named by its path. For example, {"a": {"b_c": [1, 2]}}
// becomes rows["a b c"] = "1, 2".
func (p *Pages) flatten(rows map[string]string, name string, value any) {
	if value == nil {
		return
	}

	switch v := value.(type) {
	case map[string]any:
		for key, field := range v {
			p.flatten(rows, strings.TrimSpace(name+" "+strings.ReplaceAll(key, "_", " ")), field)
		}
	case []any:
		for _, item := range v {
			p.flatten(rows, name, item)
		}
	default:
		// The items of a list share a name, so append to the row. The first item needs no separator.
		text := p.jobs.Redactor.WithoutPaths(fmt.Sprint(v))
		rows[name] = strings.TrimPrefix(rows[name]+", "+text, ", ")
	}
}
