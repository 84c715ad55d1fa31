package train

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/job"
	"carillon/job/tasks"
)

// Metrics is a line of metrics.jsonl: one finished step.
type Metrics struct {
	StepInfo
	Loss            float64 `json:"loss"` // mean over the step's target tokens
	GradNorm        float64 `json:"grad_norm"`
	Tokens          int64   `json:"tokens"` // target tokens
	TokensPerSecond float64 `json:"tokens_per_second"`
	Evaluation              // after the step; zero if there was none

	// Initial is the evaluation before the first step. Only the line of that step has it.
	Initial *Evaluation `json:"initial,omitempty"`
}

// Evaluation holds the metrics of one evaluation.
type Evaluation struct {
	EvalLoss     *float64 `json:"eval_loss,omitempty"`     // mean over the target tokens of the validation set
	EvalAccuracy *float64 `json:"eval_accuracy,omitempty"` // a single-label classifier's accuracy on the validation set

	// EvalNotFinite counts the validation batches whose loss is NaN or infinite. If there are any, EvalLoss is nil.
	EvalNotFinite int64 `json:"eval_not_finite,omitempty"`

	// EvalLosses has the validation loss of each of the recipe's datasets, and then of its test_datasets, or nil for one without
	// validation examples. It ends with the last that has some, and is empty if all are from one dataset.
	EvalLosses []*float64 `json:"eval_losses,omitempty"`

	// WatchLosses has the loss on each file of the recipe's watch, or nil for one without examples. It is empty unless the nodes
	// measure forgetting (job.Spec.NodesWatch).
	WatchLosses []*float64 `json:"watch_losses,omitempty"`
}

// NewMetrics converts a step's Record, whose losses are totals, to Metrics, whose losses are means per token.
func NewMetrics(r Record) Metrics {
	m := Metrics{
		StepInfo: r.StepInfo,
		Loss:     r.Counters.MeanLoss(),
		GradNorm: r.Norm,
		Tokens:   r.Counters[allreduce.Tokens],
	}

	if r.Seconds > 0 {
		m.TokensPerSecond = float64(m.Tokens) / r.Seconds
	}
	if r.Eval != nil {
		m.Evaluation = NewEvaluation(*r.Eval)
	}
	if r.InitialEval != nil {
		m.Initial = new(NewEvaluation(*r.InitialEval))
	}

	return m
}

// NewEvaluation converts the totals of an evaluation to means.
func NewEvaluation(e checkpoint.Eval) Evaluation {
	means := Evaluation{EvalLoss: e.Loss(), EvalLosses: meanLosses(e.Datasets), WatchLosses: meanLosses(e.Watched)}
	means.EvalNotFinite = e.Counters[allreduce.BadLoss]
	if accuracy, ok := e.Counters.Accuracy(); ok {
		means.EvalAccuracy = &accuracy
	}
	return means
}

// IsEvaluated reports whether e holds any result.
func (e Evaluation) IsEvaluated() bool {
	return e.EvalLoss != nil || e.WatchLosses != nil || e.EvalNotFinite > 0
}

func meanLosses(all []allreduce.Counters) (means []*float64) {
	for i, c := range all {
		means = append(means, nil)
		if c[allreduce.Tokens] > 0 && c[allreduce.BadLoss] == 0 {
			means[i] = new(c.MeanLoss())
		}
	}
	return means
}

// ReadMetrics reads a metrics file. It ignores an unfinished last line, which a full disk or a
// killed leader may leave.
func ReadMetrics(path string) (out []Metrics, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	complete := data[:bytes.LastIndexByte(data, '\n')+1]
	for line := range bytes.Lines(complete) {
		var m Metrics
		if err := json.Unmarshal(line, &m); err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, len(out)+1, err)
		}
		out = append(out, m)
	}

	return out, nil
}

// Unit returns the unit of the step's token count: "examples" if each example has a single target, such as a
// class or a number, and otherwise "tokens".
func (r Record) Unit() string {
	if r.Counters[allreduce.Tokens] == r.Counters[allreduce.Examples] {
		return "examples"
	}
	return "tokens"
}

// objectiveMetrics returns the metrics that the training objective reports for a step, by name. They are means, computed from
// the step's totals in c. For tasks such as GRPO, whose reported loss is the negated reward, it adds the mean reward.
func objectiveMetrics(objective job.Objective, c allreduce.Counters) map[string]float64 {
	means := c.Metrics(objective.StepMetrics())
	if name := objective.TaskType.LossName(); means != nil && name != tasks.AsLoss {
		means[string(name)] = name.Of(c.MeanLoss())
	}
	return means
}

// LossName returns the name under which the step's loss is shown: as a reward or as a loss.
func (s StepInfo) LossName() tasks.LossName {
	if _, ok := s.Objective[string(tasks.AsReward)]; ok {
		return tasks.AsReward
	}
	return tasks.AsLoss
}
