package metrics

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"carillon/job/tasks"
)

// Metric describes a score.
type Metric struct {
	Key       string // the key in Values and in recipes
	Name      string // the name for display
	Lower     bool   // whether lower is better
	OfAnswers bool   // whether a language model must generate answers to be scored

	isFraction       bool   // whether the value is between 0 and 1
	isPercentage     bool   // whether the value is between 0 and 100
	hasPartialCredit bool   // whether it is the mean of scores that give partial credit, and so vary less than those of 0 or 1
	unbounded        bool   // whether the value has no bounds
	format           string // the format for fmt; the default has four decimals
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
	{Key: CharSpanF1, Name: "character span F1", isFraction: true},
	{Key: Precision, Name: "precision", isFraction: true},
	{Key: Recall, Name: "recall", isFraction: true},
	{Key: MSE, Name: "mean squared error", Lower: true, format: "%.6g"},
	{Key: MAE, Name: "mean absolute error", Lower: true, format: "%.6g"},
	{Key: R2, Name: "R2"},
	{Key: Pearson, Name: "Pearson"},
	{Key: Spearman, Name: "Spearman"},
	{Key: NDCG10, Name: "nDCG@10", isFraction: true, hasPartialCredit: true},
	{Key: MRR10, Name: "MRR@10", isFraction: true, hasPartialCredit: true},
	{Key: Accuracy1, Name: "accuracy@1", isFraction: true},
	{Key: Accuracy10, Name: "accuracy@10", isFraction: true},
	{Key: Recall1, Name: "recall@1", isFraction: true},
	{Key: Recall10, Name: "recall@10", isFraction: true},
	{Key: Loss, Name: "validation loss", Lower: true},
	{Key: Perplexity, Name: "perplexity", Lower: true, format: "%.2f"},
	{Key: BitsPerByte, Name: "bits per byte", Lower: true},
	{Key: RewardAccuracy, Name: "reward accuracy", isFraction: true},
	{Key: LikelierChosen, Name: "chosen is likelier", isFraction: true},
	unbounded(RewardMargin),
	unbounded("rewards/chosen"),
	unbounded("rewards/rejected"),
	unbounded(ChosenLogP),
	unbounded("logps/rejected"),
	unbounded(MeanReward),
	unbounded(MeanLength),
	{Key: ExactMatch, Name: "exact match", OfAnswers: true, isFraction: true},
	{Key: TokenF1, Name: "token F1", OfAnswers: true, isFraction: true, hasPartialCredit: true},
	{Key: Rouge1, Name: "ROUGE-1", OfAnswers: true, isFraction: true, hasPartialCredit: true},
	{Key: Rouge2, Name: "ROUGE-2", OfAnswers: true, isFraction: true, hasPartialCredit: true},
	{Key: RougeL, Name: "ROUGE-L", OfAnswers: true, isFraction: true, hasPartialCredit: true},
	{Key: BLEU, Name: "BLEU", OfAnswers: true, isPercentage: true, format: "%.2f"},
}

func unbounded(key string) Metric { return Metric{Key: key, Name: key, unbounded: true} }

// Named looks up a metric by its Key. For an unknown key, it returns a metric of that name for which higher is better.
func Named(key string) Metric {
	if i := slices.IndexFunc(all, func(m Metric) bool { return m.Key == key }); i >= 0 {
		return all[i]
	}
	return Metric{Key: key, Name: key}
}

// Format formats a value of the metric.
func (m Metric) Format(x float64) string { return fmt.Sprintf(cmp.Or(m.format, "%.4f"), x) }

// FormatAll formats values of the metric as a comma-separated list.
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

// Ceiling returns the score of a perfect model. ok is false if lower is better, or if the metric has no bounds.
func (m Metric) Ceiling() (score float64, ok bool) {
	switch {
	case m.Lower || m.unbounded:
		return 0, false
	case m.isPercentage:
		return 100, true
	}
	return 1, true
}

// Compare orders results by the metric, the worst first. A result that lacks the metric is the worst. The loss
// breaks ties.
func (m Metric) Compare(a, b Values) int {
	loss := Named(Loss)
	return cmp.Or(
		cmp.Compare(m.merit(a), m.merit(b)),
		cmp.Compare(loss.merit(a), loss.merit(b)),
	)
}

// merit returns the metric's value with a sign that makes higher better, or -Inf if the value is missing.
func (m Metric) merit(v Values) float64 {
	if x, ok := v[m.Key]; ok {
		return m.Gain(x, 0)
	}
	return math.Inf(-1)
}

// Only returns a copy of v with only the metric and the loss, which are all that Metric.Compare needs.
func (v Values) Only(m Metric) Values {
	only := maps.Clone(v)
	maps.DeleteFunc(only, func(key string, _ float64) bool { return key != m.Key && key != Loss })
	return only
}

// KeysFor returns the keys of the metrics that apply to a task with these labels. The default metric comes first.
func KeysFor(task tasks.Task, labels []string) []string {
	hasNoEntities := slices.Contains(task.Metrics(), EntityF1) && !MarkEntities(labels)
	return slices.DeleteFunc(task.Metrics(), func(key string) bool {
		isOfEntities := key == EntityF1 || key == CharSpanF1 || key == Precision || key == Recall
		needsTwoClasses := key == ROCAUC || (key == AvgPrecision && !task.HasLabelLists())
		return (needsTwoClasses && len(labels) != 2) || (isOfEntities && hasNoEntities)
	})
}

// Usual returns the metric by which models with a task and these labels are usually compared. It is the loss if
// the task is not known.
func Usual(task tasks.Task, labels []string) Metric {
	keys := KeysFor(task, labels)
	if len(keys) == 0 {
		return Named(Loss)
	}
	return Named(keys[0])
}
