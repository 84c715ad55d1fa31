package objectives

import (
	"math"
	"slices"

	"carillon/internal/strictmath"
	"carillon/job"
	"carillon/job/tasks"
)

func init() {
	registerGroups(tasks.GRPO, grpo)
}

// maxRatio is the upper limit of the importance ratio: a token's probability in training, divided by its
// probability during sampling.
const maxRatio = 2

// grpo is the policy gradient with advantages relative to the group (Shao et al., 2024,
// https://arxiv.org/abs/2402.03300, section 4.1), averaged over all tokens of the step (Yu et al., 2025,
// https://arxiv.org/abs/2503.14476, section 3.3). Each batch of samples is used for only one update, so PPO's
// clipping is not needed. On a GPU and with int16, sampling and training compute slightly different log-probabilities,
// and the importance ratio corrects the gradient for that.
//
// The policy loss is always near zero and shows no progress, so Sums.Loss reports minus the mean reward instead. A
// group whose rewards are all equal has no gradient, so its Outputs may be nil.
func grpo(o job.Objective, groups []Group) (s Sums) {
	for _, g := range groups {
		mean, std := g.rewardStats()

		tokens := 0
		for _, r := range g.Rows {
			tokens += len(r.Reference)

			// The advantage is the reward, standardized within the group.
			advantage := (float64(r.Target) - mean) / (std + 1e-4)
			for i, logP := range r.Outputs {
				ratio := min(strictmath.Exp(logP-r.Reference[i]), maxRatio)
				r.Gradient[i] = -advantage * ratio
			}
		}

		s.add(-mean, tokens, g.samplingMetrics(tokens, len(o.Graders))...)
	}
	return s
}

// rewardStats returns the mean and the sample standard deviation of the rewards of a group's answers.
func (g Group) rewardStats() (mean, std float64) {
	n := float64(len(g.Rows))

	total := 0.0
	for _, r := range g.Rows {
		total += float64(r.Target)
	}
	mean = total / n

	squares := 0.0
	for _, r := range g.Rows {
		deviation := float64(r.Target) - mean
		squares += float64(deviation * deviation)
	}
	return mean, math.Sqrt(squares / max(n-1, 1))
}

// samplingMetrics returns the metrics of a group of sampled answers, in the order of job.Objective.StepMetrics.
// tokens is the total length of the answers.
func (g Group) samplingMetrics(tokens, graders int) []float64 {
	n := float64(len(g.Rows))

	var truncated, logProbDiff float64
	meanScores := make([]float64, graders)
	for _, r := range g.Rows {
		truncated += indicator(!r.Ended)
		addScaled(meanScores, 1/n, r.Scores)
		for i, logP := range r.Outputs {
			logProbDiff += math.Abs(logP - r.Reference[i])
		}
	}

	metrics := []float64{
		indicator(!g.HasSignal()),     // frac_reward_zero_std
		float64(tokens) / n,           // completions/mean_length
		truncated / n,                 // completions/clipped_ratio
		logProbDiff / float64(tokens), // sampling/sampling_logp_difference/mean
	}
	return append(metrics, meanScores...)
}

// HasSignal reports whether the rewards of a group's answers differ. Otherwise its gradient is zero.
func (g Group) HasSignal() bool {
	return slices.ContainsFunc(g.Rows, func(r Row) bool { return r.Target != g.Rows[0].Target })
}
