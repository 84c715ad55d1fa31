package sweep

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"
)

// The search strategies.
const (
	Halving = "halving" // successive halving: only the best trials continue (Jamieson and Talwalkar, AISTATS 2016)
	Grid    = "grid"    // all combinations, each trained in full
	Random  = "random"  // random settings, each trained in full (Bergstra and Bengio, JMLR 13, 2012)
)

const (
	usualTrials = 12
	maxTrials   = 1000
	// reduction is the factor by which the number of trials shrinks from one rung to the next. The default budget
	// of Halving is the number of trials divided by this factor.
	reduction = 3
	// maxPerRun is the largest number of trials that share the steps of one full run: with more, the first rung is too
	// short to judge them.
	maxPerRun = 6
)

// Rung is a round of a sweep, in which Trials trials train up to the fraction Until of their steps.
type Rung struct {
	Trials int     `json:"trials"`
	Until  float64 `json:"until"`
}

// schedule returns the settings to try, and the rungs. It depends on nothing but its arguments.
func (c Config) schedule(seed uint64) ([]settings, []Rung, error) {
	trials, err := c.candidates(seed)
	if err != nil {
		return nil, nil, err
	}
	if c.Search != Halving {
		return trials, singleRung(len(trials)), nil
	}

	defaultBudget := max(1.5, float64(len(trials))/reduction)
	return trials, halve(len(trials), cmp.Or(c.Budget, defaultBudget)), nil
}

// singleRung returns the schedule that trains n trials in full.
func singleRung(n int) []Rung { return []Rung{{Trials: n, Until: 1}} }

// candidates returns the settings to try: a grid, or a random sample. Halving uses a grid if the space is small.
func (c Config) candidates(seed uint64) ([]settings, error) {
	usual := cmp.Or(int(c.Budget), usualTrials)
	limit := cmp.Or(int(c.Budget), maxTrials)
	if c.Search == Halving {
		usual = cmp.Or(int(reduction*c.Budget), usualTrials)
		limit = cmp.Or(int(maxPerRun*c.Budget), maxTrials)
	}

	ranges := 0
	for _, d := range c.Space {
		if d.Values == nil {
			ranges++
		}
	}
	fits := c.Space.gridSize(2) <= min(limit, maxTrials)
	gridIsFineEnough := ranges == 0 || (ranges == 1 && c.Space.gridSize(3) <= usual)

	switch {
	case c.Search == Grid && !fits:
		return nil, fmt.Errorf("the grid has more than %d settings: use fewer values, a larger budget, or the search %s or %s",
			limit, Halving, Random)
	case c.Search == Grid, c.Search == Halving && fits && gridIsFineEnough:
		return c.Space.grid(usual), nil
	}
	return c.Space.sample(min(usual, maxTrials), seed), nil
}

// halve returns the rungs for n trials, which together take the steps of budget full runs. budget must exceed 1.
// Each rung ends later than the one before by the same factor. The last rung may keep two trials if they take at
// most half the budget.
func halve(n int, budget float64) []Rung {
	finalists := 2
	if budget < 4 {
		finalists = 1
	}

	rungs := singleRung(n)
	if float64(n) > budget {
		for trials := n; trials > finalists; {
			trials = (trials + reduction - 1) / reduction
			rungs = append(rungs, Rung{Trials: trials, Until: 1})
		}
	}

	// The cost grows with the factor, so bisection finds the largest factor within the budget.
	low := 0.0
	high := 1.0
	for range 30 {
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
