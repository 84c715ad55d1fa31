package sweep

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
)

// The ways to search.
const (
	Halving = "halving" // many settings begin, and only the best continue (Jamieson and Talwalkar, AISTATS 2016)
	Grid    = "grid"    // all combinations, each to its end
	Random  = "random"  // random settings, each to its end (Bergstra and Bengio, JMLR 13, 2012)
)

const (
	usualTrials = 12
	maxTrials   = 1000
	// reduction is the factor by which each rung of Halving has fewer trials. With its usual budget, Halving takes that
	// much less than all its trials to their end.
	reduction = 3
	// maxPerRun is the largest number of trials that share the steps of one full run: with more, the first rung is too
	// short to judge them.
	maxPerRun = 6
)

// Rung is a round of a sweep: this number of trials train up to a fraction of their steps.
type Rung struct {
	Trials int     `json:"trials"`
	Until  float64 `json:"until"`
}

// schedule returns the settings to try, and the rungs. It depends on nothing but its arguments.
func (c Config) schedule(seed uint64) ([]settings, []Rung, error) {
	trials, err := c.candidates(seed)
	if err != nil || c.Search != Halving {
		return trials, []Rung{{len(trials), 1}}, err
	}
	return trials, halve(len(trials), cmp.Or(c.Budget, max(1.5, float64(len(trials))/reduction))), nil
}

func (c Config) candidates(seed uint64) ([]settings, error) {
	usual := cmp.Or(int(c.Budget), usualTrials)
	limit := cmp.Or(int(c.Budget), maxTrials)
	if c.Search == Halving {
		usual = cmp.Or(int(reduction*c.Budget), usualTrials)
		limit = cmp.Or(int(maxPerRun*c.Budget), maxTrials)
	}
	ranges := len(slices.DeleteFunc(slices.Clone(c.Space), func(d Dimension) bool { return d.Values != nil }))
	switch fits := c.Space.gridSize(2) <= min(limit, maxTrials); {
	case c.Search == Grid && !fits:
		return nil, fmt.Errorf("the grid has more than %d settings: use fewer values, a larger budget, or the search %s or %s",
			limit, Halving, Random)
	case c.Search == Grid, c.Search == Halving && fits && (ranges == 0 || ranges == 1 && c.Space.gridSize(3) <= usual):
		return c.Space.grid(usual), nil
	}
	return c.Space.sample(min(usual, maxTrials), seed), nil
}

// halve returns the rungs of n trials that take as many steps as budget full runs, which is more than 1. Each rung is
// longer than the one before by the same factor, and the last one has two trials if that is at most half the budget.
func halve(n int, budget float64) []Rung {
	rungs := []Rung{{n, 1}}
	for last := n; float64(n) > budget && last > 1 && (last > 2 || budget < 4); {
		last = (last + reduction - 1) / reduction
		rungs = append(rungs, Rung{Trials: last, Until: 1})
	}
	low := 0.0
	high := 1.0
	for range 30 { // bisection: the cost grows with the factor
		if factor := (low + high) / 2; cost(shorten(rungs, factor)) <= budget {
			low = factor
		} else {
			high = factor
		}
	}
	return shorten(rungs, low)
}

// shorten makes each rung end at factor times the end of the next one.
func shorten(rungs []Rung, factor float64) []Rung {
	for i := len(rungs) - 2; i >= 0; i-- {
		rungs[i].Until = factor * rungs[i+1].Until
	}
	return rungs
}

// cost returns the steps of all rungs, in full runs.
func cost(rungs []Rung) (sum float64) {
	before := 0.0
	for _, r := range rungs {
		sum += float64(float64(r.Trials) * (r.Until - before))
		before = r.Until
	}
	return sum
}

// describeRungs says what a sweep trains.
func describeRungs(rungs []Rung) string {
	var all []string
	for i, r := range rungs {
		who := fmt.Sprint("the best ", r.Trials)
		until := fmt.Sprintf("until %.0f %% of their steps", 100*r.Until)
		if i == 0 {
			who = english.Plural(r.Trials, "trial", "")
		}
		if i == len(rungs)-1 {
			until = "to the end"
		}
		all = append(all, who+" "+until)
	}
	return strings.Join(all, ", then ")
}
