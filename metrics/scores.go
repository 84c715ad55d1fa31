package metrics

import (
	"math"
	"strconv"
	"strings"

	"gonum.org/v1/gonum/floats"

	"carillon/job/tasks"
)

// The names of metrics.
const (
	Loss        = "loss" // the task's loss per token or example; a cross-entropy is in nats
	Perplexity  = "perplexity"
	BitsPerByte = "bits_per_byte" // comparable between tokenizers

	Accuracy = "accuracy"
	MacroF1  = "macro_f1"
	Matthews = "matthews"
	ROCAUC   = "auc" // two classes only

	AvgPrecision     = "average_precision" // binary: for class 1; multi_label: the mean over the labels
	CalibrationError = "calibration_error"

	MicroF1    = "micro_f1"     // for multi_label
	EntityF1   = "entity_f1"    // the micro F1 of whole entities
	CharSpanF1 = "char_span_f1" // the same by characters, instead of by the dataset's words
	Precision  = "precision"    // micro-averaged over labels or entities, like Recall
	Recall     = "recall"

	MSE      = "mean_squared_error"
	MAE      = "mean_absolute_error"
	R2       = "r2"
	Pearson  = "pearson"
	Spearman = "spearman"

	NDCG10     = "ndcg_at_10"
	MRR10      = "mrr_at_10"
	Accuracy1  = "accuracy_at_1" // how often the first document is relevant
	Accuracy10 = "accuracy_at_10"
	Recall1    = "recall_at_1"
	Recall10   = "recall_at_10" // the fraction of the relevant documents that are among the first ten

	// These names follow TRL. LikelierChosen, which TRL lacks, is the fraction of pairs whose chosen answer is more
	// probable than the rejected answer.
	RewardAccuracy = "rewards/accuracies"
	RewardMargin   = "rewards/margins"
	ChosenLogP     = "logps/chosen"
	LikelierChosen = "logps/accuracies"
	MeanReward     = string(tasks.AsReward)
	MeanLength     = "completions/mean_length"

	ExactMatch = "exact_match"
	TokenF1    = "token_f1"
	Rouge1     = "rouge1"
	Rouge2     = "rouge2"
	RougeL     = "rougeL"
	BLEU       = "bleu"
)

// Values holds metrics by their keys. An undefined metric is missing.
type Values map[string]float64

// Set adds a metric, unless it is NaN or infinite.
func (v Values) Set(name string, x float64) {
	if !math.IsNaN(x) && !math.IsInf(x, 0) {
		v[name] = x
	}
}

// Scores says how good a model is on some records. Records is the sum of Examples and all counts in LeftOut.
type Scores struct {
	Task     tasks.Task     `json:"task_type"`
	Records  int            `json:"records"`
	Examples int            `json:"examples"`           // records that were measured
	LeftOut  map[string]int `json:"left_out,omitempty"` // the other records, by reason
	Cut      int            `json:"cut,omitempty"`      // examples that were too long, and were truncated
	Unknown  Unknown        `json:"unknown,omitzero"`   // examples with a label that the model lacks

	Values    Values                `json:"metrics"`
	Intervals map[string][2]float64 `json:"intervals,omitempty"` // 95 % confidence, by metric
	Headline  *Headline             `json:"headline,omitempty"`  // the main score with its interval and baseline; may be nil

	Baseline    *Baseline    `json:"baseline,omitempty"`
	Comparisons []Comparison `json:"comparisons,omitempty"` // one for each baseline, the strongest first

	// These fields are set for an embedding model or a reranker.
	TFIDF     Values  `json:"tfidf,omitempty"`     // the metrics of the TF-IDF baseline
	Documents float64 `json:"documents,omitempty"` // the mean number of documents that are ranked per query

	// These fields are set for a classifier. The rows and columns of Confusion are the model's Labels, followed by
	// the labels that only the data has (Unknown.Labels). The Tallies of a multi-label model use the same order.
	Labels    []string  `json:"labels,omitempty"`
	Confusion Confusion `json:"confusion,omitempty"`
	Threshold float64   `json:"threshold,omitempty"` // the decision threshold of a binary or multi-label model
	// CrossFitted is true if Threshold was tuned on these records. To avoid optimistic scores, each record was then
	// classified with a threshold that was tuned on other records only.
	CrossFitted bool `json:"cross_fitted,omitempty"`
	// Tallies has a tally for each of Labels, and replaces Confusion for multi_label, token_cls, and more than
	// MaxConfusionClasses. For named entities, Labels are the entity types.
	Tallies Tallies `json:"tallies,omitempty"`

	// These fields are set for a language model.
	Tokens     int    `json:"tokens,omitempty"`      // tokens with a loss; for token_cls, words
	Answers    int    `json:"answers,omitempty"`     // different prompts that were answered
	CutAnswers int    `json:"cut_answers,omitempty"` // answers that reached the length limit
	CopyInput  Values `json:"copy_input,omitempty"`  // the metrics of answers that only repeat their prompts
	// FirstSentence holds the metrics of a baseline that answers with the first sentence of each prompt. It is set
	// only if some prompt has several sentences.
	FirstSentence Values `json:"first_sentence,omitempty"`
}

// Baseline holds the scores of existing predictions, which the user has supplied in a column of the dataset.
type Baseline struct {
	Column   string `json:"column"`
	Examples int    `json:"examples"` // the number of measured records with a value in the column
	Values   Values `json:"metrics"`
}

// SetInterval records the confidence interval of a metric. It ignores an interval of zero width.
func (s Scores) SetInterval(key string, e Estimate) {
	if e.Low < e.High {
		s.Intervals[key] = [2]float64{e.Low, e.High}
	}
}

// ByLabel returns the tallies of the labels, whichever field has them. It is empty if the records have no labels.
func (s Scores) ByLabel() Tallies {
	if s.Confusion == nil {
		return s.Tallies
	}
	return s.Confusion.Tallies()
}

// ExampleLoss returns the loss of one example. For a classifier, outputs are logits, target is the class index, and
// the loss is the cross-entropy in nats. For a regression, which has a single output, the loss is the squared error.
func ExampleLoss(outputs []float64, target float64) float64 {
	if len(outputs) == 1 {
		return (outputs[0] - target) * (outputs[0] - target)
	}
	return floats.LogSumExp(outputs) - outputs[int(target)]
}

// Unknown counts the records with a class or label that the model lacks. They count as wrong answers, but the
// loss leaves these labels out.
type Unknown struct {
	Records int      `json:"records"`
	Labels  []string `json:"labels"` // sorted
}

// QuoteSome lists the first labels, in quotes.
func QuoteSome(labels []string) string {
	const shown = 5

	var all []string
	for _, label := range labels[:min(shown, len(labels))] {
		all = append(all, strconv.Quote(label))
	}

	if len(labels) > shown {
		all = append(all, "…")
	}
	return strings.Join(all, ", ")
}
