// Package tasks is the table of what a model can learn: one row for each value of a recipe's task_type.
//
// Each task also has a file in package data (its encoding), objectives (its loss) and eval (its metrics). Code for
// a single task compares with a constant, as in task == GRPO. Code for several tasks tests a property that they
// share, such as [Task.Output].
package tasks

import (
	"cmp"
	"fmt"
	"slices"

	"carillon/internal/wordlist"
)

// Task is what a model learns: the value of the recipe's key task_type. "" means that it is not known yet.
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
	Embedding  Task = "embedding"
	Similarity Task = "similarity"
	Reranker   Task = "reranker"
	Reward     Task = "reward"
	DPO        Task = "dpo"
	SimPO      Task = "simpo"
	ORPO       Task = "orpo"
	GRPO       Task = "grpo"
)

// Output is the form of a task's labels and predictions. Several tasks may share an Output. A switch on an Output
// must list all values, so that a new one cannot be overlooked.
type Output int

// The outputs. An unknown task has the output 0.
const (
	NextTokens   Output = iota + 1 // the next token at each position, by a decoder
	MaskedTokens                   // the masked tokens of a text, by an encoder
	TargetTokens                   // a target text for a source text, by an encoder-decoder model
	OneClass                       // one class for a text
	ClassSet                       // any number of classes for a text
	TokenClasses                   // one class for each word
	Number                         // one number for a text
	Vector                         // an embedding of a text
)

// Example is the form of a task's training examples.
type Example int

// The forms of examples. All but Single are groups of rows.
const (
	Single     Example = iota // one row, with a loss of its own
	Pair                      // a chosen and a rejected answer
	Candidates                // a query or an anchor, and the texts that it is compared with
	Prompt                    // a prompt, whose answers are sampled during training
)

// CosineTemperature is the default temperature of an embedding model, as in sentence-transformers.
const CosineTemperature = 0.05

// Defaults are the defaults of a recipe that differ between tasks. Package recipe applies them.
type Defaults struct {
	// ExcessLength is the default of excess_length_strategy, or "" if a long text is split into several examples.
	// A truncated text is enough to predict a class, but a truncated answer would teach the model to stop early.
	ExcessLength string
	// MinSteps is the number of steps that the model needs to learn the task. Most heads need more steps than a
	// single-label classifier, because the pretrained features say less about their targets.
	MinSteps int
	// MinEpochs and MaxEpochs limit the epochs that are chosen to reach MinSteps. They are usually 3, as in
	// transformers.Trainer, and 10. Preference tuning and GRPO get fewer: their steps are slow, and they soon overfit.
	MinEpochs, MaxEpochs float64
	// RateFactor multiplies the method's learning rate. It is usually 1.
	RateFactor float64
	// Beta and Temperature are the defaults of the recipe keys of the same names.
	Beta, Temperature float64
}

// HFNames are the names that Hugging Face's libraries have for a task.
type HFNames struct {
	PEFT        string // task_type in adapter_config.json, if PEFT has one
	Class       string // the suffix of transformers' auto class, such as ForCausalLM
	ProblemType string // problem_type in config.json, if the class has several losses
	Pipeline    string // pipeline_tag on the Hub
}

// Wording holds the task-specific terms that reports use.
type Wording struct {
	Name     string // the task in words, such as "text classification"
	LossPer  string // the unit that the loss is averaged over; "" if the loss is not shown in nats
	Label    string // the term for a label, such as "class"
	Accuracy string // a more precise name for the accuracy, if one is needed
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
	name     Task
	code     uint32   // identifies the task in shard files, so it must never change
	aliases  []string // names in other trainers, for suggestions in error messages
	output   Output
	example  Example
	defaults Defaults
	// metrics are the keys of the task's scores in package metrics. The first is the default for comparing models.
	metrics []string
	hf      HFNames
	// linear is the linear model that method feature fits for the task, if there is one.
	linear LinearModel
	// groups is nil if an example is one row with a loss of its own.
	groups  *Groups
	wording Wording
}

// Groups describes a task whose examples are groups of rows, such as a chosen and a rejected answer. Its loss is computed on the
// host, between the forward and the backward pass (docs/internals/design.md#losses-that-compare-rows).
type Groups struct {
	InBatch   bool // the loss compares the rows of all lanes
	Reference bool // the loss needs the log-probabilities of the model at step 0
	// Metrics are the names of the loss's additional metrics, as in TRL. Each is averaged over a step's groups.
	Metrics []string
}

var textMetrics = []string{"exact_match", "token_f1", "rouge1", "rouge2", "rougeL", "bleu"}

var rankingMetrics = []string{"ndcg_at_10", "mrr_at_10", "accuracy_at_1", "accuracy_at_10", "recall_at_1", "recall_at_10", "loss"}

// table is the only list of tasks. Its order matters: if several tasks fit a dataset, the first is inferred.
var table = []taskRow{
	{
		name:     CausalLM,
		code:     0,
		aliases:  []string{"CAUSAL_LM", "text-generation"},
		output:   NextTokens,
		example:  Single,
		defaults: Defaults{ExcessLength: "drop", MinSteps: 100},
		metrics:  slices.Concat([]string{"loss", "perplexity", "bits_per_byte"}, textMetrics),
		hf:       textGeneration,
		wording:  Wording{Name: "text generation", LossPer: "token"},
	},
	{
		name:     MaskedLM,
		code:     4,
		aliases:  []string{"MASKED_LM", "mlm", "fill-mask"},
		output:   MaskedTokens,
		example:  Single,
		defaults: Defaults{MinSteps: 100},
		metrics:  []string{"loss", "perplexity"},
		hf:       HFNames{Class: "ForMaskedLM", Pipeline: "fill-mask"},
		wording:  Wording{Name: "masked language modeling", LossPer: "token"},
	},
	{
		name:     Seq2SeqLM,
		code:     3,
		aliases:  []string{"SEQ_2_SEQ_LM", "seq_2_seq_lm", "seq2seq"},
		output:   TargetTokens,
		example:  Single,
		defaults: Defaults{ExcessLength: "drop", MinSteps: 100},
		metrics:  slices.Concat([]string{"loss", "perplexity"}, textMetrics),
		hf:       HFNames{PEFT: "SEQ_2_SEQ_LM", Class: "ForSeq2SeqLM", Pipeline: "text2text-generation"},
		wording:  Wording{Name: "text-to-text generation", LossPer: "token"},
	},
	{
		name:     SeqCls,
		code:     1,
		aliases:  []string{"SEQ_CLS", "classification", "text-classification"},
		output:   OneClass,
		example:  Single,
		defaults: Defaults{ExcessLength: "truncate", MinSteps: 100},
		metrics:  []string{"accuracy", "macro_f1", "matthews", "auc", "average_precision", "calibration_error", "loss"},
		hf:       sequenceClassification("single_label_classification"),
		linear:   Logistic,
		wording:  Wording{Name: "text classification", LossPer: "example", Label: "class"},
	},
	{
		name:     MultiLabel,
		code:     5,
		aliases:  []string{"multi_label_classification"},
		output:   ClassSet,
		example:  Single,
		defaults: Defaults{ExcessLength: "truncate", MinSteps: 200},
		metrics:  []string{"micro_f1", "macro_f1", "accuracy", "precision", "recall", "average_precision", "calibration_error", "loss"},
		hf:       sequenceClassification("multi_label_classification"),
		linear:   Logistic,
		wording: Wording{
			Name:     "multi-label classification",
			LossPer:  "label",
			Label:    "label",
			Accuracy: "fraction of texts with exactly the right labels",
		},
	},
	{
		name:     TokenCls,
		code:     6,
		aliases:  []string{"TOKEN_CLS", "token-classification", "ner"},
		output:   TokenClasses,
		example:  Single,
		defaults: Defaults{MinSteps: 200},
		metrics:  []string{"entity_f1", "precision", "recall", "accuracy", "macro_f1", "char_span_f1", "loss"},
		hf:       HFNames{PEFT: "TOKEN_CLS", Class: "ForTokenClassification", Pipeline: "token-classification"},
		linear:   Logistic,
		wording:  Wording{Name: "token classification", LossPer: "word", Label: "label", Accuracy: "word accuracy"},
	},
	{
		name:     Regression,
		code:     2,
		output:   Number,
		example:  Single,
		defaults: Defaults{ExcessLength: "truncate", MinSteps: 200},
		metrics:  []string{"mean_squared_error", "mean_absolute_error", "r2", "pearson", "spearman", "loss"},
		hf:       sequenceClassification("regression"),
		linear:   Ridge,
		wording:  Wording{Name: "text regression"},
	},
	{
		name:     Embedding,
		code:     7,
		aliases:  []string{"FEATURE_EXTRACTION", "feature_extraction", "sentence-similarity"},
		output:   Vector,
		example:  Candidates,
		defaults: Defaults{ExcessLength: "truncate", MinSteps: 100, Temperature: CosineTemperature},
		metrics:  rankingMetrics,
		hf:       sentenceSimilarity,
		groups:   &Groups{InBatch: true, Metrics: []string{"accuracy"}},
		wording:  Wording{Name: "text embedding"},
	},
	{
		name:     Similarity,
		code:     8,
		output:   Vector,
		example:  Candidates,
		defaults: Defaults{ExcessLength: "truncate", MinSteps: 100},
		metrics:  []string{"spearman", "pearson", "loss"},
		hf:       sentenceSimilarity,
		groups:   &Groups{},
		wording:  Wording{Name: "text embedding"},
	},
	{
		name:     Reranker,
		code:     9,
		aliases:  []string{"text-ranking", "cross_encoder"},
		output:   Number,
		example:  Candidates,
		defaults: Defaults{ExcessLength: "truncate", MinSteps: 100},
		metrics:  rankingMetrics,
		hf:       HFNames{PEFT: "SEQ_CLS", Class: "ForSequenceClassification", Pipeline: "text-ranking"},
		groups:   &Groups{Metrics: []string{"accuracy"}},
		wording:  Wording{Name: "text ranking"},
	},
	preferences(DPO, 11, 0.1, alignmentRateFactor, Groups{Reference: true}),
	preferences(SimPO, 12, 2.5, alignmentRateFactor, Groups{}),
	preferences(ORPO, 13, 0.1, orpoRateFactor, Groups{}),
	{
		name:     Reward,
		code:     10,
		aliases:  []string{"rm", "reward_model"},
		output:   Number,
		example:  Pair,
		defaults: Defaults{ExcessLength: "drop", MinSteps: 200},
		metrics:  []string{"accuracy", "rewards/margins", "loss"},
		hf:       sequenceClassification(""),
		groups:   &Groups{Metrics: []string{"accuracy"}},
		wording:  Wording{Name: "text ranking"},
	},
	{
		name:    GRPO,
		code:    14,
		aliases: []string{"reinforcement"},
		output:  NextTokens,
		example: Prompt,
		defaults: Defaults{
			ExcessLength: "drop",
			MinSteps:     12,
			MinEpochs:    1,
			MaxEpochs:    3,
			RateFactor:   alignmentRateFactor,
			Temperature:  1,
		},
		metrics: []string{string(AsReward), "completions/mean_length", "loss"},
		hf:      textGeneration,
		groups: &Groups{Metrics: []string{
			"frac_reward_zero_std", "completions/mean_length", "completions/clipped_ratio", "sampling/sampling_logp_difference/mean",
		}},
		wording: Wording{Name: "text generation (grpo)"},
	},
}

var (
	textGeneration     = HFNames{PEFT: "CAUSAL_LM", Class: "ForCausalLM", Pipeline: "text-generation"}
	sentenceSimilarity = HFNames{PEFT: "FEATURE_EXTRACTION", Class: "Model", Pipeline: "sentence-similarity"}
)

const (
	// alignmentRateFactor gives full fine-tuning of an 8B model a learning rate of 9.4e-7. TRL's default for DPO and GRPO is 1e-6,
	// and Tulu 3 uses 5e-7 for DPO (Lambert et al., 2024, https://arxiv.org/abs/2411.15124).
	alignmentRateFactor = 0.1

	// orpoRateFactor is higher, because ORPO's loss includes the supervised one. Its authors use 8e-6 (Hong et al., 2024,
	// https://arxiv.org/abs/2403.07691).
	orpoRateFactor = 0.25
)

// preferences returns the row of a task that learns from a chosen and a rejected answer.
func preferences(name Task, code uint32, beta, rateFactor float64, groups Groups) taskRow {
	groups.Metrics = []string{
		"rewards/accuracies", "rewards/margins", "rewards/chosen", "rewards/rejected", "logps/chosen", "logps/rejected",
	}

	return taskRow{
		name:     name,
		code:     code,
		output:   NextTokens,
		example:  Pair,
		defaults: Defaults{ExcessLength: "drop", MinSteps: 12, MinEpochs: 1, MaxEpochs: 3, Beta: beta, RateFactor: rateFactor},
		metrics:  slices.Concat(groups.Metrics, []string{"logps/accuracies", "loss"}),
		hf:       textGeneration,
		groups:   &groups,
		wording:  Wording{Name: "text generation (" + string(name) + ")", LossPer: "pair"},
	}
}

func sequenceClassification(problemType string) HFNames {
	return HFNames{PEFT: "SEQ_CLS", Class: "ForSequenceClassification", ProblemType: problemType, Pipeline: "text-classification"}
}

// All returns all tasks.
func All() []Task { return Where(func(Task) bool { return true }) }

// Where returns the tasks that satisfy wanted, in the order of the table.
func Where(wanted func(Task) bool) (found []Task) {
	for _, row := range table {
		if wanted(row.name) {
			found = append(found, row.name)
		}
	}
	return found
}

// Find returns the first task that satisfies wanted, or "".
func Find(wanted func(Task) bool) Task {
	if found := Where(wanted); len(found) > 0 {
		return found[0]
	}
	return ""
}

// row returns the task's row, which is empty for an unknown task.
func (t Task) row() *taskRow {
	for i := range table {
		if table[i].name == t {
			return &table[i]
		}
	}
	return &taskRow{}
}

// Check returns an error if the task is not in the table.
func (t Task) Check() error {
	if t.Output() == 0 {
		return fmt.Errorf("task_type: %q is unknown; expected %s", t, wordlist.Or(All()))
	}
	return nil
}

// Output returns what a model predicts for the task.
func (t Task) Output() Output { return t.row().output }

// Example returns the form of the task's training examples.
func (t Task) Example() Example { return t.row().example }

// Aliases returns the task's names in other trainers.
func (t Task) Aliases() []string { return slices.Clone(t.row().aliases) }

// Defaults returns the task's defaults, with the usual values where its row has none.
func (t Task) Defaults() Defaults {
	d := t.row().defaults
	d.MinEpochs = cmp.Or(d.MinEpochs, 3)
	d.MaxEpochs = cmp.Or(d.MaxEpochs, 10)
	d.RateFactor = cmp.Or(d.RateFactor, 1)
	return d
}

// Code returns the task's number in a shard (shard/FORMAT.md).
func (t Task) Code() uint32 { return t.row().code }

// SplitsLongTexts reports whether a text longer than sequence_len is split into several examples by default.
func (t Task) SplitsLongTexts() bool { return t.Output() != 0 && t.Defaults().ExcessLength == "" }

// Metrics returns the keys of the task's metrics. The default metric comes first.
func (t Task) Metrics() []string { return slices.Clone(t.row().metrics) }

// IsJudgedByLoss reports whether the task's default metric is its loss, possibly rescaled. This is false for a
// classifier, whose validation loss rises as it grows confident, while its accuracy still improves (Guo et al.,
// 2017, https://arxiv.org/abs/1706.04599, section 3).
func (t Task) IsJudgedByLoss() bool {
	metrics := t.row().metrics
	return len(metrics) == 0 || IsLoss(metrics[0])
}

// IsLoss reports whether a metric is the loss in a different form, and so ranks checkpoints in the same order.
func IsLoss(metric string) bool {
	return slices.Contains([]string{"loss", "mean_squared_error", string(AsReward)}, metric)
}

// HF returns the task's names in transformers, in PEFT and on the Hub.
func (t Task) HF() HFNames { return t.row().hf }

// Wording returns the terms that reports use for the task. The name of an unknown task is its task_type.
func (t Task) Wording() Wording {
	w := t.row().wording
	w.Name = cmp.Or(w.Name, string(t))
	return w
}

// LinearModel returns the linear model that method feature fits for the task, or "" if there is none.
func (t Task) LinearModel() LinearModel { return t.row().linear }

// IsLanguageModeling reports whether the task's loss is the cross-entropy of tokens, and not a comparison of answers.
func (t Task) IsLanguageModeling() bool { return t.PredictsTokens() && !t.HasGroups() }

// HasGroups reports whether the task's examples are groups of rows.
func (t Task) HasGroups() bool { return t.row().groups != nil }

// Groups describes the task's groups. It is the zero value if there are none.
func (t Task) Groups() Groups {
	if groups := t.row().groups; groups != nil {
		return *groups
	}
	return Groups{}
}

// ComparesAnswers reports whether the task trains a language model by comparing several answers to one prompt,
// as DPO and GRPO do.
func (t Task) ComparesAnswers() bool { return t.HasGroups() && t.Generates() }

// traits are the properties that several outputs share.
type traits struct {
	generates, hasHead, hasClasses, hasLabelLists, perText bool
}

func (o Output) traits() traits {
	switch o {
	case NextTokens, TargetTokens:
		return traits{generates: true}
	case MaskedTokens:
		return traits{}
	case OneClass:
		return traits{hasHead: true, hasClasses: true, perText: true}
	case ClassSet:
		return traits{hasHead: true, hasClasses: true, hasLabelLists: true, perText: true}
	case TokenClasses:
		return traits{hasHead: true, hasClasses: true, hasLabelLists: true}
	case Number:
		return traits{hasHead: true, perText: true}
	case Vector:
		return traits{perText: true}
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

// HasLabels reports whether a head predicts a label of each example: classes or a number. This is false for
// rerankers and reward models, whose scores only rank the rows of a group.
func (t Task) HasLabels() bool { return t.HasHead() && !t.HasGroups() }

// LabelsTexts reports whether the task is text classification (single- or multi-label) or regression. Its head can
// take a pooled embedding as input.
func (t Task) LabelsTexts() bool { return t.HasLabels() && t.PerText() }

// PredictsTokens reports whether the task uses the language modeling head.
func (t Task) PredictsTokens() bool { return !t.HasHead() && !t.PerText() }

// HasThreshold reports whether a classifier with these labels uses a decision threshold. Multi-label and binary
// classifiers do.
func (t Task) HasThreshold(labels []string) bool {
	return t == MultiLabel || (t == SeqCls && len(labels) == 2)
}

// LossName is the name under which users see a task's loss.
type LossName string

// The names of losses. GRPO's loss is the negated reward, so users see the reward instead.
const (
	AsLoss   LossName = "loss"
	AsReward LossName = "reward"
)

// LossName returns how the task's loss is shown.
func (t Task) LossName() LossName {
	if t == GRPO {
		return AsReward
	}
	return AsLoss
}

// Of converts a loss to the number that users see: the loss itself, or the reward.
func (n LossName) Of(loss float64) float64 {
	if n == AsReward {
		return 0 - loss // unlike -loss, this never gives -0
	}
	return loss
}

// Format returns the name and the number, such as "reward 0.8125".
func (n LossName) Format(loss float64) string { return fmt.Sprintf("%s %.4f", n, n.Of(loss)) }
