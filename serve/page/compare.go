package page

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"carillon/metrics"
	"carillon/run/report"
	"carillon/serve/httperr"
)

// Compare shows two runs side by side: their losses, their scores, and the settings in which they differ.
func (p *Pages) Compare(w http.ResponseWriter, r *http.Request) error {
	ids := r.URL.Query()["run"]
	if len(ids) != 2 {
		return httperr.Invalid("run", "%d are selected; expected two", len(ids))
	}
	a, errA := p.find(ids[0])
	b, errB := p.find(ids[1])
	if err := cmp.Or(errA, errB); err != nil {
		return err
	}
	if a.Run == nil || b.Run == nil {
		return httperr.Conflict("one of the jobs has not begun to train")
	}
	f := facts{
		"Title": a.Name() + " and " + b.Name(), "Results": resultsOf(a, b), "Settings": p.settingsOf(a, b),
		"OtherData": a.Run.ExamplesSHA256 != b.Run.ExamplesSHA256,
	}
	if chart := lossChart(a, b); len(chart.Series) > 0 {
		if f["Curve"], errA = chart.SVG(); errA != nil {
			return errA
		}
	}
	return show(w, http.StatusOK, "compare.html", f)
}

// lossChart has the mean training loss of each twentieth of the steps, and the validation losses.
func lossChart(runs ...shownRun) report.Chart {
	chart := report.Chart{X: "step", Y: "loss"}
	for _, s := range runs {
		curve := s.curve()
		trained, validation := report.Series{Name: s.Name() + ", training"}, report.Series{Name: s.Name() + ", validation"}
		for part := range slices.Chunk(curve, 1+len(curve)/20) {
			mean := 0.0
			for _, m := range part {
				mean += m.Loss / float64(len(part))
				if m.EvalLoss != nil {
					validation.Points = append(validation.Points, pointAt(m.Step, *m.EvalLoss))
				}
			}
			trained.Points = append(trained.Points, pointAt(part[len(part)/2].Step, mean))
		}
		chart.Series = append(chart.Series, trained, validation)
	}
	chart.Series = slices.DeleteFunc(chart.Series, func(s report.Series) bool { return s.Points == nil })
	return chart
}

func pointAt(step uint64, loss float64) report.Point {
	return report.Point{X: float64(step), Estimate: metrics.Estimate{Value: loss}}
}

// sideBySide returns a table with a row for each name that either run has a value for.
func sideBySide(a, b shownRun, values func(shownRun) map[string]string) *report.Table {
	t := &report.Table{Head: []string{"", a.Name(), b.Name()}, Texts: 3}
	left, right := values(a), values(b)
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
			"status": s.Status(), "steps": fmt.Sprint(r.Steps), "seconds": fmt.Sprintf("%.0f", r.Seconds),
			"result": strings.TrimSuffix(s.Result()+"; "+s.Doubt(), "; "), "trainable parameters": fmt.Sprint(r.Trainable),
		}
		for name, value := range cmp.Or(r.Scores, &metrics.Scores{}).Values {
			all["validation "+name] = fmt.Sprintf("%.4f", value)
		}
		return all
	})
}

func (p *Pages) settingsOf(a, b shownRun) *report.Table {
	t := sideBySide(a, b, func(s shownRun) map[string]string {
		var keys map[string]json.RawMessage
		recipe, _ := s.Run.Settings() // one that cannot be read shows the defaults
		_ = json.Unmarshal(recipe.Spec().Encode(), &keys)
		all := map[string]string{}
		for key, value := range keys {
			all[key] = p.jobs.WithoutPaths(string(value))
		}
		return all
	})
	t.Rows = slices.DeleteFunc(t.Rows, func(row []string) bool { return row[1] == row[2] || row[0] == "output_dir" })
	return t
}
