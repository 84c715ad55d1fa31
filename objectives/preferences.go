package objectives

import (
	"carillon/internal/strictmath"
	"carillon/job"
	"carillon/job/tasks"
)

var (
	_ = registerGroups(tasks.DPO, ofPairs(dpo))
	_ = registerGroups(tasks.SimPO, ofPairs(simPO))
	_ = registerGroups(tasks.ORPO, ofPairs(orpo))
)

// answer is the chosen or the rejected answer of a pair.
type answer struct {
	logP, reference float64 // summed over its tokens
	tokens          float64
	reward, slope   float64 // the loss sets them; slope is its derivative by logP
}

// ofPairs returns the GroupLoss for the loss of one pair.
func ofPairs(loss func(o job.Objective, chosen, rejected *answer) float64) GroupLoss {
	return func(o job.Objective, groups []Group) (s Sums) {
		for _, g := range groups {
			var pair [2]answer
			for i, r := range g.Rows {
				pair[i] = answer{logP: sum(r.Outputs), reference: sum(r.Reference), tokens: float64(len(r.Outputs))}
			}
			c := &pair[0]
			r := &pair[1]
			value := loss(o, c, r)
			s.add(value, 1, indicator(c.reward > r.reward), c.reward-r.reward, c.reward, r.reward, c.logP, r.logP)
			for i, row := range g.Rows {
				for token := range row.Gradient {
					row.Gradient[token] = pair[i].slope
				}
			}
		}
		return s
	}
}

// supervised returns the answer's loss per token, times a weight, and adds to its slope.
func (a *answer) supervised(weight float64) float64 {
	a.slope -= weight / a.tokens
	return -weight * a.logP / a.tokens
}

// dpo is direct preference optimization (Rafailov et al., 2023, https://arxiv.org/abs/2305.18290, equation 7), with the
// supervised term of Pang et al., 2024 (https://arxiv.org/abs/2404.19733, equation 1).
func dpo(o job.Objective, c, r *answer) float64 {
	c.reward, r.reward = float64(o.Beta*(c.logP-c.reference)), float64(o.Beta*(r.logP-r.reference))
	loss, slope := logistic(c.reward - r.reward)
	c.slope = float64(o.Beta * slope)
	r.slope = -c.slope
	return loss + c.supervised(o.RPOAlpha)
}

// simPO rewards the mean log-probability of an answer (Meng et al., 2024, https://arxiv.org/abs/2405.14734, equation 6).
func simPO(o job.Objective, c, r *answer) float64 {
	c.reward, r.reward = o.Beta*c.logP/c.tokens, o.Beta*r.logP/r.tokens
	loss, slope := logistic(c.reward - r.reward - *o.SimPOGamma)
	c.slope, r.slope = o.Beta*slope/c.tokens, -o.Beta*slope/r.tokens
	return loss
}

// orpo adds the odds ratio to the supervised loss (Hong et al., 2024, https://arxiv.org/abs/2403.07691, equations 6 and 7).
func orpo(o job.Objective, c, r *answer) float64 {
	logOdds := func(a *answer) (odds, others float64) {
		a.reward = o.Beta * a.logP / a.tokens
		others = max(1-strictmath.Exp(a.logP/a.tokens), 1e-7) // in float32 an answer can be certain
		return a.logP/a.tokens - strictmath.Log(others), others
	}
	chosen, notChosen := logOdds(c)
	rejected, notRejected := logOdds(r)
	loss, slope := logistic(chosen - rejected)
	c.slope, r.slope = o.Beta*slope/(notChosen*c.tokens), -o.Beta*slope/(notRejected*r.tokens)
	return float64(o.Beta*loss) + c.supervised(1)
}
