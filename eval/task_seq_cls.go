package eval

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"gonum.org/v1/gonum/floats"

	"carillon/data/schema"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

func init() {
	addScorer(tasks.SeqCls, classScorer{})
}

// classScorer scores a model that predicts one class for a text.
type classScorer struct{ withHead }

func (classScorer) setTarget(o *Outcome, labels []string) {
	o.target = float64(slices.Index(labels, o.spell(o.Example.Label, labels)))
}

// class returns the true class of an outcome.
func (o *Outcome) class(labels []string) string {
	if o.unknown != nil {
		return o.unknown[0]
	}
	return labels[int(o.target)]
}

// predictedClass returns the index of the predicted class in classes, or -1. A baseline column may spell it differently.
func (o *Outcome) predictedClass(classes []string) int {
	if i := predict.ClassOf(o.Prediction.Class, classes); i >= 0 {
		return i
	}
	return predict.ClassOf(strings.TrimSpace(o.Prediction.Class), classes)
}

func (classScorer) decisions([]string) int { return 1 }

func (classScorer) atThreshold(r *Result) func(float64) metrics.Values {
	tried := Result{Task: r.Task, Labels: r.Labels, Outcomes: slices.Clone(r.Outcomes), predictionsOnly: true}
	measured := tried.measured()

	return func(threshold float64) metrics.Values {
		for _, o := range measured {
			predict.Decide(r.Task, &o.Prediction, r.Labels, threshold)
		}
		return tried.Scores().Values
	}
}

func (classScorer) loss(o *Outcome, _ []string) (float64, int) {
	if o.unknown != nil {
		return 0, 0
	}
	return metrics.ExampleLoss(o.Prediction.Outputs, o.target), 1
}

func (classScorer) classes(o *Outcome, labels []string) (truth, predicted []string) {
	return []string{o.class(labels)}, []string{o.Prediction.Class}
}

func (classScorer) score(r *Result, s *metrics.Scores) {
	classes := r.allLabels()
	actual, predicted := classIndexes(r, classes)
	tallies := metrics.TallyClasses(len(classes), actual, predicted)
	scoreClasses(tallies, s)

	s.Labels = r.Labels
	if len(classes) <= metrics.MaxConfusionClasses {
		s.Confusion = metrics.NewConfusion(len(classes), actual, predicted)
	} else {
		s.Tallies = tallies
	}

	if len(r.Labels) == 2 {
		truth, scores := targetsWith(r, func(o *Outcome) float64 { return o.Prediction.Outputs[1] - o.Prediction.Outputs[0] })
		isSecond := make([]bool, len(truth))
		for i, class := range truth {
			isSecond[i] = class == 1
		}

		s.Values.Set(metrics.ROCAUC, metrics.AUC(scores, isSecond))
		s.Values.Set(metrics.AvgPrecision, metrics.AveragePrecision(scores, isSecond))
	}

	// Calibration is measured on the most likely class, so it does not depend on a threshold.
	var calibration metrics.Calibration
	for _, o := range r.measured() {
		logits := o.Prediction.Outputs
		confidence := math.Exp(slices.Max(logits) - floats.LogSumExp(logits))
		calibration.Add(confidence, floats.MaxIdx(logits) == int(o.target))
	}
	s.Values.Set(metrics.CalibrationError, calibration.ExpectedError())
}

func (classScorer) scorePredictions(r *Result, s *metrics.Scores) {
	// A baseline may answer with a class that no record has. An extra class collects such answers.
	classes := append(r.allLabels(), "")
	scoreClasses(talliesOf(r, classes), s)
}

// classIndexes returns the true and the predicted class of each record. Any other prediction counts as the last class.
func classIndexes(r *Result, classes []string) (truth, predicted []int) {
	for _, o := range r.measured() {
		answer := o.predictedClass(classes)
		if answer < 0 {
			answer = len(classes) - 1
		}

		truth = append(truth, slices.Index(classes, o.class(r.Labels)))
		predicted = append(predicted, answer)
	}
	return truth, predicted
}

func talliesOf(r *Result, classes []string) metrics.Tallies {
	truth, predicted := classIndexes(r, classes)
	return metrics.TallyClasses(len(classes), truth, predicted)
}

func scoreClasses(tallies metrics.Tallies, s *metrics.Scores) {
	s.Values.Set(metrics.Accuracy, tallies.Accuracy())
	s.Values.Set(metrics.MacroF1, tallies.MacroF1())
	s.Values.Set(metrics.Matthews, tallies.Matthews())
}

func (classScorer) constant(r *Result) trivial {
	classes := r.allLabels()
	tallies := talliesOf(r, classes)
	logits := make([]float64, len(r.Labels))
	for i := range logits {
		logits[i] = math.Log(float64(tallies[i].Support) + pseudoCount)
	}

	p := predict.Decode(r.Task, schema.Input{}, logits, r.Labels)
	p.Class = classes[tallies.Majority()]
	result := withPredictions(r, func(*Outcome) predict.Prediction { return p })

	// With imbalanced classes, a model that has learned to find a rare class can be less accurate than always
	// answering the majority class. The Matthews correlation still shows that it has learned something.
	evidence := []string{metrics.Accuracy, metrics.Matthews}
	return trivial{
		name:     fmt.Sprintf("always answering %q", p.Class),
		result:   result,
		evidence: evidence,
		ceiling:  crossEntropyCeiling(len(r.Labels)),
	}
}

func (classScorer) mistake(o *Outcome, labels []string) (expected, output string) {
	probability := o.Prediction.Probabilities[slices.Index(labels, o.Prediction.Class)]
	return o.Example.Label, fmt.Sprintf("%s (%.2f)", o.Prediction.Class, probability)
}

// LikelyWrong returns the records whose label is probably wrong, the most doubtful first. It returns nil unless
// the task is seq_cls. Each record must have been predicted by a model that was not trained on it.
//
// A label is doubted if the model predicts a different class c, and p(c) is at least the mean of p(c) over the records
// labeled c (confident learning: Northcutt, Jiang and Chuang, JAIR 70, 2021, equations 1 and 2).
func (r *Result) LikelyWrong() *Result {
	// Class c must also be this many times as likely as the label. Otherwise a model that only guesses
	// would doubt half of the labels.
	const minRatio = 3

	if r.Task != tasks.SeqCls {
		return nil
	}

	doubted := &Result{Model: r.Model, Task: r.Task, Labels: r.Labels, atStepZero: r.atStepZero}
	known := slices.DeleteFunc(r.measured(), func(o *Outcome) bool { return o.unknown != nil })
	thresholds := selfConfidence(known, len(r.Labels))

	for _, o := range known {
		p := o.Prediction.Probabilities
		best := floats.MaxIdx(p)

		isConfident := p[best] >= max(thresholds[best], minRatio*p[int(o.target)])
		if isConfident && !r.isRight(o) {
			doubted.Outcomes = append(doubted.Outcomes, *o)
		}
	}

	slices.SortStableFunc(doubted.Outcomes, func(a, b Outcome) int { return cmp.Compare(b.Loss, a.Loss) })
	return doubted
}

// selfConfidence returns the mean probability of each class on the records that have it as their label. The mean
// is NaN for a class without records.
func selfConfidence(outcomes []*Outcome, classes int) []float64 {
	sums := make([]float64, classes)
	counts := make([]float64, classes)
	for _, o := range outcomes {
		sums[int(o.target)] += o.Prediction.Probabilities[int(o.target)]
		counts[int(o.target)]++
	}
	return floats.DivTo(sums, sums, counts)
}
