package sweep

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"carillon/metrics"
	"carillon/run/report"
)

// Document returns the human-readable table.
func (t *Table) Document() report.Document {
	m := metrics.Named(t.Metric)
	return report.Document{Title: "Sweep", Sections: []report.Section{
		{Text: []string{t.effort()}, Chart: t.chart(m), Picture: "sweep.svg", Table: t.table(m), Notes: t.legend(m)},
		{Text: t.verdict(), Warnings: t.warnings()},
	}}
}

func (t *Table) legend(m metrics.Metric) []string {
	if len(t.Rungs) == 1 || m.Key == metrics.Loss || m.Key == metrics.MeanReward {
		return nil
	}
	return []string{"Before the end, the validation loss decides among the trials within the interval of the best " + m.Name + "."}
}

// effort returns a sentence on the number of steps that the sweep has trained.
func (t *Table) effort() string {
	var trained, planned uint64
	for _, r := range t.Rows {
		trained += r.last().Steps
		planned += r.Steps
	}

	if len(t.Rungs) == 1 || trained == planned {
		return fmt.Sprintf("%s: %d steps in all.", describeRungs(t.Rungs), trained)
	}
	return fmt.Sprintf("%s: %d steps in all, instead of %d for every trial to its end.", describeRungs(t.Rungs), trained, planned)
}

func (t *Table) table(m metrics.Metric) *report.Table {
	out := &report.Table{Head: []string{"trial"}, Texts: 1}
	for _, change := range t.Rows[0].Settings {
		key, _, _ := strings.Cut(change, "=")
		out.Head = append(out.Head, key)
	}
	for _, r := range t.Rungs[:len(t.Rungs)-1] {
		out.Head = append(out.Head, fmt.Sprintf("at %.0f %%", 100*r.Until))
	}
	out.Head = append(out.Head, m.Name+" (95 % interval)", "each seed", "forgets", "note")

	for _, r := range t.Rows {
		out.Rows = append(out.Rows, t.cells(r, m))
	}
	return out.WithoutEmptyColumns()
}

func (t *Table) cells(r Row, m metrics.Metric) []string {
	cells := []string{r.Trial}
	for _, change := range r.Settings {
		_, value, _ := strings.Cut(change, "=")
		cells = append(cells, value)
	}

	scores := make([]string, len(t.Rungs))
	for i, stage := range r.Rungs {
		scores[i] = m.Format(stage.Value)
		if i == len(scores)-1 {
			scores[i] = m.Describe(stage.Estimate)
		} else if m.Key != metrics.Loss && m.Key != metrics.MeanReward {
			scores[i] += fmt.Sprintf(", loss %#.3g", stage.Loss)
		}
	}
	if r.Failed != "" {
		scores[len(r.Rungs)] = "failed"
	}

	forgets := ""
	if r.Forgets != nil {
		forgets = fmt.Sprintf("%+.3f", *r.Forgets)
	}
	return slices.Concat(cells, scores, []string{m.FormatAll(r.last().Seeds), forgets, r.mark()})
}

// chart plots each trial's score after each rung (round of the sweep). If there is only one rung, it plots the
// trials side by side instead. All trials but the winner are pale.
func (t *Table) chart(m metrics.Metric) *report.Chart {
	c := &report.Chart{X: "% of a trial's steps", Y: m.Name}
	isSideBySide := len(t.Rungs) == 1

	for i, r := range t.Rows {
		isWinner := i == 0
		s := report.Series{Pale: !isWinner}
		for rung, stage := range r.Rungs {
			if isSideBySide {
				s.Points = append(s.Points, report.Point{X: float64(len(c.Names)), Estimate: stage.Estimate})
				c.X = "trial"
				c.Names = append(c.Names, strings.TrimPrefix(r.Trial, "trial-"))
				continue
			}

			percent := math.Round(100 * t.Rungs[rung].Until)
			s.Points = append(s.Points, report.Point{X: percent, Value: stage.Value})
			if isWinner {
				c.Ticks = append(c.Ticks, percent)
			}
		}

		// The series are in reverse order, so that the winner is drawn on top.
		c.Series = slices.Insert(c.Series, 0, s)
	}

	c.Series[len(c.Series)-1].Name = t.Rows[0].name()
	return c
}

func (t *Table) verdict() []string {
	best := t.Rows[0]
	w := t.Winner
	lines := []string{fmt.Sprintf("The winner is %s, with %v.", best.name(), best.last().Headline)}
	if n := t.rivals(); n > 0 {
		lines[0] += fmt.Sprintf(" %s within its interval.", english.Plural(n, "other trial ends", "other trials end"))
	}

	switch {
	case w.Test != nil:
		lines = append(lines, fmt.Sprintf("On the test set, which was not used for selection, it has %v.", w.Test.Headline))
	case len(t.Rows) > 1:
		lines = append(lines,
			"That score is optimistic, because the same examples were used to select the winner. "+
				"For an unbiased one, keep a test set aside: test_datasets.")
	}

	if w.Run != "" {
		lines = append(lines, "Its run is "+w.Run+", sha256 "+w.SHA256, "Its recipe is "+w.Recipe)
	}
	return lines
}

// rivals counts the other finished trials whose score is within the winner's confidence interval.
func (t *Table) rivals() (n int) {
	winner := t.Rows[0]
	others := t.Rows[1:]
	for _, r := range others {
		if len(r.Rungs) == len(t.Rungs) && winner.last().Contains(r.last().Value) {
			n++
		}
	}
	return n
}

func (t *Table) warnings() (all []string) {
	best := t.Rows[0].last()
	if doubt := best.Doubt(); doubt != "" {
		all = append(all, t.Rows[0].Trial+" wins, but "+doubt)
	}

	for _, r := range t.Rows {
		if r.Failed != "" {
			all = append(all, r.Trial+" has failed: "+r.Failed)
		}
	}

	if t.Winner.TestChooses {
		all = append(all,
			"with load_best_model_at_end the test set was used to select the winner's best checkpoint, "+
				"so its score there is a little optimistic too")
	}
	return all
}
