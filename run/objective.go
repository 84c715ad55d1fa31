package run

import (
	"fmt"

	"carillon/job/tasks"
	"carillon/metrics"
)

// NoSignal is the end of the warning that GRPO cannot learn. If all sampled answers to a prompt get the same reward,
// their advantages are 0, and so is the gradient.
const NoSignal = "all answers have the same reward, so there is no signal to learn from: check the graders, " +
	"add one that gives partial credit, raise max_completion_length or num_generations, or train on some right answers first"

// ObjectiveMeans returns the mean of Metrics.Objective[name] over the first tenth and over the last tenth of the steps.
func (c Curve) ObjectiveMeans(name string) (first, last float64) {
	n := min(len(c), max(1, len(c)/10))
	for i := range n {
		first += c[i].Objective[name] / float64(n)
		last += c[len(c)-1-i].Objective[name] / float64(n)
	}
	return first, last
}

// LacksSignal returns the fraction of GRPO's prompts whose sampled answers all had the same reward, and whether that
// fraction exceeds 95 %.
func (c Curve) LacksSignal() (fraction float64, lacks bool) {
	for _, m := range c {
		fraction += m.Objective["frac_reward_zero_std"] / float64(len(c))
	}
	return fraction, fraction > 0.95
}

// ObjectiveWarnings warns if GRPO had hardly any reward signal, or if preference training has made the chosen answers
// less likely.
func (r Record) ObjectiveWarnings(c Curve) []string {
	if withoutSignal, lacks := c.LacksSignal(); lacks {
		return []string{fmt.Sprintf("for %.0f %% of the prompts, %s", 100*withoutSignal, NoSignal)}
	}

	// Log-probabilities are negative, so a factor above 1 lowers the bound. The validation scores are preferred. The
	// first and the last training steps see different examples, so comparing them needs a wider margin.
	before, after := c.ObjectiveMeans(metrics.ChosenLogP)
	hasFallen := len(c) >= healthWindow && after < muchHigher*before
	if r.Scores != nil && r.BaseScores != nil {
		before = r.BaseScores.Values[metrics.ChosenLogP]
		after = r.Scores.Values[metrics.ChosenLogP]
		hasFallen = after < 1.02*before
	}
	if !hasFallen {
		return nil
	}

	advice := "lower the learning rate"
	if r.Task == tasks.DPO {
		advice += " or set rpo_alpha: 1"
	}
	return []string{fmt.Sprintf("the chosen answers have become less likely (%s from %.2f to %.2f): read some answers, and if they "+
		"are worse, %s", metrics.ChosenLogP, before, after, advice)}
}
