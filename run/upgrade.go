package run

import (
	"cmp"
	"fmt"
	"slices"

	"carillon/job"
	"carillon/job/recipe"
)

// FirstProgram returns the version of Carillon that has begun the run, or "" if that is not known.
func (r Record) FirstProgram() string {
	if len(r.Origin.Programs) == 0 {
		return ""
	}
	return r.Origin.Programs[0]
}

// UpgradedSpec returns the settings with which this program would continue the run after its last step (recipe.Upgrade).
func (r *Run) UpgradedSpec() (job.Spec, error) {
	spec, err := recipe.DecodeSpec(r.Origin.Spec)
	if err != nil {
		return spec, job.BadInput(fmt.Errorf("%s: origin.spec: %w", r.Path(RecordFile), err))
	}

	return recipe.Upgrade(spec, recipe.Saved{
		Identity: r.Identity,
		BaseHash: r.BaseSHA256,
		DataHash: r.DataSHA256,
		Step:     r.Steps,
		Program:  r.FirstProgram(),
	})
}

// RecordUpgrades replaces the run's own upgrades in its lineage. Those of its ancestors stay.
func (r *Run) RecordUpgrades(upgrades []job.Upgrade) {
	forks := slices.Clone(r.Lineage.Forks)
	for len(forks) > 0 && forks[len(forks)-1].IsUpgrade() {
		forks = forks[:len(forks)-1]
	}

	for _, u := range upgrades {
		from := cmp.Or(u.From, r.FirstProgram()) // A cluster does not know which version has submitted a job.
		forks = append(forks, Fork{Parent: r.Dir, Step: u.Step, FromProgram: from, ToProgram: u.To})
	}
	r.Lineage.Forks = forks
}
