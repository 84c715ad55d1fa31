package eval

import (
	"cmp"
	"math"
	"slices"

	"gonum.org/v1/gonum/stat"

	"carillon/data/schema"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

func init() {
	addScorer(tasks.MultiLabel, labelSetScorer{})
}

// labelSetScorer scores a model that predicts any number of labels for a text.
type labelSetScorer struct{ withLabelLists }

// setTarget sorts the true labels into the model's order, like the predicted labels. Unknown labels come last.
func (t labelSetScorer) setTarget(o *Outcome, labels []string) {
	t.withLabelLists.setTarget(o, labels)

	inModelOrder := make([]string, 0, len(o.labels))
	for i, applies := range predict.Among(labels, o.labels) {
		if applies {
			inModelOrder = append(inModelOrder, labels[i])
		}
	}
	o.labels = append(inModelOrder, o.unknown...)
}

func (labelSetScorer) decisions(labels []string) int { return len(labels) }

// atThreshold compares the outputs themselves, because a low threshold gives each record most labels, whose names take long to look up.
func (labelSetScorer) atThreshold(r *Result) func(float64) metrics.Values {
	all := r.allLabels()
	measured := r.measured()

	truth := make([][]bool, len(measured))
	for i, o := range measured {
		truth[i] = predict.Among(all, o.labels)
	}

	return func(threshold float64) metrics.Values {
		cutoff := predict.Cutoff(threshold)
		s := metrics.Scores{Values: metrics.Values{}, Examples: len(measured), Tallies: make(metrics.Tallies, len(all))}
		predicted := make([]bool, len(all))

		right := 0
		for i, o := range measured {
			for k, output := range o.Prediction.Outputs {
				predicted[k] = output > cutoff
			}

			s.Tallies.Add(truth[i], predicted)
			if slices.Equal(truth[i], predicted) {
				right++
			}
		}

		scoreLabelSets(&s, right)
		return s.Values
	}
}

func (labelSetScorer) loss(o *Outcome, labels []string) (float64, int) {
	return metrics.LabelSetLoss(o.Prediction.Outputs, predict.Among(labels, o.labels)), 1
}

// score adds the calibration error of all probabilities, and the mean average precision of the labels that occur.
func (t labelSetScorer) score(r *Result, s *metrics.Scores) {
	t.scorePredictions(r, s)

	var calibration metrics.Calibration
	var precisions []float64
	measured := r.measured()
	logits := make([]float64, len(measured))
	has := make([]bool, len(measured))

	for k, label := range r.Labels {
		for i, o := range measured {
			logits[i] = o.Prediction.Outputs[k]
			has[i] = slices.Contains(o.labels, label)
			calibration.Add(o.Prediction.Probabilities[k], has[i])
		}
		if slices.Contains(has, true) {
			precisions = append(precisions, metrics.AveragePrecision(logits, has))
		}
	}

	s.Values.Set(metrics.AvgPrecision, stat.Mean(precisions, nil))
	s.Values.Set(metrics.CalibrationError, calibration.ExpectedError())
}

func (labelSetScorer) scorePredictions(r *Result, s *metrics.Scores) {
	all := r.allLabels()
	s.Labels = r.Labels
	s.Tallies = make(metrics.Tallies, len(all))

	right := 0
	for _, o := range r.measured() {
		s.Tallies.Add(predict.Among(all, o.labels), predict.Among(all, o.Prediction.Labels))
		if r.isRight(o) {
			right++
		}
	}
	scoreLabelSets(s, right)
}

// scoreLabelSets sets the metrics of s.Tallies. right is the number of records whose labels are all right.
func scoreLabelSets(s *metrics.Scores, right int) {
	s.Values.Set(metrics.Accuracy, float64(right)/float64(s.Examples))
	s.Values.Set(metrics.MacroF1, s.Tallies.MacroF1())
	setMicroAverages(s, metrics.MicroF1)
}

// constant gives every text the same set of labels. The logit of each label is the log-odds of its frequency.
func (t labelSetScorer) constant(r *Result) trivial {
	s := metrics.Scores{Values: metrics.Values{}, Examples: len(r.measured())}
	t.scorePredictions(r, &s)

	logits := make([]float64, len(r.Labels))
	for i := range logits {
		positives := s.Tallies[i].Support
		logits[i] = math.Log((float64(positives) + pseudoCount) / (float64(s.Examples-positives) + pseudoCount))
	}

	p := predict.Decode(r.Task, schema.Input{}, logits, r.Labels)
	all := r.allLabels()
	p.Labels = nil
	for _, i := range slices.Sorted(slices.Values(s.Tallies.BestConstant(s.Examples))) {
		p.Labels = append(p.Labels, all[i])
	}

	result := withPredictions(r, func(*Outcome) predict.Prediction { return p })
	name := "always answering " + cmp.Or(metrics.QuoteSome(p.Labels), "no label")
	return trivial{
		name:     name,
		result:   result,
		evidence: []string{metrics.MicroF1, metrics.Loss}, // The loss shows learning even with a poor threshold.
		ceiling:  crossEntropyCeiling(2),
	}
}

func (labelSetScorer) mistake(o *Outcome, _ []string) (expected, output string) {
	return listOrNone(o.labels), listOrNone(o.Prediction.Labels)
}
