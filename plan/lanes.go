package plan

import (
	"carillon/data"
	"carillon/job"
	"carillon/job/layout"
	"carillon/job/recipe"
)

// SimulateLanes returns the work of some lanes, in the order of their steps. spec is the plan's, or a variant of it with the same data.
// The result is nil unless p.HasLanes().
func (p *Plan) SimulateLanes(spec job.Spec) []layout.Load { return recipe.SimulateLanes(spec, p.facts) }

// HasLanes reports whether the plan has the sample of the data that its lanes are fitted to. That of a continued job has not.
func (p *Plan) HasLanes() bool { return len(p.facts.Tokens.Sample.Examples) > 0 }

// countPadding predicts how much of the job's lanes is padding.
func (p *Plan) countPadding() (count data.Padding) {
	lanes := p.Spec.LanePlan()
	for _, load := range p.SimulateLanes(p.Spec) {
		if i := lanes.ShapeFor(load); i >= 0 {
			count.Text += load.Total()
			count.Computed += lanes.Sizes[i].Total()
		}
	}
	return count
}
