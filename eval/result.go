package eval

import (
	"fmt"
	"slices"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// Outcome is the result of evaluating one record.
type Outcome struct {
	Example schema.Example
	Trained bool // whether the model was trained on the example

	// LeftOut says why the record was not measured. If it is set, the fields below are empty.
	LeftOut string

	Prediction predict.Prediction
	Answered   bool    // whether a language model has generated an answer
	Loss       float64 // the task's loss, summed over Tokens; a cross-entropy is in nats
	Tokens     int     // the number of terms of the loss: tokens, words, or 1 for a whole text
	Bytes      int     // the size of a language model's target tokens, as text

	atStart   *Outcome       // the reference model's outcome, for a preference task
	means     metrics.Values // this record's values of the metrics that are averaged over all records
	target    float64        // the true number, or the index of the true class (-1 if the model lacks it)
	ending    string         // a special token at the end of the reference answer, which is cut off before scoring
	documents int            // the number of documents that the record's query ranks
	ranking   metrics.Values // the metrics of the model's order of these documents
	atRandom  metrics.Values // the expected metrics of a random order
	unknown   []string       // the record's labels that the model lacks
	labels    []string       // Example.Labels as the model's class names; for multi_label, in the model's order

	// sharesText is set if the record is a text pair whose first text also begins other pairs. Such pairs are
	// correlated, so confidence intervals treat them as one sample.
	sharesText bool

	// baselines has the outputs of the baselines that had to be fitted or run.
	baselines map[metrics.BaselineKind]baselineOutput
}

func (o *Outcome) setBaseline(kind metrics.BaselineKind, p baselineOutput) {
	if o.baselines == nil {
		o.baselines = map[metrics.BaselineKind]baselineOutput{}
	}
	o.baselines[kind] = p
}

// question returns a map key that is equal for records with the same prompt or conversation.
func (o *Outcome) question() string {
	prompt, conversation, _, _ := o.Example.Question()
	return fmt.Sprintf("%q %q", prompt, fmt.Sprint(conversation))
}

// Result is the evaluation of one model. It has an outcome for each record, in the order of the data, with the
// unreadable and incomplete records last.
type Result struct {
	Model    string // the model's name
	Task     tasks.Task
	Labels   []string
	Outcomes []Outcome
	Shots    int    // the number of few-shot examples before each prompt
	Baseline string // the column with a baseline's predictions, or ""

	// Metric is the main metric, by which the model is compared with its baselines. "" means the task's default.
	Metric string
	// Untuned is the result of the model before fine-tuning on the same records, or nil. It is the main baseline of
	// a language model.
	Untuned *Result

	// Threshold is the decision threshold. It is 0 if the task has none, or if pooled folds have different thresholds.
	Threshold float64
	// CrossFitted means that Threshold was tuned on these same records, which would make the scores optimistic.
	// Some records were therefore classified with another threshold, which was tuned without them.
	CrossFitted bool
	// Sampled means that Options.MaxTokens has left out some records, or parts of them.
	Sampled bool
	// Unlabeled means that the records have no answers. The outcomes then have only predictions, and Scores has
	// only counts.
	Unlabeled bool
	// AnswerFault says how the generated answers have failed as a whole, such as "all its answers are empty", or is "". Such a
	// model beats no baseline.
	AnswerFault string

	scoring         job.Scoring                  // the keys that the outcomes were scored with
	start           *Result                      // the result of the init_from model, for a task without labels
	fittedTo        map[metrics.BaselineKind]int // the number of training examples of each linear baseline
	atStepZero      bool                         // whether the model has its run's initial weights
	lacksPrefix     bool                         // whether the model lists task prefixes, and has been given none
	predictionsOnly bool                         // whether Scores ignores losses and probabilities
}

// measured returns the outcomes whose LeftOut is empty: those that have been scored, or are still to be scored.
func (r *Result) measured() (all []*Outcome) {
	for i := range r.Outcomes {
		if r.Outcomes[i].LeftOut == "" {
			all = append(all, &r.Outcomes[i])
		}
	}
	return all
}

// countTrained returns the number of examples that the model was trained on, among those that a metric is measured on.
func (r *Result) countTrained(m metrics.Metric) (n int) {
	if m.OfAnswers {
		for _, answers := range r.Answered() {
			if slices.ContainsFunc(answers, func(o *Outcome) bool { return o.Trained }) {
				n++
			}
		}
		return n
	}

	for _, o := range r.measured() {
		if o.Trained {
			n++
		}
	}
	return n
}

// examples returns the examples of the outcomes whose LeftOut is empty.
func (r *Result) examples() (all []schema.Example) {
	for _, o := range r.measured() {
		all = append(all, o.Example)
	}
	return all
}

// leaveOut sets LeftOut of r.measured()[i] to reasons[i]. An empty reason keeps the outcome.
func (r *Result) leaveOut(reasons []string) {
	for i, o := range r.measured() {
		o.LeftOut = reasons[i]
	}
}

// Scores computes the metrics of the task.
func (r *Result) Scores() metrics.Scores {
	s := metrics.Scores{
		Task:        r.Task,
		Records:     len(r.Outcomes),
		LeftOut:     map[string]int{},
		Values:      metrics.Values{},
		Intervals:   map[string][2]float64{},
		Threshold:   r.Threshold,
		CrossFitted: r.CrossFitted,
		Unknown:     countUnknown(r),
	}
	countRecords(r, &s)

	if s.Examples == 0 || r.Unlabeled {
		return s
	}
	if r.predictionsOnly {
		scorerOf(r.Task).scorePredictions(r, &s)
		return s
	}

	loss := r.losses().Estimate()
	s.Values.Set(metrics.Loss, loss.Value)
	if r.Task != tasks.GRPO {
		// A loss cannot be negative, so clip its interval at 0. GRPO is the exception: its loss is minus the reward.
		loss.Low = max(0, loss.Low)
	}
	s.SetInterval(metrics.Loss, loss)

	scorerOf(r.Task).score(r, &s)
	scoreBaselines(r, &s)
	return s
}

// countRecords adds the numbers of measured, truncated and left-out records to s.
func countRecords(r *Result, s *metrics.Scores) {
	for _, o := range r.Outcomes {
		if o.LeftOut != "" {
			s.LeftOut[o.LeftOut]++
			continue
		}

		s.Examples++
		if o.Prediction.TextTruncated {
			s.Cut++
		}
	}
}

// losses returns the loss per token of the measured outcomes.
func (r *Result) losses() (all metrics.Ratio) {
	for _, o := range r.measured() {
		all = append(all, metrics.Term{Sum: o.Loss, Weight: float64(o.Tokens), Cluster: o.cluster()})
	}
	return all
}

// targetsWith returns two values for each measured outcome: its target, and valueOf(outcome).
func targetsWith(r *Result, valueOf func(*Outcome) float64) (targets, others []float64) {
	for _, o := range r.measured() {
		targets = append(targets, o.target)
		others = append(others, valueOf(o))
	}
	return targets, others
}

// Answered returns the outcomes with an answer, grouped by their prompt.
func (r *Result) Answered() (byPrompt [][]*Outcome) {
	numbers := map[string]int{}
	for _, o := range r.measured() {
		if !o.Answered {
			continue
		}

		i, known := numbers[o.question()]
		if !known {
			i = len(byPrompt)
			numbers[o.question()] = i
			byPrompt = append(byPrompt, nil)
		}
		byPrompt[i] = append(byPrompt[i], o)
	}
	return byPrompt
}

func (r *Result) clone() *Result {
	c := *r
	c.Outcomes = slices.Clone(r.Outcomes)
	return &c
}
