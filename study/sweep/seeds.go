package sweep

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"carillon/study/trial"
)

// maxSeeds limits the number of seeds in a range such as seed=1..5.
const maxSeeds = 100

// withoutSeeds removes the dimension "seed" from the space, and returns its values as recipe changes ("seed=1").
// Searching for the best seed would only select noise. Each candidate is instead trained with every seed, and is
// scored by the mean.
func (s Space) withoutSeeds() (rest Space, seeds []string, err error) {
	i := slices.IndexFunc(s, func(d Dimension) bool { return d.Key == "seed" })
	if i < 0 {
		return s, nil, nil
	}

	d := s[i]
	switch {
	case d.Values != nil:
		for _, value := range d.Values {
			seeds = append(seeds, "seed="+value)
		}
	case d.IsInteger && d.High-d.Low < maxSeeds:
		for x := d.Low; x <= d.High; x++ {
			seeds = append(seeds, "seed="+strconv.FormatFloat(x, 'f', 0, 64))
		}
	default:
		return nil, nil, fmt.Errorf("%v: each trial is trained with every seed; expected a list, or a range of at most %d integers",
			d, maxSeeds)
	}
	return slices.Delete(slices.Clone(s), i, i+1), seeds, nil
}

// trialsOf returns a row's trials: one per seed, or a single trial if the sweep does not vary the seed.
func (s *sweep) trialsOf(row Row, until float64) (all []trial.Trial) {
	if s.table.Seeds == nil {
		return []trial.Trial{{Name: row.Trial, Changes: row.Settings, Until: until}}
	}

	for _, seed := range s.table.Seeds {
		all = append(all, trial.Trial{
			Name:    filepath.Join(row.Trial, seed),
			Changes: append(slices.Clip(row.Settings), seed),
			Until:   until,
		})
	}
	return all
}

// runSeeds trains a row's settings once per seed, for the given fraction of the steps, and averages the scores.
func (s *sweep) runSeeds(ctx context.Context, row Row, until float64) (all trial.Result, err error) {
	var scores []trial.Score
	for _, t := range s.trialsOf(row, until) {
		r, err := s.Run(ctx, t)
		if err != nil {
			return all, err
		}

		scores = append(scores, r.Score)
		all.Runs = append(all.Runs, r.Runs...)
		all.Steps += r.Steps
	}

	all.Score = trial.MeanOverSeeds(scores)
	return all, nil
}
