package objectives

import (
	"carillon/job"
	"carillon/job/tasks"
)

func init() {
	registerGroups(tasks.Reranker, func(o job.Objective, groups []Group) Sums { return ranking(groups, o.LossType) })
	registerGroups(tasks.Reward, func(_ job.Objective, groups []Group) Sums { return ranking(groups, job.SoftmaxLoss) })
}

// ranking is the loss of a model that gives each candidate one score.
//
// The softmax loss takes the candidates with a target above 0 as positives. For two candidates it is the
// Bradley-Terry loss (Ouyang et al., 2022, https://arxiv.org/abs/2203.02155, equation 1). The logistic loss is
// the mean binary cross-entropy, for targets from 0 to 1 (Nogueira and Cho, 2019,
// https://arxiv.org/abs/1901.04085).
func ranking(groups []Group, lossType string) (s Sums) {
	for _, g := range groups {
		scores := make([]float64, len(g.Rows))
		labels := make([]relevance, len(g.Rows))
		for i, r := range g.Rows {
			scores[i] = r.Outputs[0]
			if r.Target > 0 {
				labels[i] = positive
			}
		}

		loss, slopes, hit := softmaxLoss(scores, labels)
		n := float64(len(g.Rows))
		if lossType != job.SoftmaxLoss {
			// Replace the softmax loss and its derivatives by those of the binary cross-entropy, which is
			// −ln σ(score) + (1 − target)·score. The metric hit (whether a positive ranks first) applies to both losses.
			loss = 0
			for i, r := range g.Rows {
				positiveLoss, slope := logistic(scores[i])
				complement := 1 - float64(r.Target)
				loss += (positiveLoss + float64(complement*scores[i])) / n
				slopes[i] = (slope + complement) / n
			}
		}

		// A single candidate cannot be ranked, so it is a hit if it is classified correctly.
		if len(g.Rows) == 1 {
			hit = indicator((scores[0] > 0) == (g.Rows[0].Target >= 0.5))
		}

		for i, r := range g.Rows {
			r.Gradient[0] = slopes[i]
		}
		s.add(loss, 1, hit)
	}
	return s
}
