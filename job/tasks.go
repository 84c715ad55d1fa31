package job

import (
	"fmt"
	"slices"
)

// Task is what a model learns: the value of the recipe's key task_type. "" means that it is not known yet.
//
// A task is a row of the table below, and one file each for its encoding (package data), its loss (package objectives)
// and its scores (package eval). Other code never names a task. It asks for a property, such as [Task.Output].
type Task string

// The tasks.
const (
	CausalLM   Task = "causal_lm"
	MaskedLM   Task = "masked_lm"
	Seq2SeqLM  Task = "seq2seq_lm"
	SeqCls     Task = "seq_cls"
	MultiLabel Task = "multi_label"
	TokenCls   Task = "token_cls"
	Regression Task = "regression"
)

// Output is the form of a task's labels and predictions. Several tasks may have the same. A switch on an Output must
// list all values, so that a new one cannot be overlooked.
type Output int

// The outputs. The zero value is that of an unknown task.
const (
	NextTokens   Output = iota + 1 // the next token at each position, by a decoder
	MaskedTokens                   // the masked tokens of a text, by an encoder
	TargetTokens                   // a target text for a source text, by an encoder-decoder model
	OneClass                       // one class for a text
	ClassSet                       // any number of classes for a text
	TokenClasses                   // one class for each word
	Number                         // one number for a text
)

// HFNames are the names that Hugging Face's libraries have for a task.
type HFNames struct {
	PEFT        string // task_type in adapter_config.json; "": PEFT has none
	Class       string // the end of the name of transformers' auto class, such as ForCausalLM
	ProblemType string // problem_type in config.json; "": the class has only one loss
	Pipeline    string // pipeline_tag on the Hub
}

// LinearModel is a kind of linear model that can be fitted to a frozen model's embeddings.
type LinearModel string

// The linear models, and their losses.
const (
	Logistic LinearModel = "logistic" // cross-entropy
	Ridge    LinearModel = "ridge"    // squared error
)

// taskRow describes a task.
type taskRow struct {
	name    Task
	code    uint32   // identifies it in a shard, so it never changes
	aliases []string // its names in other trainers: an error then says how it is spelled here
	output  Output
	// keys are those of taskKeys that a recipe for the task may set.
	keys []string
	// excessLength is the default of excess_length_strategy. The start of a long text is enough to predict its class,
	// but half an answer would teach the model to stop half way.
	excessLength string
	// splits means that a long text is split into several examples by default. Then excessLength is "".
	splits bool
	// metrics are the keys of its scores in package metrics. Models are usually compared by the first.
	metrics []string
	hf      HFNames
	// linear is the linear model that minimizes its loss, which method feature fits. "": there is none.
	linear LinearModel
}

var textMetrics = []string{"exact_match", "token_f1", "rouge1", "rouge2", "rougeL", "bleu"}

// tasks is the only list of tasks. The first task with an output is the default for that output.
var tasks = []taskRow{
	{
		name: CausalLM, code: 0, aliases: []string{"CAUSAL_LM", "text-generation"},
		output:       NextTokens,
		keys:         []string{"sample_packing", "train_on_inputs", "kl_weight", "token_dropout", "excess_length_strategy"},
		excessLength: "drop",
		metrics:      slices.Concat([]string{"loss", "perplexity", "bits_per_byte"}, textMetrics),
		hf:           HFNames{PEFT: "CAUSAL_LM", Class: "ForCausalLM", Pipeline: "text-generation"},
	},
	{
		name: MaskedLM, code: 4, aliases: []string{"MASKED_LM", "mlm", "fill-mask"},
		output:  MaskedTokens,
		keys:    []string{"mlm_probability", "excess_length_strategy"},
		splits:  true,
		metrics: []string{"loss", "perplexity"},
		hf:      HFNames{Class: "ForMaskedLM", Pipeline: "fill-mask"},
	},
	{
		name: Seq2SeqLM, code: 3, aliases: []string{"SEQ_2_SEQ_LM", "seq_2_seq_lm", "seq2seq"},
		output:       TargetTokens,
		keys:         []string{"max_target_length", "kl_weight", "token_dropout", "excess_length_strategy", "truncation_side"},
		excessLength: "drop",
		metrics:      slices.Concat([]string{"loss", "perplexity"}, textMetrics),
		hf:           HFNames{PEFT: "SEQ_2_SEQ_LM", Class: "ForSeq2SeqLM", Pipeline: "text2text-generation"},
	},
	{
		name: SeqCls, code: 1, aliases: []string{"SEQ_CLS", "classification", "text-classification"},
		output: OneClass,
		keys: []string{
			"labels", "balance", "balance_by", "class_weights", "threshold", "token_dropout", "excess_length_strategy", "truncation_side",
		},
		excessLength: "truncate",
		metrics:      []string{"accuracy", "macro_f1", "matthews", "auc", "average_precision", "calibration_error", "loss"},
		hf:           sequenceClassification("single_label_classification"),
		linear:       Logistic,
	},
	{
		name: MultiLabel, code: 5, aliases: []string{"multi_label_classification"},
		output:       ClassSet,
		keys:         []string{"labels", "threshold", "token_dropout", "excess_length_strategy", "truncation_side"},
		excessLength: "truncate",
		metrics:      []string{"micro_f1", "macro_f1", "accuracy", "precision", "recall", "average_precision", "calibration_error", "loss"},
		hf:           sequenceClassification("multi_label_classification"),
		linear:       Logistic,
	},
	{
		name: TokenCls, code: 6, aliases: []string{"TOKEN_CLS", "token-classification", "ner"},
		output:  TokenClasses,
		keys:    []string{"labels", "token_dropout"},
		splits:  true,
		metrics: []string{"entity_f1", "precision", "recall", "accuracy", "macro_f1", "loss"},
		hf:      HFNames{PEFT: "TOKEN_CLS", Class: "ForTokenClassification", Pipeline: "token-classification"},
		linear:  Logistic,
	},
	{
		name: Regression, code: 2,
		output:       Number,
		keys:         []string{"token_dropout", "excess_length_strategy", "truncation_side"},
		excessLength: "truncate",
		metrics:      []string{"mean_squared_error", "mean_absolute_error", "r2", "pearson", "spearman", "loss"},
		hf:           sequenceClassification("regression"),
		linear:       Ridge,
	},
}

func sequenceClassification(problemType string) HFNames {
	return HFNames{PEFT: "SEQ_CLS", Class: "ForSequenceClassification", ProblemType: problemType, Pipeline: "text-classification"}
}

// Tasks returns all tasks.
func Tasks() []Task { return tasksWhere(func(Task) bool { return true }) }

func tasksWhere(wanted func(Task) bool) (found []Task) {
	for _, row := range tasks {
		if wanted(row.name) {
			found = append(found, row.name)
		}
	}
	return found
}

// FindTask returns the first task that is wanted, or "".
func FindTask(wanted func(Task) bool) Task {
	if found := tasksWhere(wanted); len(found) > 0 {
		return found[0]
	}
	return ""
}

// DefaultTask returns the task that is assumed if only the output is known, as for a model that was trained elsewhere.
func (o Output) DefaultTask() Task {
	return FindTask(func(t Task) bool { return t.Output() == o })
}

// row returns the task's row, which is empty for an unknown task.
func (t Task) row() *taskRow {
	for i := range tasks {
		if tasks[i].name == t {
			return &tasks[i]
		}
	}
	return &taskRow{}
}

// Check returns an error if the task is not in the table.
func (t Task) Check() error {
	if t.Output() == 0 {
		return fmt.Errorf("task_type: %q is unknown; expected %s", t, joinOr(Tasks()))
	}
	return nil
}

// Output returns what a model predicts for the task.
func (t Task) Output() Output { return t.row().output }

// Code returns the task's number in a shard (docs/reference/formats.md).
func (t Task) Code() uint32 { return t.row().code }

// Accepts reports whether a recipe for the task may set a key that only some tasks have, such as sample_packing.
func (t Task) Accepts(key string) bool { return slices.Contains(t.row().keys, key) }

// SplitsLongTexts reports whether a text above sequence_len becomes several examples by default.
func (t Task) SplitsLongTexts() bool { return t.row().splits }

// Metrics returns the keys of the scores that the task can have, the usual one first.
func (t Task) Metrics() []string { return slices.Clone(t.row().metrics) }

// HF returns the task's names in transformers, in PEFT and on the Hub.
func (t Task) HF() HFNames { return t.row().hf }

// LinearModel returns the linear model that has the task's loss, or "" if there is none.
func (t Task) LinearModel() LinearModel { return t.row().linear }

// traits are what several outputs have in common.
type traits struct {
	generates, hasHead, hasClasses, hasLabelLists, perText bool
	// lossIncrease is the default max_loss_increase. A loss that is a mean over mostly absent labels is small.
	lossIncrease float64
}

func (o Output) traits() traits {
	switch o {
	case NextTokens, TargetTokens:
		return traits{generates: true, lossIncrease: 0.1}
	case MaskedTokens:
		return traits{lossIncrease: 0.1}
	case OneClass:
		return traits{hasHead: true, hasClasses: true, perText: true, lossIncrease: 0.2}
	case ClassSet:
		return traits{hasHead: true, hasClasses: true, hasLabelLists: true, perText: true, lossIncrease: 0.03}
	case TokenClasses:
		return traits{hasHead: true, hasClasses: true, hasLabelLists: true, lossIncrease: 0.1}
	case Number:
		return traits{hasHead: true, perText: true, lossIncrease: 0.1}
	}
	return traits{}
}

// Generates reports whether the trained model generates text.
func (t Task) Generates() bool { return t.Output().traits().generates }

// HasHead reports whether the task needs a classification or regression head instead of the language modeling head.
func (t Task) HasHead() bool { return t.Output().traits().hasHead }

// HasClasses reports whether the model chooses among Spec.Labels.
func (t Task) HasClasses() bool { return t.Output().traits().hasClasses }

// HasLabelLists reports whether an example has a list of classes: for the text, or one for each word.
func (t Task) HasLabelLists() bool { return t.Output().traits().hasLabelLists }

// PerText reports whether the model makes one prediction for a whole text, so that the loss is a mean over examples.
// Otherwise it is a mean over tokens.
func (t Task) PerText() bool { return t.Output().traits().perText }
