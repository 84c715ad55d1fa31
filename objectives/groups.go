package objectives

import (
	"math"

	"carillon/internal/strictmath"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
)

// Group holds the rows of one example that a loss compares, after the forward pass.
type Group struct {
	Rows  []Row
	Class int32 // examples of the same class are not used as negatives for each other; 0: no class
}

// Row is a row of a group, with what the model has computed for it.
type Row struct {
	shard.Row
	// Outputs holds the row's embedding, its score, or the log-probability of each answer token, depending on the task.
	Outputs []float64
	// Reference holds the log-probabilities of the answer tokens under the reference model, which is the model at
	// step 0, or only their sum. For GRPO it holds the log-probabilities with which the tokens were sampled.
	Reference []float64
	// Gradient is the derivative of the loss with respect to Outputs. The loss adds to it, and the backward pass
	// starts from it.
	Gradient []float64

	// These fields are set for a sampled answer, whose reward is in Target.
	Text   string
	Scores []float64 // the score from each grader
	Ended  bool      // whether the answer has a stop token
}

// Sums are a loss and its metrics, each summed over groups.
type Sums struct {
	Loss    float64
	Divisor int       // what the summed gradient is divided by: the number of groups, or of sampled tokens for GRPO
	Metrics []float64 // in the order of job.Objective.StepMetrics
}

// add adds the terms of one group.
func (s *Sums) add(loss float64, divisor int, metrics ...float64) {
	if s.Metrics == nil {
		s.Metrics = make([]float64, len(metrics))
	}

	s.Loss += loss
	s.Divisor += divisor
	for i, x := range metrics {
		s.Metrics[i] += x
	}
}

// GroupLoss returns the loss of groups, and fills in the Gradient of their rows. It gets the groups of one lane,
// or of all lanes for a task with in-batch negatives.
//
// It must give the same bits on every processor. So it uses package strictmath, and writes float64(x*y) before an
// addition, which prevents a fused multiply-add.
type GroupLoss func(job.Objective, []Group) Sums

var groupLosses = map[tasks.Task]GroupLoss{}

func registerGroups(task tasks.Task, loss GroupLoss) {
	groupLosses[task] = loss
}

// OfGroups returns the loss of groups, and replaces the Gradient of their rows. The objective's task must have groups.
func OfGroups(o job.Objective, groups []Group) Sums {
	for _, g := range groups {
		for i := range g.Rows {
			g.Rows[i].Gradient = make([]float64, len(g.Rows[i].Outputs))
		}
	}
	return groupLosses[o.TaskType](o, groups)
}

// logistic returns −ln σ(x), and its derivative.
func logistic(x float64) (loss, slope float64) {
	loss = max(-x, 0) + strictmath.Log(1+strictmath.Exp(-math.Abs(x)))
	return loss, -strictmath.Exp(-x - loss)
}

// relevance is the label of a logit in softmaxLoss. A masked logit is ignored.
type relevance uint8

const (
	negative relevance = iota
	positive
	masked
)

// softmaxLoss returns the cross-entropy of each positive logit against all negative logits, averaged over the
// positives. slopes has its derivative with respect to each logit. hit is 1 if a positive logit is above all
// negative logits. Without a positive, all results are zero.
func softmaxLoss(logits []float64, labels []relevance) (loss float64, slopes []float64, hit float64) {
	slopes = make([]float64, len(logits))

	// Find the largest logit and the number of logits for each label.
	top := [...]float64{negative: math.Inf(-1), positive: math.Inf(-1), masked: 0}
	count := [masked + 1]float64{}
	for i, label := range labels {
		top[label] = max(top[label], logits[i])
		count[label]++
	}

	hit = indicator(top[positive] > top[negative])
	if count[negative] == 0 {
		return 0, slopes, hit
	}

	// Until the last loop, the slope of a negative holds its unnormalized softmax, and total is the normalizer.
	total := 0.0
	for i, label := range labels {
		if label == negative {
			slopes[i] = strictmath.Exp(logits[i] - top[negative])
			total += slopes[i]
		}
	}

	// The loss of a positive is −ln σ(logit − L), where L is the log-sum-exp of the negatives. negativesSlope is the
	// derivative of the loss with respect to L.
	negativesSlope := 0.0
	for i, label := range labels {
		if label == positive {
			term, slope := logistic(logits[i] - top[negative] - strictmath.Log(total))
			loss += term / count[positive]
			slopes[i] = slope / count[positive]
			negativesSlope -= slopes[i]
		}
	}

	// Apply the chain rule. The derivative of L with respect to the negative logits is their softmax.
	for i, label := range labels {
		if label == negative {
			slopes[i] *= negativesSlope / total
		}
	}
	return loss, slopes, hit
}

func indicator(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func sum(x []float64) (total float64) {
	for _, v := range x {
		total += v
	}
	return total
}
