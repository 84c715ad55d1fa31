package eval

import (
	"fmt"

	"carillon/internal/data/schema"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// Outcome is the result of evaluating one record.
type Outcome struct {
	Example    schema.Example // with its record
	LeftOut    string         // why it was not measured; the fields below are empty then
	Prediction predict.Prediction
	Answered   bool    // a language model's Prediction has an answer
	Loss       float64 // the task's loss, summed over Tokens; a cross-entropy is in nats
	Tokens     int     // with a loss; 1 for a text's labels or its number; for token_cls, words
	Bytes      int     // the text of these tokens

	atStart   *Outcome       // of the reference, for a task that has one
	means     metrics.Values // its terms of the scores that are means over the examples
	target    float64        // the number of the class, -1 for an unknown one; or the number to predict
	ending    string         // the special token at the end of the reference, which no decoded answer has
	documents int            // that its query ranks
	ranking   metrics.Values // the metrics of its query
	atRandom  metrics.Values // the expected metrics of a random order of them
	unknown   []string       // its labels that the model lacks
	labels    []string       // Example.Labels as the model spells them; for multi_label in its order

	sharesText bool // other pairs have the same first text, so it is not independent of them

	alternatives map[metrics.Alternative]baselineOutput // of the baselines that had to be computed
}

func (o *Outcome) setAlternative(kind metrics.Alternative, p baselineOutput) {
	if o.alternatives == nil {
		o.alternatives = map[metrics.Alternative]baselineOutput{}
	}
	o.alternatives[kind] = p
}

// question identifies what a language model is asked.
func (o *Outcome) question() string {
	prompt, conversation, _, _ := o.Example.Question()
	return fmt.Sprintf("%q %q", prompt, fmt.Sprint(conversation))
}

// Result is an evaluation: one outcome for each record, in the order of the data, and then the bad records.
type Result struct {
	Model    string // its name
	Task     tasks.Task
	Labels   []string
	Outcomes []Outcome
	Shots    int     // examples before each prompt
	Baseline string  // a column of the records with other predictions, or ""
	Metric   string  // of the headline, and decides whether the model beats a baseline; "": the task's usual one
	Untuned  *Result // a language model's base on the same records, which is the headline's baseline; may be nil

	Threshold   float64 // as Model.Threshold; 0 also if pooled folds have different ones
	CrossFitted bool    // some records were decided by another threshold, see fitThreshold
	Unlabeled   bool    // the records have no answers: outcomes have only predictions, and Scores only counts

	start           *Result                     // of init_from, unless the task has labels; see Baselines.AddUntuned
	fittedTo        map[metrics.Alternative]int // see metrics.Comparison
	predictionsOnly bool                        // the outcomes' losses and probabilities are not scored
}

// measured returns the outcomes that are not left out.
func (r *Result) measured() (all []*Outcome) {
	for i := range r.Outcomes {
		if r.Outcomes[i].LeftOut == "" {
			all = append(all, &r.Outcomes[i])
		}
	}
	return all
}

// examples returns the examples of the measured outcomes.
func (r *Result) examples() (all []schema.Example) {
	for _, o := range r.measured() {
		all = append(all, o.Example)
	}
	return all
}

// leaveOut takes a reason or "" for each measured outcome, and leaves out the outcomes that have a reason.
func (r *Result) leaveOut(reasons []string) {
	for i, o := range r.measured() {
		o.LeftOut = reasons[i]
	}
}

// Scores computes the metrics of the task.
func (r *Result) Scores() metrics.Scores {
	s := metrics.Scores{
		Task: r.Task, Records: len(r.Outcomes), LeftOut: map[string]int{}, Values: metrics.Values{}, Intervals: map[string][2]float64{},
	}
	s.Threshold = r.Threshold
	s.CrossFitted = r.CrossFitted
	s.Unknown = r.unknown()
	r.count(&s)
	if s.Examples == 0 || r.Unlabeled {
		return s
	}
	if r.predictionsOnly {
		scorerOf(r.Task).scorePredictions(r, &s)
		return s
	}
	loss := r.losses().Estimate()
	s.Values.Set(metrics.Loss, loss.Value)
	if r.Task != tasks.GRPO { // its loss is minus the reward
		loss.Low = max(0, loss.Low)
	}
	s.SetInterval(metrics.Loss, loss)
	scorerOf(r.Task).score(r, &s)
	r.scoreBaselines(&s)
	return s
}

func (r *Result) count(s *metrics.Scores) {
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

// columns returns the targets of the measured outcomes, and another number of each.
func (r *Result) columns(of func(*Outcome) float64) (targets, others []float64) {
	for _, o := range r.measured() {
		targets = append(targets, o.target)
		others = append(others, of(o))
	}
	return targets, others
}

// Answered returns the outcomes with an answer, grouped by their prompt.
func (r *Result) Answered() (groups [][]*Outcome) {
	numbers := map[string]int{}
	for _, o := range r.measured() {
		if !o.Answered {
			continue
		}
		i, known := numbers[o.question()]
		if !known {
			i = len(groups)
			numbers[o.question()] = i
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], o)
	}
	return groups
}
