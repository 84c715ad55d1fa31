package objectives

import (
	"carillon/internal/strictmath"
	"carillon/job"
	"carillon/job/tasks"
)

func init() {
	registerGroups(tasks.DPO, ofPairs(dpo))
	registerGroups(tasks.SimPO, ofPairs(simPO))
	registerGroups(tasks.ORPO, ofPairs(orpo))
}

// answer is the chosen or the rejected answer of a pair.
type answer struct {
	logP      float64 // the log-probability under the model, summed over the tokens
	reference float64 // the same sum under the reference model
	tokens    float64 // the number of tokens

	// The loss sets these fields.
	reward float64 // the implicit reward
	slope  float64 // the derivative of the loss with respect to logP
}

// ofPairs turns the loss of one pair into a loss of groups.
func ofPairs(loss func(o job.Objective, chosen, rejected *answer) float64) GroupLoss {
	return func(o job.Objective, groups []Group) (s Sums) {
		for _, g := range groups {
			var pair [2]answer
			for i, r := range g.Rows {
				pair[i] = answer{logP: sum(r.Outputs), reference: sum(r.Reference), tokens: float64(len(r.Outputs))}
			}

			chosen := &pair[0]
			rejected := &pair[1]
			pairLoss := loss(o, chosen, rejected) // This also sets the reward and the slope of both answers.

			accuracy := indicator(chosen.reward > rejected.reward)
			margin := chosen.reward - rejected.reward
			s.add(pairLoss, 1, accuracy, margin, chosen.reward, rejected.reward, chosen.logP, rejected.logP)

			for i, row := range g.Rows {
				for token := range row.Gradient {
					row.Gradient[token] = pair[i].slope
				}
			}
		}
		return s
	}
}

// addSupervised returns weight times the answer's mean cross-entropy, and adds the derivative to a.slope.
func (a *answer) addSupervised(weight float64) float64 {
	a.slope -= weight / a.tokens
	return -weight * a.logP / a.tokens
}

// dpo is direct preference optimization (Rafailov et al., 2023, https://arxiv.org/abs/2305.18290, equation 7), with the
// supervised term of Pang et al., 2024 (https://arxiv.org/abs/2404.19733, equation 1).
func dpo(o job.Objective, c, r *answer) float64 {
	c.reward = float64(o.Beta * (c.logP - c.reference))
	r.reward = float64(o.Beta * (r.logP - r.reference))

	loss, slope := logistic(c.reward - r.reward)
	c.slope = float64(o.Beta * slope)
	r.slope = -c.slope
	supervised := c.addSupervised(o.RPOAlpha)
	return loss + supervised
}

// simPO rewards the mean log-probability of an answer (Meng et al., 2024, https://arxiv.org/abs/2405.14734,
// equation 6).
func simPO(o job.Objective, c, r *answer) float64 {
	c.reward = o.Beta * c.logP / c.tokens
	r.reward = o.Beta * r.logP / r.tokens

	loss, slope := logistic(c.reward - r.reward - *o.SimPOGamma)
	c.slope = o.Beta * slope / c.tokens
	r.slope = -o.Beta * slope / r.tokens
	return loss
}

// orpo adds the odds ratio to the supervised loss (Hong et al., 2024, https://arxiv.org/abs/2403.07691, equations
// 6 and 7).
func orpo(o job.Objective, c, r *answer) float64 {
	c.reward = o.Beta * c.logP / c.tokens
	r.reward = o.Beta * r.logP / r.tokens

	// logOdds returns ln(p/(1-p)) and 1-p, where p is the geometric mean of the tokens' probabilities.
	logOdds := func(a *answer) (value, complement float64) {
		// In float32, p can round to 1. The lower limit keeps the logarithm finite.
		complement = max(1-strictmath.Exp(a.logP/a.tokens), 1e-7)
		return a.logP/a.tokens - strictmath.Log(complement), complement
	}

	chosenLogOdds, chosenComplement := logOdds(c)
	rejectedLogOdds, rejectedComplement := logOdds(r)
	loss, slope := logistic(chosenLogOdds - rejectedLogOdds)

	c.slope = o.Beta * slope / (chosenComplement * c.tokens)
	r.slope = -o.Beta * slope / (rejectedComplement * r.tokens)
	supervised := c.addSupervised(1)
	return float64(o.Beta*loss) + supervised
}
