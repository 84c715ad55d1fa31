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

	// reduction is the factor by which successive halving reduces the number of trials from one round (rung) to the
	// next. It also sets the default budget: 12 trials may together train as many steps as 12/3 = 4 full runs.
	reduction = 3

	// maxPerRun limits successive halving to this many trials for each full run that the budget allows. With more,
	// each trial would get too few steps in the first rung to be judged.
	maxPerRun = 6
)

// Rung is one round of a sweep. For example, {Trials: 4, Until: 0.5} trains the best four trials up to half of
// their steps.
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

// A grid tries several values, called points, of a dimension that is a range, such as learning_rate=1e-4..1e-2.
const (
	minPointsPerRange  = 2 // only the two ends
	finePointsPerRange = 3
)

// candidates returns the settings to try: a grid, or a random sample. Successive halving uses a grid if it fits the
// budget and is not too coarse.
func (c Config) candidates(seed uint64) ([]settings, error) {
	targetTrials, trialLimit := c.trialCounts()
	gridFits := c.Space.gridSize(minPointsPerRange) <= min(trialLimit, maxTrials)

	if c.Search == Grid {
		if !gridFits {
			return nil, fmt.Errorf("the grid has more than %d settings: use fewer values, a larger budget, or the search %s or %s",
				trialLimit, Halving, Random)
		}
		return c.Space.grid(targetTrials), nil
	}

	if c.Search == Halving && gridFits && c.Space.hasFineGrid(targetTrials) {
		return c.Space.grid(targetTrials), nil
	}
	return c.Space.sample(min(targetTrials, maxTrials), seed), nil
}

// trialCounts returns the number of trials to aim for, and the largest number that the budget allows.
func (c Config) trialCounts() (target, limit int) {
	switch {
	case c.Budget == 0:
		return usualTrials, maxTrials
	case c.Search == Halving:
		return int(reduction * c.Budget), int(maxPerRun * c.Budget)
	}
	return int(c.Budget), int(c.Budget)
}

// hasFineGrid reports whether a grid covers the space well. It does if all dimensions are lists, or if only one is a
// range, and the given number of trials is enough for finePointsPerRange points in it.
func (s Space) hasFineGrid(trials int) bool {
	ranges := 0
	for _, d := range s {
		if d.Values == nil {
			ranges++
		}
	}
	return ranges == 0 || (ranges == 1 && s.gridSize(finePointsPerRange) <= trials)
}

// halve plans successive halving for n trials. budget is the total training allowed, in full runs, and must exceed 1.
//
// Each rung keeps a third of the trials. The rungs end at the fractions ..., f², f, 1 of a trial's steps, where f is
// the largest factor that fits the budget.
func halve(n int, budget float64) []Rung {
	// Two trials may reach the last rung, and be trained in full. If those two runs alone would take more than half
	// of the budget, only one trial may.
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
		factor := (low + high) / 2
		shorten(rungs, factor)
		if cost(rungs) <= budget {
			low = factor
		} else {
			high = factor
		}
	}

	shorten(rungs, low)
	return rungs
}

// shorten sets the rungs' Until to ..., factor², factor, 1, in place.
func shorten(rungs []Rung, factor float64) {
	for i := len(rungs) - 2; i >= 0; i-- {
		rungs[i].Until = factor * rungs[i+1].Until
	}
}

// cost returns the total training of all rungs, where 1 is one trial trained to its end.
func cost(rungs []Rung) (sum float64) {
	start := 0.0
	for _, r := range rungs {
		sum += float64(float64(r.Trials) * (r.Until - start))
		start = r.Until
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
