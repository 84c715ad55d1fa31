package objectives

import (
	"math"

	"carillon/internal/strictmath"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
)

// Group is an example of a task with groups, after the forward pass.
type Group struct {
	Rows  []Row
	Class int32 // see shard.Group
}

// Row is a row of a group, with what the model has computed for it.
type Row struct {
	shard.Row
	// Outputs are its embedding, its score, or the log-probability of each token of its answer.
	Outputs []float64
	// Reference has those log-probabilities for the model at step 0, or for the sampler.
	Reference []float64
	// Gradient is the derivative of the loss by each of Outputs. The loss adds to it, and the backward pass starts from it.
	Gradient []float64

	// A sampled answer also has these. Its reward is the Target.
	Text   string
	Scores []float64 // by grader
	Ended  bool      // it has a stop token
}

// Sums are a loss and its metrics, each summed over groups.
type Sums struct {
	Loss    float64
	Divisor int       // of the gradient: the groups, or the sampled tokens
	Metrics []float64 // see job.Objective.StepMetrics
}

// add adds a group.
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

// GroupLoss returns the loss of a lane's groups, or of all lanes' if tasks.Groups says InBatch, and fills in their Gradient. It
// gives the same bits on every processor: it uses package strictmath, and converts each product before it adds to it.
type GroupLoss func(job.Objective, []Group) Sums

var groupLosses = map[tasks.Task]GroupLoss{}

func registerGroups(task tasks.Task, loss GroupLoss) GroupLoss {
	groupLosses[task] = loss
	return loss
}

// OfGroups applies the GroupLoss of an objective's task, which must have groups. It gives the rows a new Gradient.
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

// The labels of softmaxLoss.
type relevance uint8

const (
	negative relevance = iota
	positive
	masked
)

// softmaxLoss returns the cross-entropy of each positive logit against all negative ones, averaged over the positives, and its
// derivative by each logit. hit is 1 if a positive logit is above all negative ones. Without a positive, all are zero.
func softmaxLoss(logits []float64, labels []relevance) (loss float64, slopes []float64, hit float64) {
	slopes = make([]float64, len(logits))
	top := [...]float64{math.Inf(-1), math.Inf(-1), masked: 0}
	count := [masked + 1]float64{}
	for i, label := range labels {
		top[label] = max(top[label], logits[i])
		count[label]++
	}
	hit = indicator(top[positive] > top[negative])
	if count[negative] == 0 {
		return 0, slopes, hit
	}
	var total, pull float64
	for i, label := range labels {
		if label == negative {
			slopes[i] = strictmath.Exp(logits[i] - top[negative])
			total += slopes[i]
		}
	}
	for i, label := range labels {
		if label == positive {
			one, slope := logistic(logits[i] - top[negative] - strictmath.Log(total))
			loss += one / count[positive]
			slopes[i] = slope / count[positive]
			pull -= slopes[i]
		}
	}
	for i, label := range labels {
		if label == negative {
			slopes[i] *= pull / total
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
