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
// clipping is not needed. On a GPU, sampling and training compute slightly different log-probabilities, and the
// importance ratio corrects the gradient for that.
//
// The policy loss is always near zero and shows no progress, so Sums.Loss reports minus the mean reward instead. A
// group whose rewards are all equal has no gradient, so its Outputs may be nil.
func grpo(o job.Objective, groups []Group) (s Sums) {
	for _, g := range groups {
		n := float64(len(g.Rows))
		scores := make([]float64, len(o.Graders))

		var mean, squares, clipped, gap float64
		tokens := 0
		for _, r := range g.Rows {
			mean += float64(r.Target)
			clipped += indicator(!r.Ended)
			tokens += len(r.Reference)
			addScaled(scores, 1/n, r.Scores)
		}
		mean /= n

		for _, r := range g.Rows {
			squares += float64((float64(r.Target) - mean) * (float64(r.Target) - mean))
		}

		// The advantage is the reward, standardized within the group.
		for _, r := range g.Rows {
			advantage := (float64(r.Target) - mean) / (math.Sqrt(squares/max(n-1, 1)) + 1e-4)
			for i, logP := range r.Outputs {
				gap += math.Abs(logP - r.Reference[i])
				r.Gradient[i] = -advantage * min(strictmath.Exp(logP-r.Reference[i]), maxRatio)
			}
		}

		metrics := []float64{indicator(!g.HasSignal()), float64(tokens) / n, clipped / n, gap / float64(tokens)}
		s.add(-mean, tokens, append(metrics, scores...)...)
	}
	return s
}

// HasSignal reports whether the rewards of a group's answers differ. Otherwise its gradient is zero.
func (g Group) HasSignal() bool {
	return slices.ContainsFunc(g.Rows, func(r Row) bool { return r.Target != g.Rows[0].Target })
}
