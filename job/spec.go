package job

import "carillon/job/tasks"

// Spec is a job with all its settings. It is sent and stored as one flat JSON object.
//
// A package takes only the sections that it needs. The comments of the fields are the descriptions in
// docs/reference/recipe.md.
type Spec struct {
	// Auto is not a recipe key: it marks the unset keys that are chosen from the data and the base model.
	Auto Auto `json:"-" yaml:"-"`

	Model        `yaml:",inline"`
	Data         `yaml:",inline"`
	Tokenization `yaml:",inline"`
	Objective    `yaml:",inline"`
	Tuning       `yaml:",inline"`
	Batching     `yaml:",inline"`
	Optimization `yaml:",inline"`
	AllReduce    `yaml:",inline"`
	Evaluation   `yaml:",inline"`
	Saving       `yaml:",inline"`
	Placement    `yaml:",inline"`
}

// Model is the base model, and how it computes.
type Model struct {
	// BaseModel is the model to start from: its name on the Hugging Face Hub (USER/NAME, or
	// USER/NAME@REVISION), or a directory in Hugging Face's format (config.json, model.safetensors,
	// tokenizer.json).
	BaseModel string `json:"base_model" yaml:"base_model"`
	// ReinitWeights trains from random weights. Only the configuration and the tokenizer of
	// BaseModel are used. Requires method full. Default: false.
	ReinitWeights bool `json:"reinit_weights" yaml:"reinit_weights"`

	// BF16 multiplies matrices in bfloat16. Sums, norms, softmax and the trained parameters
	// stay in float32. Only for GPUs and TPUs. Default: false.
	BF16 bool `json:"bf16" yaml:"bf16"`
	// FlashAttention computes a decoder's attention with [cuDNN's flash attention](backends.md#flash-attention). It requires
	// bf16 and an NVIDIA GPU, and cannot be combined with sample_packing or method prefix. It has never run on a real GPU,
	// so the device test checks it first. Default: false.
	FlashAttention bool `json:"flash_attention,omitempty" yaml:"flash_attention"`
	// LoadIn4Bit quantizes the frozen matrices of the base model's blocks to [4 bits](../guides/memory.md#quantization)
	// (NF4), as in QLoRA. It works with every method except full. Default: false.
	LoadIn4Bit bool `json:"load_in_4bit,omitempty" yaml:"load_in_4bit"`
	// LoadIn8Bit is the same with 8 bits, which is far more accurate. Default: false.
	LoadIn8Bit bool `json:"load_in_8bit,omitempty" yaml:"load_in_8bit"`
	// GradientCheckpointing saves memory by recomputing each layer's activations in the backward pass. A local job on the
	// CPU enables it automatically if it would not fit otherwise. Default: false.
	GradientCheckpointing bool `json:"gradient_checkpointing" yaml:"gradient_checkpointing"`
}

// Data says which records become examples, and which of them are held out for validation.
type Data struct {
	// Datasets are the training datasets, read in order.
	Datasets []Dataset `json:"datasets" yaml:"datasets"`
	// TestDatasets are extra datasets that are used only for evaluation. Default: none.
	TestDatasets []Dataset `json:"test_datasets,omitempty" yaml:"test_datasets"`

	// ValSetSize is the size of the validation set: a fraction of the examples if below 1, otherwise a number of examples. 0
	// trains on all. Default: [derived](../guides/settings.md#defaults) from the dataset size, or 0 if you set TestDatasets.
	ValSetSize float64 `json:"val_set_size" yaml:"val_set_size"`
	// SplitBy is a column to group by, such as the author. Records with the same value are never divided between the
	// training and the validation set. If it contains dates, the newest records are used for validation. Default: none, a
	// random split stratified by class.
	SplitBy string `json:"split_by,omitempty" yaml:"split_by"`
	// SplitSeed is the random seed for the split, the folds and TrainShare. Set it to keep the same validation set while you
	// vary Seed. Default: Seed.
	SplitSeed *uint64 `json:"split_seed,omitempty" yaml:"split_seed"`
	// NumFolds is the number of [cross-validation](../guides/challenges/small-datasets.md#cross-validation) folds. It
	// replaces ValSetSize, and respects SplitBy. The flag `--folds` sets it, and trains one job per Fold. Default: 0, none.
	NumFolds int `json:"num_folds,omitempty" yaml:"num_folds"`
	// Fold is the fold to validate on, from 1 to NumFolds. Default: 0, none.
	Fold int `json:"fold,omitempty" yaml:"fold"`
	// TrainShare is the fraction of the training set to train on, up to 1. The subset keeps groups together, is stratified
	// by class, and is contained in every larger one. The flag `--shares` sets it. Default: 0, all.
	TrainShare float64 `json:"train_share,omitempty" yaml:"train_share"`

	// Baseline is a column with baseline predictions, such as those of your current system. It is scored next to the model,
	// and is not trained on. If SplitBy contains dates, it can also be a lag such as "6 months earlier" (or days, weeks,
	// years), which predicts the output at that time. Default: none.
	Baseline string `json:"baseline,omitempty" yaml:"baseline"`
	// OnBadRow says what to do with an invalid record: error (stop) or skip (count it and continue). Records with a missing
	// value are always counted and skipped. Default: error.
	OnBadRow string `json:"on_bad_row" yaml:"on_bad_row"`
	// DatasetExactDeduplication removes training examples that repeat an earlier one.
	// Default: false, they are only counted.
	DatasetExactDeduplication bool `json:"dataset_exact_deduplication" yaml:"dataset_exact_deduplication"`
	// RemoveOverlap removes training examples whose input also occurs in the validation set, ignoring case, whitespace and
	// Unicode variants. Default: false, they are only counted.
	RemoveOverlap bool `json:"remove_overlap" yaml:"remove_overlap"`
	// Swap is a file of [word lists](../guides/data.md#word-lists) for counterfactual augmentation, or the lists themselves
	// if the value contains a newline. After the validation split, each training example with a listed word is copied with
	// the alternatives. Default: none.
	Swap string `json:"swap,omitempty" yaml:"swap"`
	// Balance says how to handle class imbalance: none, weights (weights the loss by examples / (classes x examples in the
	// class)) or sampling (samples each class equally often, with replacement). Default: weights if a class is
	// [rare](../guides/challenges/small-datasets.md#class-imbalance), otherwise none.
	Balance string `json:"balance" yaml:"balance"`
	// BalanceBy is a column of groups, such as the region. Examples are [resampled](../guides/data.md#reweighting-by-group)
	// so that group and class are independent. The model does not see the column. Only for seq_cls. Default: none.
	BalanceBy string `json:"balance_by,omitempty" yaml:"balance_by"`
}

// Tokenization says how an example becomes rows of tokens.
type Tokenization struct {
	// ChatTemplate is the chat template: a name (chatml, qwen2, llama3, llama2, gemma,
	// mistral, alpaca or zephyr), a Jinja file whose name ends in .jinja, or the text of a
	// template. Default: the base model's own.
	ChatTemplate string `json:"chat_template,omitempty" yaml:"chat_template"`
	// ChatTemplateKwargs are [variables for the chat template](../guides/data.md#template-variables), such as
	// {enable_thinking: false}. They are saved with the result, and also apply at inference. Default: none.
	ChatTemplateKwargs Kwargs `json:"chat_template_kwargs,omitempty" yaml:"chat_template_kwargs"`
	// MaskHistory computes the loss only on the last answer of a conversation, not on every
	// answer. Default: false.
	MaskHistory bool `json:"mask_history" yaml:"mask_history"`
	// TrainOnInputs computes the loss on prompts too, not only on completions. Default:
	// false.
	TrainOnInputs bool `json:"train_on_inputs" yaml:"train_on_inputs"`
	// SourcePrefix is a text to prepend to each source of seq2seq data, such as T5's "summarize: ". Default: none.
	SourcePrefix string `json:"source_prefix,omitempty" yaml:"source_prefix"`

	// SequenceLen is the maximum length of an example, in tokens. If you set it, it also truncates inputs at inference.
	// Default: the longest example's length, [rounded up](../guides/settings.md#defaults), at most 512.
	SequenceLen int `json:"sequence_len" yaml:"sequence_len"`
	// MaxTargetLength is the maximum length of the target with seq2seq_lm, in tokens.
	// All targets are padded to it. Default: 0, the longest target's length, [rounded up](../guides/settings.md#defaults), at most
	// SequenceLen if you set that, else 512.
	MaxTargetLength int `json:"max_target_length,omitempty" yaml:"max_target_length"`
	// ExcessLengthStrategy says what to do with examples that are too long: drop, truncate
	// or error. Default: truncate for seq_cls, multi_label and regression, drop for causal_lm and
	// seq2seq_lm; masked_lm splits them into several examples, and token_cls always does.
	ExcessLengthStrategy string `json:"excess_length_strategy,omitempty" yaml:"excess_length_strategy"`
	// TruncationSide says which part of a long input is removed, in training and at inference: right (its end), left (its
	// start), or middle, which keeps its head and its tail. It is for seq_cls, multi_label, regression and the sources of
	// seq2seq_lm, and makes truncate the default of ExcessLengthStrategy. Default: right.
	TruncationSide TruncationSide `json:"truncation_side,omitempty" yaml:"truncation_side"`
	// SamplePacking packs several short examples into one row. They do not attend to each
	// other. Default: false.
	SamplePacking bool `json:"sample_packing" yaml:"sample_packing"`
	// PackingStrategy says how SamplePacking fills the rows: bfd (best-fit decreasing, with whole examples) or wrapped
	// (plain texts only: they are concatenated and cut into rows, and attend to each other). Default: bfd.
	PackingStrategy string `json:"packing_strategy,omitempty" yaml:"packing_strategy"`

	// Input is not a recipe key either: it is derived from the data.
	Input InputFormat `json:"input,omitzero" yaml:"-"`
}

// Objective is the task and its loss.
type Objective struct {
	// TaskType is the task: causal_lm (text generation), masked_lm (masked language modeling, for encoders such as BERT),
	// seq_cls (text classification), multi_label (multi-label classification), token_cls (token classification, as for named
	// entities), regression, [embedding, similarity](../guides/embeddings.md), [reranker](../guides/rerankers.md),
	// [dpo, simpo, orpo, reward](../guides/preferences.md), [grpo](../guides/reinforcement.md),
	// or seq2seq_lm (text to text with an encoder-decoder such as T5). Default: inferred from the
	// data, except masked_lm, similarity, simpo, orpo and a decoder's reward, which you must set.
	TaskType tasks.Task `json:"task_type,omitempty" yaml:"task_type"`
	// Labels are the class names, in the order of their ids. Default: the classes in the training data, sorted (numerically
	// if all are numbers; columns of 0 and 1 keep their order); the labels of InitFrom or BaseModel if that is a classifier
	// that has all of them, unless classes are balanced or weighted.
	Labels []string `json:"labels,omitempty" yaml:"labels"`
	// ClassWeights are the weights of the classes in the loss, in the order of Labels.
	// Default: none, or computed if Balance is weights.
	ClassWeights []float64 `json:"class_weights,omitempty" yaml:"class_weights"`
	// Threshold is the probability above which a multi-label model predicts a label, and a model with two classes the
	// second of Labels. It changes no weight. Default: [chosen](../guides/thresholds.md) on the training set.
	Threshold float64 `json:"threshold,omitempty" yaml:"threshold"`

	// TokenDropout is the fraction of input tokens that are replaced by a blank token during training, in [0, 1). It
	// augments small datasets. The targets do not change. Default: 0.
	TokenDropout float64 `json:"token_dropout" yaml:"token_dropout"`
	// MLMProbability is the fraction of tokens to predict with masked_lm, in (0, 1]. Of these, 80% are replaced by the mask
	// token, 10% by random tokens, and 10% are unchanged. Masking is dynamic. Default: 0.15.
	MLMProbability float64 `json:"mlm_probability,omitempty" yaml:"mlm_probability"`
	// NeftuneNoiseAlpha is the scale of NEFTune's noise on the embeddings while training; 5
	// is common. Default: 0, no noise.
	NeftuneNoiseAlpha float64 `json:"neftune_noise_alpha" yaml:"neftune_noise_alpha"`
	// KLWeight is the weight of a KL penalty against [forgetting](../guides/challenges/forgetting.md): the divergence from
	// the base model, on general texts that the base model generates. Try 1. Reported losses exclude this term. With method
	// full it needs memory for a frozen copy. Default: 0, no penalty.
	KLWeight float64 `json:"kl_weight,omitempty" yaml:"kl_weight"`
	// KLTexts is the number of these texts, each of 32 tokens. Every node generates them at startup, and each lane uses one
	// per step. Default: 0, which means 64.
	KLTexts int `json:"kl_texts,omitempty" yaml:"kl_texts"`

	// Pooling is how an embedding model reduces a text's hidden states to one vector: one of the values of feature.pooling.
	// Default: the base model's own, or else mean.
	Pooling string `json:"pooling,omitempty" yaml:"pooling"`
	// MatryoshkaDims are shorter lengths at which the embeddings should work, too, such as [256, 64]. The loss is the sum over
	// these and the full length. Default: none.
	MatryoshkaDims []int `json:"matryoshka_dims,omitempty" yaml:"matryoshka_dims"`
	// LossType is a reranker's loss: logistic, for each candidate alone, or softmax, over the candidates of a query. Default: logistic.
	LossType string `json:"loss_type,omitempty" yaml:"loss_type"`
	// Beta scales the rewards of dpo and simpo, and is the weight of the odds ratio in orpo. With dpo, a higher value keeps the
	// model nearer to where it started. Default: 0.1; for simpo 2.5.
	Beta float64 `json:"beta,omitempty" yaml:"beta"`
	// RPOAlpha is the weight of a supervised term in dpo: the chosen answer's loss per token. Default: 0, none.
	RPOAlpha float64 `json:"rpo_alpha,omitempty" yaml:"rpo_alpha"`
	// SimPOGamma is the margin by which the chosen answer should win in simpo. Default: 0.5.
	SimPOGamma *float64 `json:"simpo_gamma,omitempty" yaml:"simpo_gamma"`
	// Temperature divides the logits when grpo samples and trains, or the cosines in the loss of an embedding model
	// (1/scale in sentence-transformers). Default: 1; for embeddings 0.05.
	Temperature float64 `json:"temperature,omitempty" yaml:"temperature"`
	// NumGenerations is the number of answers that grpo samples for each prompt. Default: 8.
	NumGenerations int `json:"num_generations,omitempty" yaml:"num_generations"`
	// MaxCompletionLength is the most tokens of such an answer. sequence_len limits only the prompt. Default: 32.
	MaxCompletionLength int `json:"max_completion_length,omitempty" yaml:"max_completion_length"`
	// Graders give each answer of grpo its reward: the weighted sum of the scores of up to four [graders](#graders).
	Graders []Grader `json:"graders,omitempty" yaml:"graders"`

	// TargetScale is not a recipe key either: it is derived from the training targets of a regression.
	TargetScale Scale `json:"target_scale,omitzero" yaml:"-"`
	// NewHead is derived too: the regression head of BaseModel or InitFrom does not fit the targets' unit, and is replaced.
	NewHead bool `json:"new_head,omitempty" yaml:"-"`
	// HeadBias is derived from the training labels: the initial bias of a new classification head, one for each label. nil: 0.
	HeadBias []float32 `json:"head_bias,omitempty" yaml:"-"`
	// GroupRows is the most rows of an example in the data, for a task with groups.
	GroupRows int `json:"group_rows,omitempty" yaml:"-"`
	// StopTokens end a sampled answer.
	StopTokens []int32 `json:"stop_tokens,omitempty" yaml:"-"`
}

// Tuning is the fine-tuning method: which parameters are trained, and from which values.
type Tuning struct {
	// Method is the training method: one of Methods.
	Method string `json:"method" yaml:"method"`
	// LoRA configures method lora. Omit it for other methods.
	LoRA *LoRA `json:"lora,omitempty" yaml:"lora"`
	// Bottleneck configures method adapter.
	Bottleneck *Bottleneck `json:"bottleneck,omitempty" yaml:"bottleneck"`
	// Prompt configures method prompt.
	Prompt *Prompt `json:"prompt,omitempty" yaml:"prompt"`
	// Prefix configures method prefix.
	Prefix *Prefix `json:"prefix,omitempty" yaml:"prefix"`
	// IA3 configures method ia3.
	IA3 *IA3 `json:"ia3,omitempty" yaml:"ia3"`
	// Feature configures method feature.
	Feature *Feature `json:"feature,omitempty" yaml:"feature"`

	// InitFrom is an adapter to continue training: a PEFT or AdapterHub directory, or a name on the Hugging Face Hub. It
	// must have the same Method. Omit the method's section (such as `lora`) to use the adapter's configuration; otherwise
	// the two must match. A head for different classes or a different target scale is reinitialized. Default: none.
	InitFrom string `json:"init_from,omitempty" yaml:"init_from"`
	// InitSHA256 is the expected SHA-256 of the adapter in InitFrom, as printed by `carillon inspect`. Any other adapter is
	// rejected. Default: none, it is not checked.
	InitSHA256 string `json:"init_sha256,omitempty" yaml:"init_sha256"`
	// UnfrozenParameters are regular expressions. With method full, only parameters whose
	// names match one of them are trained. Default: none, all are trained.
	UnfrozenParameters []string `json:"unfrozen_parameters,omitempty" yaml:"unfrozen_parameters"`
	// LayerLRDecay is the layer-wise learning rate decay of method full, in (0, 1]: each
	// layer's learning rate is this factor times the rate of the layer above. Default: 1, the
	// same rate for all.
	LayerLRDecay float64 `json:"layer_lr_decay" yaml:"layer_lr_decay"`
}

// Batching says which rows each step trains on, and how many steps there are.
type Batching struct {
	// Lanes is the number of lanes: fixed slots of the global batch. The batch size is
	// Lanes x MicroBatchSize. It does not depend on the number of nodes. At most 4096.
	// Default: [4 or 8](../guides/settings.md#defaults), by model and data.
	Lanes int `json:"lanes" yaml:"lanes"`
	// MicroBatchSize is the number of examples per lane. Default: [derived](../guides/settings.md#defaults) from the data,
	// or 1 if you set Lanes or MaxSteps.
	MicroBatchSize int `json:"micro_batch_size" yaml:"micro_batch_size"`
	// LengthBuckets are the lengths that batches are padded to, in tokens: up to four, ascending, and ending with
	// SequenceLen. Each batch uses the shortest that fits, and each length is compiled separately. Default:
	// [derived](../guides/settings.md#defaults) from the data, or only SequenceLen if you set that.
	LengthBuckets []int `json:"length_buckets" yaml:"length_buckets"`
	// MaxSteps is the total number of training steps. Set either this or NumEpochs.
	// Default: 0, NumEpochs decides.
	MaxSteps int `json:"max_steps" yaml:"max_steps"`
	// NumEpochs is the number of epochs; fractions are allowed. Set either this or MaxSteps. Default: 3, or up to 10 for a
	// small dataset, unless MaxSteps is set.
	NumEpochs float64 `json:"num_epochs" yaml:"num_epochs"`
	// Seed is the random seed: for the order of the data, dropout, initial values and
	// everything else that is random. Default: 42.
	Seed uint64 `json:"seed" yaml:"seed"`
}

// Optimization configures AdamW and the schedule of its learning rate.
type Optimization struct {
	// Optimizer is the optimizer: adamw. No other is supported. Default: adamw.
	Optimizer string `json:"optimizer" yaml:"optimizer"`
	// LearningRate is the peak learning rate. The defaults of full, lora, adapter and feature are
	// for a hidden size of 768, and [scaled](../guides/settings.md#defaults) for others. Default: the rate in Methods.
	LearningRate float64 `json:"learning_rate" yaml:"learning_rate"`
	// HeadLearningRate is the peak learning rate of the head's output layer, in a task with labels or numbers; 0 is LearningRate.
	// Default: [up to ten times](../guides/settings.md#defaults) LearningRate for a new classification head on an encoder, otherwise 0.
	HeadLearningRate float64 `json:"head_learning_rate,omitempty" yaml:"head_learning_rate"`
	// LRScheduler is the learning rate schedule after the warmup: linear, cosine or
	// constant, as in transformers. Default: cosine.
	LRScheduler string `json:"lr_scheduler" yaml:"lr_scheduler"`
	// WarmupRatio is the fraction of all steps used for a linear warmup from 0, in [0, 1). Set either this or WarmupSteps.
	// Default: 0.1, or 0 if you set LearningRate.
	WarmupRatio float64 `json:"warmup_ratio" yaml:"warmup_ratio"`
	// WarmupSteps is the number of steps for the linear warmup from 0. Set either this or
	// WarmupRatio. Default: 0.
	WarmupSteps int `json:"warmup_steps" yaml:"warmup_steps"`

	// WeightDecay is AdamW's weight decay. Biases and norms do not decay. Default: 0, none.
	WeightDecay float64 `json:"weight_decay" yaml:"weight_decay"`
	// AdamBeta1 is AdamW's beta1, in [0, 1). Default: 0.9.
	AdamBeta1 float64 `json:"adam_beta1" yaml:"adam_beta1"`
	// AdamBeta2 is AdamW's beta2, in [0, 1). Default: 0.999.
	AdamBeta2 float64 `json:"adam_beta2" yaml:"adam_beta2"`
	// AdamEpsilon is AdamW's epsilon, for numerical stability. Default: 1e-8.
	AdamEpsilon float64 `json:"adam_epsilon" yaml:"adam_epsilon"`
	// MaxGradNorm is the maximum gradient norm, for gradient clipping; 0 turns clipping
	// off. Default: 1.
	MaxGradNorm float64 `json:"max_grad_norm" yaml:"max_grad_norm"`
}

// AllReduce says how the nodes sum their gradients.
type AllReduce struct {
	// Compression says how gradients are quantized before they are summed: q8 (8 bits, stochastic rounding), q16 or q32 (16
	// or 32 bits, rounded to nearest). Default: q8.
	Compression string `json:"compression" yaml:"compression"`
	// Algorithm is the all-reduce algorithm: auto, ring, twoshot or fanout. It changes the
	// speed, never the result. Default: auto, which is fanout for a tiny gradient, and else twoshot.
	Algorithm string `json:"algorithm" yaml:"algorithm"`
}

// Evaluation says when the model is evaluated, on what, and which checkpoint becomes the result.
type Evaluation struct {
	// EvalSteps is the number of steps between evaluations. The validation loss is always computed after the last step, and
	// with 0 only then. Default: about once per epoch, or 0 if you set MaxSteps.
	EvalSteps int `json:"eval_steps" yaml:"eval_steps"`
	// EvalExamples is the number of validation examples to evaluate. Default: 0, all.
	EvalExamples int `json:"eval_examples" yaml:"eval_examples"`
	// EarlyStoppingPatience ends the job after this many evaluations in a row without a
	// lower validation loss. Requires `load_best_model_at_end`. Default: 0, never.
	EarlyStoppingPatience int `json:"early_stopping_patience" yaml:"early_stopping_patience"`
	// LoadBestModelAtEnd exports the checkpoint with the best `metric_for_best_model` instead of the last one. Each
	// evaluation then saves a checkpoint. Requires `eval_steps`. Default: false.
	LoadBestModelAtEnd bool `json:"load_best_model_at_end" yaml:"load_best_model_at_end"`
	// MaxLossIncrease is how far the last validation loss may be above the lowest, without `load_best_model_at_end`. If it is
	// higher, the checkpoint with the lowest is exported, unless a classifier has only grown more confident. Each
	// evaluation then saves a checkpoint. 0 always exports the last one, as does a job without evaluations. Default:
	// [chosen for the task](../guides/settings.md#defaults), or 0 if you set EvalSteps, MaxSteps or LoadBestModelAtEnd.
	MaxLossIncrease float64 `json:"max_loss_increase,omitempty" yaml:"max_loss_increase"`
	// MetricForBestModel is the [metric](../guides/challenges/small-datasets.md#choosing-a-metric) that selects the best
	// checkpoint, the best method in `compare` and the best trial in `sweep`, such as macro_f1. Early stopping always uses
	// the loss. Default: macro_f1 if a class is rare; otherwise the loss for checkpoints, and the task's default metric for
	// methods and trials.
	MetricForBestModel string `json:"metric_for_best_model,omitempty" yaml:"metric_for_best_model"`

	// Watch is a comma-separated list of files on which [forgetting](../guides/challenges/forgetting.md) is measured: plain
	// text, conversations, or the dataset of an earlier task. general is a small built-in English sample, and none disables
	// the measurement. Default: general for causal_lm and seq2seq_lm, otherwise none.
	Watch string `json:"watch,omitempty" yaml:"watch"`
	// WatchPoints is the number of evenly spaced steps at which forgetting is measured, including the last. Their
	// checkpoints are kept. Default: 0, which means 4 for an adapter with at least 40 steps, otherwise 1; for a full model,
	// the last three existing checkpoints are measured too.
	WatchPoints int `json:"watch_points,omitempty" yaml:"watch_points"`
	// WatchTokens is the token budget per watched file for a language model. Records are sampled from the whole file until
	// it is reached. Default: 0, which means 4096.
	WatchTokens int `json:"watch_tokens,omitempty" yaml:"watch_tokens"`
	// WatchLimit is the increase in loss on a watched file that triggers a warning, in nats per token or example; for
	// regression, as a fraction of the initial squared error. Default: 0, which means 0.1.
	WatchLimit float64 `json:"watch_limit,omitempty" yaml:"watch_limit"`
	// Probes is a file with up to 100 unlabeled records that have the dataset's columns. They are stored and published with
	// the result, and `carillon verify` checks the model's outputs for them. Default: eight short built-in texts.
	Probes string `json:"probes,omitempty" yaml:"probes"`
}

// Saving says what a run writes, when and where.
type Saving struct {
	// SaveSteps is the number of steps between checkpoints; 0 saves only after the last
	// step. Default: 100.
	SaveSteps int `json:"save_steps" yaml:"save_steps"`
	// SaveMinutes also saves a checkpoint whenever this many minutes have passed since the last one; 0 never
	// does. Default: 10.
	SaveMinutes float64 `json:"save_minutes" yaml:"save_minutes"`
	// SaveTotalLimit is the number of checkpoints to keep; 0 keeps all. Default: 3.
	SaveTotalLimit int `json:"save_total_limit" yaml:"save_total_limit"`
	// SaveDtype is the data type of the weights that method full exports: float32, float16
	// or bfloat16. Adapters are always float32. Default: float32.
	SaveDtype string `json:"save_dtype" yaml:"save_dtype"`
	// LoggingSteps is the number of steps between progress lines when the output is not a terminal. Default: 0, a twentieth
	// of the total.
	LoggingSteps int `json:"logging_steps" yaml:"logging_steps"`
	// OutputDir is the directory for everything that a run writes. Default: runs/ and the
	// recipe's file name without its extension.
	OutputDir string `json:"output_dir" yaml:"output_dir"`
	// Store is where checkpoints and tokenized data are saved: a directory, or s3://BUCKET/PREFIX. Default: the directory
	// store in OutputDir.
	Store string `json:"store" yaml:"store"`

	// PauseAfter is no recipe key: it ends the job for now after this step. The job can be resumed. 0: no pause.
	PauseAfter uint64 `json:"pause_after,omitempty" yaml:"-"`
}

// Placement says on which machines the job runs.
type Placement struct {
	// Nodes is the number of nodes that training waits for before it starts. A cluster ignores it, and uses up to
	// MaxNodes. Default: 1.
	Nodes int `json:"nodes" yaml:"nodes"`
	// MinNodes is the minimum number of nodes. That many are enough to start, after waiting up to five minutes for
	// nodes that are still preparing (with launch, also ten seconds for more hosts).
	// With fewer, the job saves a checkpoint and waits. Default: 1.
	MinNodes int `json:"min_nodes" yaml:"min_nodes"`
	// MaxNodes is the maximum number of nodes. Default: 0, as many as there are lanes.
	MaxNodes int `json:"max_nodes" yaml:"max_nodes"`
	// DeviceKind restricts the job to machines whose kind, as carillon nodes shows it, has these words: for example A10G,
	// cuda or cpu. Default: none, the kind with the most GPUs.
	DeviceKind string `json:"device_kind,omitempty" yaml:"device_kind"`
	// Mixed allows nodes on different hardware, whose results differ in some bits, to train
	// together, or to resume a job. If that happens, the result says that it is not reproducible.
	// (For mixed precision, set BF16.)
	// Default: false.
	Mixed bool `json:"mixed" yaml:"mixed"`
	// CPUThreads is the number of CPU threads per node. It does not change the result. Default: 0, all cores of the machine.
	CPUThreads int `json:"cpu_threads" yaml:"cpu_threads"`
}
