package eval

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"gonum.org/v1/gonum/floats"

	"carillon/data/schema"
	"carillon/job"
	"carillon/metrics"
)

var _ = addScorer(job.SeqCls, classScorer{})

// classScorer scores a model that predicts one class for a text.
type classScorer struct{ withHead }

func (classScorer) setTarget(o *Outcome, labels []string) {
	o.target = float64(classOf(o.Example.Label, labels))
	if o.target < 0 {
		o.LeftOut = fmt.Sprintf("the model has no class %q", o.Example.Label)
	}
}

func (classScorer) decode(_ schema.Input, logits []float64, labels []string) Prediction {
	sum, p := floats.LogSumExp(logits), make([]float64, len(logits))
	for i, x := range logits {
		p[i] = math.Exp(x - sum)
	}
	return Prediction{Class: labels[floats.MaxIdx(logits)], Probabilities: p, outputs: logits}
}

// decide chooses between two classes.
func (classScorer) decide(p *Prediction, labels []string, cutoff float64) {
	p.Class = labels[0]
	if p.outputs[1]-p.outputs[0] > cutoff {
		p.Class = labels[1]
	}
}

func (classScorer) decisions([]string) int { return 1 }

func (classScorer) loss(o *Outcome, _ []string) (float64, int) {
	return metrics.ExampleLoss(o.Prediction.outputs, o.target), 1
}

func (classScorer) classes(o *Outcome, labels []string) (truth, predicted []string) {
	return []string{labels[int(o.target)]}, []string{o.Prediction.Class}
}

func (classScorer) score(r *Result, s *metrics.Scores) {
	truth, predicted := r.columns(func(o *Outcome) float64 { return float64(slices.Index(r.Labels, o.Prediction.Class)) })
	c := metrics.NewConfusion(len(r.Labels), truth, predicted)
	low, high := metrics.Interval(c.Accuracy(), s.Examples)
	s.Labels, s.Confusion, s.Intervals[metrics.Accuracy] = r.Labels, c, [2]float64{low, high}
	scoreConfusion(c, s)
	if len(r.Labels) == 2 {
		_, scores := r.columns(func(o *Outcome) float64 { return o.Prediction.outputs[1] - o.Prediction.outputs[0] })
		isSecond := make([]bool, len(truth))
		for i, class := range truth {
			isSecond[i] = class == 1
		}
		s.Values.Set(metrics.ROCAUC, metrics.AUC(scores, isSecond))
		s.Values.Set(metrics.AvgPrecision, metrics.AveragePrecision(scores, isSecond))
	}
	var calibration metrics.Calibration // of the most likely class, so it does not depend on a threshold
	for _, o := range r.measured() {
		logits := o.Prediction.outputs
		calibration.Add(math.Exp(slices.Max(logits)-floats.LogSumExp(logits)), floats.MaxIdx(logits) == int(o.target))
	}
	s.Values.Set(metrics.CalibrationError, calibration.ExpectedError())
}

func (classScorer) scorePredictions(r *Result, s *metrics.Scores) {
	truth, predicted := r.columns(func(o *Outcome) float64 { return float64(r.numberOf(o.Prediction.Class)) })
	scoreConfusion(metrics.NewConfusion(len(r.Labels)+1, truth, predicted), s)
}

func scoreConfusion(c metrics.Confusion, s *metrics.Scores) {
	s.Values.Set(metrics.Accuracy, c.Accuracy())
	s.Values.Set(metrics.MacroF1, c.MacroF1())
	s.Values.Set(metrics.Matthews, c.Matthews())
}

// numberOf returns the number of a class. All unknown classes have the one after the last.
func (r *Result) numberOf(class string) int {
	if i := classOf(strings.TrimSpace(class), r.Labels); i >= 0 {
		return i
	}
	return len(r.Labels)
}

func (classScorer) describe(p Prediction, labels []string) string {
	return fmt.Sprintf("%s (%.4f)", p.Class, p.ofClass(labels))
}

// ofClass returns the probability of the predicted class.
func (p Prediction) ofClass(labels []string) float64 {
	return p.Probabilities[slices.Index(labels, p.Class)]
}

func (classScorer) mistake(o *Outcome, labels []string) (expected, output string) {
	return o.Example.Label, fmt.Sprintf("%s (%.2f)", o.Prediction.Class, o.Prediction.ofClass(labels))
}

func (classScorer) fields(p Prediction, labels []string) []newField {
	each := p.byLabel(labels)
	return []newField{{"prediction", p.Class}, {"probability", each[p.Class]}, {"probabilities", labelColumns{nil, each}}}
}

// LikelyWrong returns the records of seq_cls whose label is probably wrong, the most doubtful first. No model must have
// trained on the records that it has predicted. A record counts if another class has the highest probability, and that
// is at least the class's mean probability on its own records (confident learning: Northcutt, Jiang and Chuang, JAIR 70,
// 2021, equations 1 and 2). It must also be clearly above the label's, or a model that only guesses would doubt half of them.
// It returns nil unless the task has one class for each text.
func (r *Result) LikelyWrong() *Result {
	const sure = 3 // times as likely
	if r.Task.Output() != job.OneClass {
		return nil
	}
	doubted := &Result{Model: r.Model, Task: r.Task, Labels: r.Labels}
	thresholds := r.selfConfidence()
	for _, o := range r.measured() {
		p := o.Prediction.Probabilities
		if best := floats.MaxIdx(p); p[best] >= max(thresholds[best], sure*p[int(o.target)]) && !r.isRight(o) {
			doubted.Outcomes = append(doubted.Outcomes, *o)
		}
	}
	slices.SortStableFunc(doubted.Outcomes, func(a, b Outcome) int { return cmp.Compare(b.Loss, a.Loss) })
	return doubted
}

// selfConfidence returns the mean probability of each class on the records that have it as their label; NaN without any.
func (r *Result) selfConfidence() []float64 {
	sums, counts := make([]float64, len(r.Labels)), make([]float64, len(r.Labels))
	for _, o := range r.measured() {
		sums[int(o.target)] += o.Prediction.Probabilities[int(o.target)]
		counts[int(o.target)]++
	}
	return floats.DivTo(sums, sums, counts)
}
