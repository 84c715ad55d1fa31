package sweep

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"carillon"
	"carillon/job"
	"carillon/metrics"
	"carillon/study/trial"
)

// Table is the result of a sweep. Apart from the paths in Winner, it is the same wherever the sweep has run.
type Table struct {
	Metric string   `json:"metric"`
	Search string   `json:"search"`
	Rungs  []Rung   `json:"rungs"`
	Seeds  []string `json:"seeds,omitempty"` // the seeds of every trial, as changes such as seed=1
	Rows   []Row    `json:"rows"`            // the trials, the best first
	Winner Winner   `json:"winner"`
}

// Row holds the settings and the scores of one trial.
type Row struct {
	Trial    string   `json:"trial"`                // the name of the trial's subdirectory
	Settings []string `json:"settings"`             // recipe changes, as key=value
	Rungs    []Stage  `json:"rungs"`                // the score after each completed rung
	Steps    uint64   `json:"steps"`                // planned steps, summed over folds and seeds
	Forgets  *float64 `json:"forgetting,omitempty"` // increase in the loss on the recipe's watch dataset, in the last fold
	Failed   string   `json:"failed,omitempty"`
}

// Stage is the state of a trial at the end of a rung, which is one round of the sweep.
type Stage struct {
	trial.Score
	Steps uint64 `json:"steps"`           // completed steps, summed over folds and seeds
	Ended bool   `json:"ended,omitempty"` // the trial has no more steps to run
}

// Winner describes the final run of the best trial.
type Winner struct {
	Recipe string `json:"recipe,omitempty"` // path of the recipe with all settings
	Run    string `json:"run,omitempty"`    // the run's directory
	SHA256 string `json:"adapter_sha256,omitempty"`

	Test        *trial.Score `json:"test,omitempty"`         // the score on test_datasets
	TestChooses bool         `json:"test_chooses,omitempty"` // Test is optimistic: the same data chose the best checkpoint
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
		r.Forgets = run.Forgets()
	}

	// The per-record outcomes are not saved to disk. Drop them here too, so that a sweep behaves the same whether or
	// not it was resumed.
	stage.Outcomes = nil
	r.Rungs = append(r.Rungs, stage)
	r.Steps = result.Steps
}

func (r *Row) last() Stage {
	if len(r.Rungs) == 0 {
		return Stage{}
	}
	return r.Rungs[len(r.Rungs)-1]
}

// mark returns a remark if the trial has diverged, or has ended without learning anything. Otherwise it returns "".
func (r *Row) mark() string {
	if last := r.last(); last.Ended || last.Standing == metrics.FarWorse {
		return last.Mark()
	}
	return ""
}

// name describes the trial by its settings. A sweep that varies only the seed has no settings.
func (r *Row) name() string { return cmp.Or(strings.Join(r.Settings, " "), "the recipe") }

// describe says how far a trial has come.
func (r *Row) describe(m metrics.Metric) string {
	outcome := fmt.Sprintf("%s %s after %d of %d steps", m.Name, m.Format(r.last().Value), r.last().Steps, r.Steps)
	if mark := r.mark(); mark != "" {
		outcome += "; it " + mark
	}
	return fmt.Sprintf("%s, %s: %s", r.Trial, r.name(), cmp.Or(r.Failed, outcome))
}

// checkComparable returns an error if a trial's score was not measured like those that the table has.
func (t *Table) checkComparable(row *Row, score trial.Score) error {
	for _, other := range t.Rows {
		if len(other.Rungs) == 0 {
			continue
		}
		if err := other.last().CheckComparable(score, metrics.Named(t.Metric)); err != nil {
			return job.BadInput(fmt.Errorf("the trials with %s and with %s are not ranked: %w", other.name(), row.name(), err))
		}
	}
	return nil
}

// unrankLeaks takes the trials out of a rung that were trained on more validation examples than another, and returns them.
func (t *Table) unrankLeaks(rung int) (unranked []*Row) {
	fewest := math.MaxInt
	for _, r := range t.Rows {
		if rung < len(r.Rungs) {
			fewest = min(fewest, r.Rungs[rung].Trained)
		}
	}

	for i := range t.Rows {
		r := &t.Rows[i]
		if rung < len(r.Rungs) && r.Rungs[rung].Trained > fewest {
			r.Failed = fmt.Sprintf("it is not ranked, because it was trained on %d validation examples, and another trial on %d",
				r.Rungs[rung].Trained, fewest)
			r.Rungs = r.Rungs[:rung]
			unranked = append(unranked, r)
		}
	}
	return unranked
}

// entrants returns the trials that train in a rung: the best of the previous rung. Ties go to the earlier trial.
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

// orderAt returns a comparison function that ranks the trials at the end of a rung, the best first.
//
// Early in training, a score such as accuracy is mostly noise. Trials whose scores lie within the confidence
// interval of the best score are therefore ranked by their validation loss. In the last rung, or once any trial has
// finished training, all trials are ranked by their scores.
func (t *Table) orderAt(rung int) func(a, b Stage) int {
	m := metrics.Named(t.Metric)
	stages := []Stage{}
	for _, r := range t.Rows {
		if rung < len(r.Rungs) {
			stages = append(stages, r.Rungs[rung])
		}
	}

	byScore := func(a, b Stage) int { return b.Compare(a.Score, m) }
	anyEnded := slices.ContainsFunc(stages, func(s Stage) bool { return s.Ended })
	if len(stages) == 0 || rung == len(t.Rungs)-1 || anyEnded {
		return byScore
	}

	best := slices.MinFunc(stages, byScore)
	return func(a, b Stage) int {
		if best.Contains(a.Value) && best.Contains(b.Value) {
			return cmp.Or(a.CompareLoss(b.Score), byScore(a, b))
		}
		return byScore(a, b)
	}
}

// sort puts the best trial first. Trials that have completed more rungs rank higher. Among trials with equally many
// rungs, failed ones come last, and the others are ranked by their results in the last rung that they completed.
func (t *Table) sort() {
	var orders []func(a, b Stage) int
	for rung := range t.Rungs {
		orders = append(orders, t.orderAt(rung))
	}

	slices.SortStableFunc(t.Rows, func(a, b Row) int {
		switch {
		case len(a.Rungs) != len(b.Rungs):
			return len(b.Rungs) - len(a.Rungs)
		case a.Failed == "" && b.Failed != "":
			return -1
		case a.Failed != "" && b.Failed == "":
			return 1
		case len(a.Rungs) == 0:
			return 0
		}

		order := orders[len(a.Rungs)-1]
		return order(a.last(), b.last())
	})
}
