package metrics

import (
	"math"

	"carillon/job/tasks"

	"gonum.org/v1/gonum/floats"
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

	AvgPrecision     = "average_precision" // of the second of two classes, or the mean over several labels
	CalibrationError = "calibration_error"

	MicroF1   = "micro_f1"  // several labels for a text
	EntityF1  = "entity_f1" // the micro F1 of whole entities
	Precision = "precision" // beside one of the two
	Recall    = "recall"

	MSE      = "mean_squared_error"
	MAE      = "mean_absolute_error"
	R2       = "r2"
	Pearson  = "pearson"
	Spearman = "spearman"

	NDCG10     = "ndcg_at_10"
	MRR10      = "mrr_at_10"
	Accuracy1  = "accuracy_at_1" // the first document is relevant
	Accuracy10 = "accuracy_at_10"
	Recall1    = "recall_at_1"
	Recall10   = "recall_at_10" // the fraction of the relevant documents that are among the first ten

	// The names are TRL's, except LikelierChosen: how often the chosen answer is more probable than the rejected one.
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

// Values are metrics by name. One that is not defined is missing.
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
	Headline  *Headline             `json:"headline,omitempty"`  // see Main

	Baseline    *Baseline    `json:"baseline,omitempty"`
	Comparisons []Comparison `json:"comparisons,omitempty"` // with each alternative, the strongest first

	// An embedding model and a reranker have these.
	TFIDF     Values  `json:"tfidf,omitempty"`     // the metrics of the cosines of TF-IDF vectors
	Documents float64 `json:"documents,omitempty"` // the mean number that a query ranks

	// A classifier has these. Confusion, and the Tallies of a multi-label model, continue with Unknown.Labels.
	Labels    []string  `json:"labels,omitempty"`
	Confusion Confusion `json:"confusion,omitempty"`
	Threshold float64   `json:"threshold,omitempty"` // by which it has decided, if it has two classes or is multi-label
	// CrossFitted means that Threshold was chosen on these records, so each was decided by a threshold that others have chosen.
	CrossFitted bool `json:"cross_fitted,omitempty"`
	// With several labels for a text, or labels for words, it has no Confusion but a tally for each of Labels. For
	// named entities these are their types.
	Tallies Tallies `json:"tallies,omitempty"`

	// A language model has these.
	Tokens     int    `json:"tokens,omitempty"`      // tokens with a loss; for token_cls, words
	Answers    int    `json:"answers,omitempty"`     // different prompts that were answered
	CutAnswers int    `json:"cut_answers,omitempty"` // answers that reached the length limit
	CopyInput  Values `json:"copy_input,omitempty"`  // the metrics of answers that only repeat their prompts
	// FirstSentence has the metrics of answers that are their prompt's first sentence, if some prompt has several.
	FirstSentence Values `json:"first_sentence,omitempty"`
}

// Baseline says how good the predictions in a column of the data are.
type Baseline struct {
	Column   string `json:"column"`
	Examples int    `json:"examples"` // the measured records that have a value in it
	Values   Values `json:"metrics"`
}

// SetInterval adds the interval of a metric, unless it is empty.
func (s Scores) SetInterval(key string, e Estimate) {
	if e.Low < e.High {
		s.Intervals[key] = [2]float64{e.Low, e.High}
	}
}

// Class returns the score of the i-th of Labels, and its row of the Confusion, if there is one.
func (s Scores) Class(i int) (Score, []int) {
	if s.Confusion == nil {
		return s.Tallies[i].Score(), nil
	}
	return s.Confusion.Class(i), s.Confusion[i][:len(s.Labels)]
}

// ExampleLoss returns the loss of one example: the cross-entropy of a classifier's logits for the class target, in
// nats, or the squared error of a regression's only output.
func ExampleLoss(outputs []float64, target float64) float64 {
	if len(outputs) == 1 {
		return (outputs[0] - target) * (outputs[0] - target)
	}
	return floats.LogSumExp(outputs) - outputs[int(target)]
}
