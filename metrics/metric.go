package metrics

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// Metric describes a score.
type Metric struct {
	Key       string // in Values and in recipes
	Name      string // for display
	Lower     bool   // lower is better
	OfAnswers bool   // a language model must generate answers for it

	isFraction bool   // it is between 0 and 1
	unbounded  bool   // it may have any value
	format     string // "": four decimals
}

var all = []Metric{
	{Key: Accuracy, Name: "accuracy", isFraction: true},
	{Key: MacroF1, Name: "macro F1", isFraction: true},
	{Key: Matthews, Name: "Matthews"},
	{Key: ROCAUC, Name: "AUC", isFraction: true},
	{Key: AvgPrecision, Name: "average precision", isFraction: true},
	{Key: CalibrationError, Name: "calibration error", Lower: true, isFraction: true},
	{Key: MicroF1, Name: "micro F1", isFraction: true},
	{Key: EntityF1, Name: "entity F1", isFraction: true},
	{Key: Precision, Name: "precision", isFraction: true},
	{Key: Recall, Name: "recall", isFraction: true},
	{Key: MSE, Name: "mean squared error", Lower: true, format: "%.6g"},
	{Key: MAE, Name: "mean absolute error", Lower: true, format: "%.6g"},
	{Key: R2, Name: "R2"},
	{Key: Pearson, Name: "Pearson"},
	{Key: Spearman, Name: "Spearman"},
	{Key: NDCG10, Name: "nDCG@10", isFraction: true},
	{Key: MRR10, Name: "MRR@10", isFraction: true},
	{Key: Accuracy1, Name: "accuracy@1", isFraction: true},
	{Key: Accuracy10, Name: "accuracy@10", isFraction: true},
	{Key: Recall1, Name: "recall@1", isFraction: true},
	{Key: Recall10, Name: "recall@10", isFraction: true},
	{Key: Loss, Name: "validation loss", Lower: true},
	{Key: Perplexity, Name: "perplexity", Lower: true, format: "%.2f"},
	{Key: BitsPerByte, Name: "bits per byte", Lower: true},
	{Key: RewardAccuracy, Name: "reward accuracy", isFraction: true},
	{Key: LikelierChosen, Name: "chosen is likelier", isFraction: true},
	unbounded(RewardMargin), unbounded("rewards/chosen"), unbounded("rewards/rejected"), unbounded(ChosenLogP), unbounded("logps/rejected"),
	unbounded(MeanReward), unbounded(MeanLength),
	{Key: ExactMatch, Name: "exact match", OfAnswers: true, isFraction: true},
	{Key: TokenF1, Name: "F1 of words", OfAnswers: true, isFraction: true},
	{Key: Rouge1, Name: "ROUGE-1", OfAnswers: true, isFraction: true},
	{Key: Rouge2, Name: "ROUGE-2", OfAnswers: true, isFraction: true},
	{Key: RougeL, Name: "ROUGE-L", OfAnswers: true, isFraction: true},
	{Key: BLEU, Name: "BLEU", OfAnswers: true, format: "%.2f"},
}

func unbounded(key string) Metric { return Metric{Key: key, Name: key, unbounded: true} }

// Named returns the metric with a key. An unknown one is shown by its key, and higher is better.
func Named(key string) Metric {
	if i := slices.IndexFunc(all, func(m Metric) bool { return m.Key == key }); i >= 0 {
		return all[i]
	}
	return Metric{Key: key, Name: key}
}

// Format writes a value of the metric.
func (m Metric) Format(x float64) string { return fmt.Sprintf(cmp.Or(m.format, "%.4f"), x) }

// FormatAll lists values of the metric.
func (m Metric) FormatAll(values []float64) string {
	var all []string
	for _, x := range values {
		all = append(all, m.Format(x))
	}
	return strings.Join(all, ", ")
}

// Gain returns by how much a is better than b; it is negative if a is worse.
func (m Metric) Gain(a, b float64) float64 {
	if m.Lower {
		return b - a
	}
	return a - b
}

// Compare orders results by the metric, the worst first. One that lacks it is the worst, and the loss decides between
// equal ones.
func (m Metric) Compare(a, b Values) int {
	return cmp.Or(cmp.Compare(m.merit(a), m.merit(b)), cmp.Compare(Named(Loss).merit(a), Named(Loss).merit(b)))
}

func (m Metric) merit(v Values) float64 {
	if x, ok := v[m.Key]; ok {
		return m.Gain(x, 0)
	}
	return math.Inf(-1)
}

// Only returns what Metric.Compare needs.
func (v Values) Only(m Metric) Values {
	only := maps.Clone(v)
	maps.DeleteFunc(only, func(key string, _ float64) bool { return key != m.Key && key != Loss })
	return only
}
