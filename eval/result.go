package eval

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"

	"carillon/data/schema"
	"carillon/job"
	"carillon/metrics"
)

// Outcome is what became of one record.
type Outcome struct {
	Example    schema.Example // with its record
	LeftOut    string         // why it was not measured; the fields below are empty then
	Prediction Prediction
	Answered   bool    // a language model's Prediction has an answer
	Loss       float64 // in nats, summed over Tokens; a regression's squared error
	Tokens     int     // with a loss; 1 for a text's labels or its number; for token_cls, words
	Bytes      int     // the text of these tokens

	target float64  // the number of the class, or the number to predict
	labels []string // Example.Labels as the model spells them; for multi_label in its order
}

// question identifies what a language model is asked.
func (o *Outcome) question() string {
	prompt, conversation, _, _ := o.Example.Question()
	return fmt.Sprintf("%q %q", prompt, fmt.Sprint(conversation))
}

// Result is an evaluation: one outcome for each record, in the order of the data, and then the bad records.
type Result struct {
	Model    string // its name
	Task     job.Task
	Labels   []string
	Outcomes []Outcome
	Shots    int    // examples before each prompt
	Baseline string // a column of the records with other predictions, or ""
	Metric   string // decides whether the model beats a baseline; "": the task's usual one

	predictionsOnly bool // the outcomes' losses and probabilities are not scored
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

// Scores computes the metrics of the task.
func (r *Result) Scores() metrics.Scores {
	s := metrics.Scores{Task: r.Task, Records: len(r.Outcomes), LeftOut: map[string]int{}, Values: metrics.Values{}, Intervals: map[string][2]float64{}}
	r.count(&s)
	if s.Examples == 0 {
		return s
	}
	if r.predictionsOnly {
		r.scorePredictions(&s)
		return s
	}
	loss, margin := r.meanLoss(), metrics.Margin(r.deviations())
	if s.Values.Set(metrics.Loss, loss); margin > 0 {
		s.Intervals[metrics.Loss] = [2]float64{max(0, loss-margin), loss + margin}
	}
	switch r.Task.Output() {
	case job.OneClass:
		r.scoreClasses(&s)
	case job.ClassSet:
		r.scoreLabelSets(&s)
	case job.TokenClasses:
		r.scoreWords(&s)
	case job.Number:
		maps.Copy(s.Values, metrics.OfNumbers(r.columns(func(o *Outcome) float64 { return o.Prediction.Value })))
	default:
		r.scoreTokens(&s)
		r.scoreAnswers(&s)
	}
	r.scoreBaselines(&s)
	return s
}

func (r *Result) count(s *metrics.Scores) {
	for _, o := range r.Outcomes {
		if o.LeftOut != "" {
			s.LeftOut[o.LeftOut]++
			continue
		}
		if s.Examples++; o.Prediction.TextCut {
			s.Cut++
		}
	}
}

// sums adds up the measured outcomes.
func (r *Result) sums() (all Outcome) {
	for _, o := range r.measured() {
		all.Loss, all.Tokens, all.Bytes = all.Loss+o.Loss, all.Tokens+o.Tokens, all.Bytes+o.Bytes
	}
	return all
}

func (r *Result) meanLoss() float64 { return r.sums().Loss / float64(r.sums().Tokens) }

// deviations returns how far each measured example pulls the mean loss up or down: the linearized terms of a ratio of
// two sums (Cochran, Sampling Techniques, 1977, section 2.11).
func (r *Result) deviations() (all []float64) {
	mean, meanTokens := r.meanLoss(), float64(r.sums().Tokens)/float64(len(r.measured()))
	for _, o := range r.measured() {
		all = append(all, (o.Loss-mean*float64(o.Tokens))/meanTokens)
	}
	return all
}

// columns returns the targets of the measured outcomes, and another number of each.
func (r *Result) columns(of func(*Outcome) float64) (targets, others []float64) {
	for _, o := range r.measured() {
		targets, others = append(targets, o.target), append(others, of(o))
	}
	return targets, others
}

// isRight reports whether a classifier has predicted exactly the label or the labels of an outcome.
func (r *Result) isRight(o *Outcome) bool {
	if r.Task.Output() == job.OneClass {
		return o.Prediction.Class == r.Labels[int(o.target)]
	}
	return slices.Equal(o.Prediction.Labels, o.labels)
}

func (r *Result) scoreClasses(s *metrics.Scores) {
	truth, predicted := r.columns(func(o *Outcome) float64 { return float64(floats.MaxIdx(o.Prediction.outputs)) })
	c := metrics.NewConfusion(len(r.Labels), truth, predicted)
	low, high := metrics.Interval(c.Accuracy(), s.Examples)
	s.Labels, s.Confusion, s.Intervals[metrics.Accuracy] = r.Labels, c, [2]float64{low, high}
	s.Values.Set(metrics.Accuracy, c.Accuracy())
	s.Values.Set(metrics.MacroF1, c.MacroF1())
	s.Values.Set(metrics.Matthews, c.Matthews())
	if len(r.Labels) == 2 {
		_, scores := r.columns(func(o *Outcome) float64 { return o.Prediction.outputs[1] - o.Prediction.outputs[0] })
		isSecond := make([]bool, len(truth))
		for i, class := range truth {
			isSecond[i] = class == 1
		}
		s.Values.Set(metrics.ROCAUC, metrics.AUC(scores, isSecond))
	}
}

func (r *Result) scoreTokens(s *metrics.Scores) {
	all := r.sums()
	s.Tokens = all.Tokens
	s.Values.Set(metrics.Perplexity, math.Exp(r.meanLoss()))
	if r.Task.Output() == job.NextTokens { // other tasks predict no continuous text
		s.Values.Set(metrics.BitsPerByte, all.Loss/math.Ln2/float64(all.Bytes))
	}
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
			i, numbers[o.question()], groups = len(groups), len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], o)
	}
	return groups
}

func (r *Result) scoreAnswers(s *metrics.Scores) {
	var answers []string
	var references [][]string
	for i, group := range r.Answered() {
		first := group[0]
		answers, references = append(answers, first.Prediction.Answer), append(references, nil)
		for _, o := range group {
			_, _, reference, _ := o.Example.Question()
			references[i] = append(references[i], reference)
		}
		if first.Prediction.AnswerCut {
			s.CutAnswers++
		}
	}
	if s.Answers = len(answers); s.Answers > 0 {
		maps.Copy(s.Values, metrics.OfTexts(answers, references))
	}
}
