package sweep

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"carillon"
	"carillon/metrics"
	"carillon/report"
	"carillon/trial"
)

// Table is the result of a sweep. Apart from the paths in Winner, it is the same wherever the sweep has run.
type Table struct {
	Metric string `json:"metric"`
	Search string `json:"search"`
	Rungs  []Rung `json:"rungs"`
	Rows   []Row  `json:"rows"` // the best first
	Winner Winner `json:"winner"`
}

// Row is a trial.
type Row struct {
	Trial    string   `json:"trial"`    // its folder
	Settings []string `json:"settings"` // key=value
	Rungs    []Stage  `json:"rungs"`    // those that it has finished
	Steps    uint64   `json:"steps"`    // of the whole trial, in all folds
	Failed   string   `json:"failed,omitempty"`
}

// Stage is a trial at the end of a rung.
type Stage struct {
	trial.Score
	Steps uint64 `json:"steps"`           // made so far, in all folds
	Ended bool   `json:"ended,omitempty"` // it has no more to make
}

// Winner is what became of the first row.
type Winner struct {
	Recipe string `json:"recipe,omitempty"` // with all settings
	Run    string `json:"run,omitempty"`    // the directory in which it was trained
	SHA256 string `json:"adapter_sha256,omitempty"`

	Test        *trial.Score `json:"test,omitempty"`         // on test_datasets
	TestChooses bool         `json:"test_chooses,omitempty"` // they have also chosen its best state
}

func newTable(p *carillon.Plan, cfg Config, candidates []settings, rungs []Rung) Table {
	t := Table{Metric: p.Metric().Key, Search: cfg.Search, Rungs: rungs}
	for i, values := range candidates {
		t.Rows = append(t.Rows, Row{Trial: fmt.Sprintf("trial-%02d", i+1), Settings: cfg.Space.changes(values)})
	}
	return t
}

func (r *Row) add(result trial.Result) {
	stage := Stage{Score: result.Score, Ended: !result.Paused()}
	for _, run := range result.Runs {
		stage.Steps += run.Steps
	}
	stage.Outcomes = nil // a sweep that is resumed has none either
	r.Rungs, r.Steps = append(r.Rungs, stage), result.Steps
}

func (r *Row) last() Stage {
	if len(r.Rungs) == 0 {
		return Stage{}
	}
	return r.Rungs[len(r.Rungs)-1]
}

// describe says how far a trial has come.
func (r *Row) describe(m metrics.Metric) string {
	outcome := fmt.Sprintf("%s %s after %d of %d steps", m.Name, m.Format(r.last().Value), r.last().Steps, r.Steps)
	return fmt.Sprintf("%s, %s: %s", r.Trial, strings.Join(r.Settings, " "), cmp.Or(r.Failed, outcome))
}

// entrants returns the trials that train in a rung: the best of the rung before. Of equal ones the first go on.
func (t *Table) entrants(rung int) (rows []*Row) {
	for i := range t.Rows {
		if len(t.Rows[i].Rungs) >= rung {
			rows = append(rows, &t.Rows[i])
		}
	}
	if rung > 0 {
		slices.SortStableFunc(rows, func(a, b *Row) int { return b.Rungs[rung-1].Compare(a.Rungs[rung-1].Score, metrics.Named(t.Metric)) })
	}
	return rows[:min(len(rows), t.Rungs[rung].Trials)]
}

// sort orders the rows by how far they have come, and then by their score there.
func (t *Table) sort() {
	slices.SortStableFunc(t.Rows, func(a, b Row) int {
		return cmp.Or(len(b.Rungs)-len(a.Rungs), min(1, len(a.Failed))-min(1, len(b.Failed)), b.last().Compare(a.last().Score, metrics.Named(t.Metric)))
	})
}

// Document returns the table for people.
func (t *Table) Document() report.Document {
	m := metrics.Named(t.Metric)
	return report.Document{Title: "Sweep", Sections: []report.Section{
		{Text: []string{t.effort()}, Chart: t.chart(m), Picture: "sweep.svg", Table: t.table(m)},
		{Text: t.verdict(m), Warnings: t.warnings()},
	}}
}

// effort says how much was trained.
func (t *Table) effort() string {
	var made, all uint64
	for _, r := range t.Rows {
		made, all = made+r.last().Steps, all+r.Steps
	}
	if len(t.Rungs) == 1 || made == all {
		return fmt.Sprintf("%s: %d steps in all.", describeRungs(t.Rungs), made)
	}
	return fmt.Sprintf("%s: %d steps in all, instead of %d for every trial to its end.", describeRungs(t.Rungs), made, all)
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
	out.Head = append(out.Head, m.Name+" (95 % interval)")
	for _, r := range t.Rows {
		out.Rows = append(out.Rows, t.cells(r, m))
	}
	return out
}

func (t *Table) cells(r Row, m metrics.Metric) []string {
	cells, scores := []string{r.Trial}, make([]string, len(t.Rungs))
	for _, change := range r.Settings {
		_, value, _ := strings.Cut(change, "=")
		cells = append(cells, value)
	}
	for i, stage := range r.Rungs {
		if scores[i] = m.Format(stage.Value); i == len(scores)-1 {
			scores[i] = m.Describe(stage.Estimate)
		}
	}
	if r.Failed != "" {
		scores[len(r.Rungs)] = "failed"
	}
	return append(cells, scores...)
}

// chart shows each trial's way through the rungs, or with one rung each trial's score.
func (t *Table) chart(m metrics.Metric) *report.Chart {
	c := &report.Chart{X: "% of a trial's steps", Y: m.Name}
	for i, r := range t.Rows {
		s := report.Series{Pale: i > 0}
		for rung, stage := range r.Rungs {
			at := report.Point{X: math.Round(100 * t.Rungs[rung].Until), Estimate: metrics.Estimate{Value: stage.Value}}
			if len(t.Rungs) == 1 {
				at = report.Point{X: float64(len(c.Names)), Estimate: stage.Estimate}
				c.X, c.Names = "trial", append(c.Names, strings.TrimPrefix(r.Trial, "trial-"))
			} else if i == 0 {
				c.Ticks = append(c.Ticks, at.X)
			}
			s.Points = append(s.Points, at)
		}
		c.Series = slices.Insert(c.Series, 0, s) // the winner is drawn last
	}
	c.Series[len(c.Series)-1].Name = strings.Join(t.Rows[0].Settings, " ")
	return c
}

func (t *Table) verdict(m metrics.Metric) []string {
	best, w := t.Rows[0], t.Winner
	lines := []string{fmt.Sprintf("The winner is %s, with %s %s.", strings.Join(best.Settings, " "), m.Name, m.Format(best.last().Value))}
	if n := t.rivals(); n > 0 {
		lines[0] += fmt.Sprintf(" %s within its interval.", english.Plural(n, "other trial ends", "other trials end"))
	}
	if w.Test == nil {
		lines = append(lines, "That score is optimistic, because the same examples have chosen the winner. For a fair one, keep a test set aside: test_datasets.")
	} else {
		lines = append(lines, fmt.Sprintf("On the test set, which has taken no part in that choice, it has %s.", m.Describe(w.Test.Estimate)))
	}
	if w.Run != "" {
		lines = append(lines, "Its run is "+w.Run+", sha256 "+w.SHA256, "Its recipe is "+w.Recipe)
	}
	return lines
}

// rivals counts the other trials that have ended about as well as the winner.
func (t *Table) rivals() (n int) {
	for _, r := range t.Rows[1:] {
		if len(r.Rungs) == len(t.Rungs) && t.Rows[0].last().Contains(r.last().Value) {
			n++
		}
	}
	return n
}

func (t *Table) warnings() (all []string) {
	best := t.Rows[0].last()
	for _, r := range t.Rows {
		if r.Failed != "" {
			all = append(all, r.Trial+" has failed: "+r.Failed)
		} else if n := r.last().Examples; n != best.Examples {
			all = append(all, fmt.Sprintf("%s is scored on %d examples and the winner on %d, so their scores cannot be compared", r.Trial, n, best.Examples))
		}
	}
	if t.Winner.TestChooses {
		all = append(all, "with load_best_model_at_end the test set has chosen the winner's best state, so its score there is a little optimistic too")
	}
	return all
}
