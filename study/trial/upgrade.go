package trial

import (
	"context"
	"fmt"
	"strings"

	"carillon"
	"carillon/internal/version"
	"carillon/job/recipe"
	"carillon/plan"
)

// This file continues a series that another version of Carillon has begun. Its trials must stay comparable, so they keep that
// version's defaults.

func (r record) isOfOtherVersion() bool {
	return r.Program != version.Program() || r.IdentityFormat != recipe.IdentityFormat
}

// withEarlierDefaults returns the plan with the defaults of the series in cfg.Dir, if another version has begun that.
func withEarlierDefaults(ctx context.Context, env carillon.Env, p *carillon.Plan, cfg Config) (*carillon.Plan, error) {
	var earlier record
	found, err := (&Series{Config: cfg}).Load(recordFile, &earlier)

	isOfOtherVersion := err == nil && found && earlier.isOfOtherVersion()
	if !cfg.Resume || !isOfOtherVersion {
		return p, nil //nolint:nilerr // Series.claim reports a record that cannot be read.
	}

	kept, differing := p.Recipe.WithDefaultsOf(earlier.Spec, p.Spec)
	if len(differing) == 0 {
		return p, nil
	}

	var keys []string
	for _, c := range differing {
		keys = append(keys, c.Key)
	}
	env.Note(fmt.Sprintf("another version of carillon has begun these trials, and they keep its defaults of %s", strings.Join(keys, ", ")))

	return carillon.NewPlan(ctx, quiet(env, p.Report().Warnings()), kept)
}

// Adopt prepares a score that the series has stored for a comparison with new ones. Another version may hash the same scoring
// differently, and all trials of a series share theirs.
func (s *Series) Adopt(score *Score) {
	if s.isOfOtherVersion {
		score.Fingerprint.Scoring = ""
	}
}

// planJob plans the job of a recipe, with its data. If another version has begun the job, it keeps its settings.
func (s *Series) planJob(ctx context.Context, r carillon.Recipe) (*carillon.Plan, error) {
	earlier, err := carillon.OpenRun(r.Spec().OutputDir)
	hasBegun := err == nil && !earlier.IsFitted()
	if !s.isOfOtherVersion || !hasBegun {
		return carillon.NewPlan(ctx, s.env, r)
	}

	saved, err := earlier.UpgradedSpec()
	if err != nil {
		return nil, err
	}

	p, err := plan.Continue(ctx, s.env, r, saved)
	if err != nil {
		return nil, err
	}
	return p, p.LoadData(ctx, s.env)
}
