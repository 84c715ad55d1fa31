package sweep

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"carillon"
	"carillon/metrics"
	"carillon/study/trial"
)

// Table is the result of a sweep. Apart from the paths in Winner, it is the same wherever the sweep has run.
type Table struct {
	Metric string   `json:"metric"`
	Search string   `json:"search"`
	Rungs  []Rung   `json:"rungs"`
	Seeds  []string `json:"seeds,omitempty"` // as seed=1: each trial is trained with all
	Rows   []Row    `json:"rows"`            // the best first
	Winner Winner   `json:"winner"`
	// TestTrained counts the records of test_datasets that the trials may have trained on, because other datasets have them too.
	TestTrained int `json:"test_trained,omitempty"`
}

// Row is a trial.
type Row struct {
	Trial    string   `json:"trial"`                // its folder
	Settings []string `json:"settings"`             // key=value
	Rungs    []Stage  `json:"rungs"`                // those that it has finished
	Steps    uint64   `json:"steps"`                // of the full trial, in all folds and seeds
	Forgets  *float64 `json:"forgetting,omitempty"` // the growth of its loss on the watched text, in the last fold
	Failed   string   `json:"failed,omitempty"`
}

// Stage is a trial at the end of a rung.
type Stage struct {
	trial.Score
	Steps uint64 `json:"steps"`           // run so far, in all folds and seeds
	Ended bool   `json:"ended,omitempty"` // it has no more steps to run
}

// Winner is the final run of the first row.
type Winner struct {
	Recipe string `json:"recipe,omitempty"` // with all settings
	Run    string `json:"run,omitempty"`    // the directory in which it was trained
	SHA256 string `json:"adapter_sha256,omitempty"`

	Test        *trial.Score `json:"test,omitempty"`         // on test_datasets
	TestChooses bool         `json:"test_chooses,omitempty"` // they have also chosen its best state
}

func newTable(p *carillon.Plan, cfg Config, candidates []settings, rungs []Rung) Table {
	t := Table{Metric: p.Metric().Key, Search: cfg.Search, Rungs: rungs}
	if p.Spec.TestDatasets != nil {
		t.TestTrained = p.Report().Overlapping()
	}
	for i, values := range candidates {
		t.Rows = append(t.Rows, Row{Trial: fmt.Sprintf("trial-%02d", i+1), Settings: cfg.Space.changes(values)})
	}
	return t
}

func (r *Row) add(result trial.Result) {
	stage := Stage{Score: result.Score, Ended: !result.Paused()}
	for _, run := range result.Runs {
		stage.Steps += run.Steps
		r.Forgets = run.Forgets()
	}
	stage.Outcomes = nil // a sweep that is resumed has none either
	r.Rungs = append(r.Rungs, stage)
	r.Steps = result.Steps
}

func (r *Row) last() Stage {
	if len(r.Rungs) == 0 {
		return Stage{}
	}
	return r.Rungs[len(r.Rungs)-1]
}

// mark says that the trial has diverged, or that it has ended and learned nothing. Else it is "".
func (r *Row) mark() string {
	if last := r.last(); last.Ended || last.Standing == metrics.FarWorse {
		return last.Mark()
	}
	return ""
}

// name returns the trial's settings. It has none if only seeds are tried.
func (r *Row) name() string { return cmp.Or(strings.Join(r.Settings, " "), "the recipe") }

// describe says how far a trial has come.
func (r *Row) describe(m metrics.Metric) string {
	outcome := fmt.Sprintf("%s %s after %d of %d steps", m.Name, m.Format(r.last().Value), r.last().Steps, r.Steps)
	if mark := r.mark(); mark != "" {
		outcome += "; it " + mark
	}
	return fmt.Sprintf("%s, %s: %s", r.Trial, r.name(), cmp.Or(r.Failed, outcome))
}

// entrants returns the trials that train in a rung: the best of the rung before. Of equal ones the first continue.
func (t *Table) entrants(rung int) (rows []*Row) {
	for i := range t.Rows {
		if len(t.Rows[i].Rungs) >= rung {
			rows = append(rows, &t.Rows[i])
		}
	}
	if rung > 0 {
		order := t.orderAt(rung - 1)
		slices.SortStableFunc(rows, func(a, b *Row) int { return order(a.Rungs[rung-1], b.Rungs[rung-1]) })
	}
	return rows[:min(len(rows), t.Rungs[rung].Trials)]
}

// orderAt returns the order of the trials at the end of a rung, the best first. Early in a training, a score such as
// accuracy is mostly noise. So before the last rung the loss orders all trials within the interval of the best score,
// unless one has ended already.
func (t *Table) orderAt(rung int) func(a, b Stage) int {
	m := metrics.Named(t.Metric)
	stages := []Stage{}
	for _, r := range t.Rows {
		if rung < len(r.Rungs) {
			stages = append(stages, r.Rungs[rung])
		}
	}
	byScore := func(a, b Stage) int { return b.Compare(a.Score, m) }
	if len(stages) == 0 || rung == len(t.Rungs)-1 || slices.ContainsFunc(stages, func(s Stage) bool { return s.Ended }) {
		return byScore
	}
	best := slices.MinFunc(stages, byScore)
	return func(a, b Stage) int {
		if best.Contains(a.Value) && best.Contains(b.Value) {
			return cmp.Or(cmp.Compare(a.Loss, b.Loss), byScore(a, b))
		}
		return byScore(a, b)
	}
}

// sort orders the rows by how far they have come, and then by their place there.
func (t *Table) sort() {
	orders := []func(a, b Stage) int{func(Stage, Stage) int { return 0 }} // by the number of finished rungs
	for rung := range t.Rungs {
		orders = append(orders, t.orderAt(rung))
	}
	slices.SortStableFunc(t.Rows, func(a, b Row) int {
		return cmp.Or(len(b.Rungs)-len(a.Rungs), min(1, len(a.Failed))-min(1, len(b.Failed)), orders[len(a.Rungs)](a.last(), b.last()))
	})
}
