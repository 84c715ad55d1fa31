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

	before, after, hasFallen := r.chosenLogPDrop(c)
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

// chosenLogPDrop returns the log-probability of the chosen answers before and after training, and whether it has
// clearly fallen. It uses the validation scores. Without them, it compares the first and the last steps, with a wider
// margin because their examples differ.
func (r Record) chosenLogPDrop(c Curve) (before, after float64, hasFallen bool) {
	// Log-probabilities are negative, so 1.02*before is 2 % lower than before.
	const (
		validationMargin = 1.02
		trainingMargin   = 1.3
	)

	if r.Scores != nil && r.BaseScores != nil {
		before = r.BaseScores.Values[metrics.ChosenLogP]
		after = r.Scores.Values[metrics.ChosenLogP]
		return before, after, after < validationMargin*before
	}

	before, after = c.ObjectiveMeans(metrics.ChosenLogP)
	return before, after, len(c) >= healthWindow && after < trainingMargin*before
}
