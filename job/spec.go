package job

import (
	"slices"

	"carillon/job/layout"
	"carillon/job/tasks"
)

// Spec is a job with all its settings. It is sent and stored as one flat JSON object.
//
// Only recipe.Resolve makes a Spec, and a package takes only the sections that it needs. The comments of the
// fields are the descriptions in docs/reference/recipe.md.
type Spec struct {
	Model
	Data
	Tokenization
	Objective
	Tuning
	Batching
	Optimization
	AllReduce
	Evaluation
	Saving
	Placement
}

// Model specifies the base model, its precision and its memory options.
type Model struct {
	// BaseModel is the model to start from: its name on the Hugging Face Hub (USER/NAME, or USER/NAME@REVISION), or a
	// directory in Hugging Face's format (config.json, model.safetensors, tokenizer.json).
	BaseModel string `json:"base_model"`
	// ReinitWeights trains from random weights. Only the configuration and the tokenizer of BaseModel are used. Requires
	// method full.
	ReinitWeights bool `json:"reinit_weights"`
	AddedTokens
	// NewTokens are the tokens that the job teaches its base model, by id: the added ones, and those that it has never learned.
	NewTokens []NewToken `json:"new_tokens,omitempty"`

	// BF16 multiplies matrices in bfloat16, and stores the activations for the backward pass in bfloat16. Sums, norms,
	// softmax, logits and the trained parameters stay in float32. Only for GPUs and TPUs.
	BF16 *bool `json:"bf16,omitempty"`
	// Int16 makes training on a CPU multiply by the frozen weights [in 16-bit integers](backends.md#integers-on-a-cpu). It is faster,
	// and needs their memory twice. Validation, scores and answers stay in float32. Other backends ignore it.
	Int16 bool `json:"int16,omitempty"`
	// FlashAttention computes a decoder's attention with [cuDNN's flash attention](backends.md#flash-attention). It requires
	// bf16 and an NVIDIA GPU, and cannot be combined with method prefix. It has never run on a real GPU, so it is tested on your
	// GPU before training starts.
	FlashAttention *bool `json:"flash_attention,omitempty"`
	// LoadIn4Bit quantizes the frozen matrices of the base model's blocks to [4 bits](../guides/memory.md#quantization)
	// (NF4), as in QLoRA. It works with every method except full.
	LoadIn4Bit bool `json:"load_in_4bit,omitempty"`
	// LoadIn8Bit quantizes like LoadIn4Bit, but to 8 bits, which is far more accurate.
	LoadIn8Bit bool `json:"load_in_8bit,omitempty"`
	// GradientCheckpointing saves memory by recomputing each layer's activations in the backward pass.
	GradientCheckpointing *bool `json:"gradient_checkpointing,omitempty"`
	// OffloadOptimizer keeps the optimizer state in host memory, where the failure of a GPU cannot harm it. With false, it is sharded
	// over each machine's GPUs if it fits, and if more than 33 million parameters are trained. The result is the same either way.
	OffloadOptimizer *bool `json:"offload_optimizer,omitempty"`
}

// Data says which records become examples, and which of them are held out for validation.
type Data struct {
	// Datasets are the training datasets, read in order.
	Datasets []Dataset `json:"datasets"`
	// TestDatasets are extra datasets that are used only for evaluation.
	TestDatasets []Dataset `json:"test_datasets,omitempty"`

	// ValSetSize is the size of the validation set: a fraction of the examples if below 1, otherwise a number of examples. 0
	// trains on all examples.
	ValSetSize float64 `json:"val_set_size"`
	// SplitBy is a column to group by, such as the author. Records with the same value are never divided between the
	// training and the validation set. If it contains dates, the newest records are used for validation.
	SplitBy string `json:"split_by,omitempty"`
	// SplitSeed is the random seed for the split, the folds and TrainShare. Set it to keep the same validation set while you
	// vary Seed.
	SplitSeed *uint64 `json:"split_seed,omitempty"`
	// NumFolds is the number of [cross-validation](../guides/challenges/small-datasets.md#cross-validation) folds. Use
	// it instead of ValSetSize. It respects SplitBy. The flag `--folds` sets it, and trains one job per Fold.
	NumFolds int `json:"num_folds,omitempty"`
	// Fold is the fold to validate on, from 1 to NumFolds.
	Fold int `json:"fold,omitempty"`
	// TrainShare is the fraction of the training set to train on, up to 1. The subset respects SplitBy and is
	// stratified by class. A larger fraction only adds examples. The flag `--shares` sets it.
	TrainShare float64 `json:"train_share,omitempty"`

	// Baseline is a column with baseline predictions, such as those of your current system. It is scored next to the model,
	// and is not trained on.
	Baseline string `json:"baseline,omitempty"`
	// OnBadRow says what to do with an invalid record: error (stop) or skip (count it and continue). Records with a missing
	// value are always counted and skipped.
	OnBadRow string `json:"on_bad_row"`
	// DatasetExactDeduplication removes training examples that repeat an earlier one.
	DatasetExactDeduplication bool `json:"dataset_exact_deduplication"`
	// RemoveOverlap removes training examples that leak a validation example: they have its input, or begin with its
	// conversation in any format, ignoring case, whitespace and Unicode variants. If it is false, they are only counted.
	RemoveOverlap bool `json:"remove_overlap"`
	// Swap is a file of [word lists](../guides/challenges/bias.md#word-lists) for counterfactual augmentation, or the lists themselves
	// if the value contains a newline. After the validation split, each training example that contains a listed word
	// is copied with the word swapped, such as "she" for "he".
	Swap string `json:"swap,omitempty"`
	// Balance says how to handle class imbalance: none, weights (weights the loss by examples / (classes x examples in the
	// class)) or sampling (samples each class equally often, with replacement).
	Balance string `json:"balance"`
	// BalanceBy is a column that defines subgroups, such as the region. Examples are
	// [resampled](../guides/challenges/bias.md#reweighting-by-subgroup) so that subgroup and class are independent. The
	// model does not see the column.
	BalanceBy string `json:"balance_by,omitempty"`
}

// Formatting holds the keys that say how a text is presented to the model. They are saved with the result (InputFormat),
// and also apply in evaluation and inference.
type Formatting struct {
	// ChatTemplate is the chat template: a name (chatml, qwen2, llama3, llama2, gemma, mistral, alpaca or zephyr), a Jinja
	// file whose name ends in .jinja, or the text of a template.
	ChatTemplate string `json:"chat_template,omitempty"`
	// ChatTemplateKwargs are [variables for the chat template](../guides/chat.md#template-variables), such as
	// {enable_thinking: false}. They are saved with the result, and also apply at inference.
	ChatTemplateKwargs Kwargs `json:"chat_template_kwargs,omitempty"`
	// SourcePrefix is a text to prepend to each source of seq2seq data, such as T5's "summarize: ".
	SourcePrefix string `json:"source_prefix,omitempty"`
	// TruncationSide says which part of a long input is removed, in training and at inference: right (its end), left (its
	// start), or middle, which keeps its head and its tail. With seq2seq_lm it applies to the sources.
	TruncationSide TruncationSide `json:"truncation_side,omitempty"`
}

// Tokenization says how an example becomes rows of tokens.
type Tokenization struct {
	Formatting

	// DefaultSystemMessage is the system message of every conversation that has none, in training and at inference.
	DefaultSystemMessage string `json:"default_system_message,omitempty"`

	// Prompts are the prefixes that an embedding model adds to queries and documents, such as {query: "query: ",
	// document: "passage: "}. They replace all prompts of the base model, and are saved with the result.
	Prompts map[string]string `json:"prompts,omitempty"`
	// DefaultPromptName selects the entry of Prompts for texts that are neither queries nor documents, as in
	// classification, in similarity and in `carillon predict`.
	DefaultPromptName string `json:"default_prompt_name,omitempty"`

	// SequenceLen is the maximum length of an example, in tokens. If you set it, it also truncates inputs at inference.
	SequenceLen int `json:"sequence_len"`
	// MaxTargetLength is the maximum length of the target with seq2seq_lm, in tokens.
	MaxTargetLength int `json:"max_target_length,omitempty"`
	// ExcessLengthStrategy says what to do with examples that are too long: drop, truncate or error.
	ExcessLengthStrategy string `json:"excess_length_strategy,omitempty"`
	// SamplePacking packs several short examples into one row. They do not attend to each other.
	SamplePacking bool `json:"sample_packing"`
	// PackingStrategy says how SamplePacking fills the rows: bfd (best-fit decreasing, with whole examples) or wrapped
	// (plain texts only: they are concatenated and cut into rows, and attend to each other).
	PackingStrategy string `json:"packing_strategy,omitempty"`

	// Input is not a recipe key: it is derived from the data.
	Input InputFormat `json:"input,omitzero"`
}

// Loss holds the keys that define the validation loss, and so also the training loss. They are saved with the result
// (InputFormat), which is later evaluated by the same loss. An embedding model's temperature and matryoshka_dims are not among
// them, because an evaluation searches all documents at one temperature, and does not use the loss of a batch.
type Loss struct {
	// MaskHistory computes the loss only on the last answer of a conversation, not on every answer.
	MaskHistory bool `json:"mask_history,omitempty"`
	// TrainOnInputs computes the loss on prompts too, not only on completions.
	TrainOnInputs bool `json:"train_on_inputs,omitempty"`
	// MLMProbability is the fraction of tokens to predict with masked_lm, in (0, 1]. Of these, 80% are replaced by the mask
	// token, 10% by random tokens, and 10% are unchanged. Masking is dynamic.
	MLMProbability float64 `json:"mlm_probability,omitempty"`
	// LossType is a reranker's loss: logistic (pointwise) or softmax (listwise, over the candidates of a query).
	LossType string `json:"loss_type,omitempty"`
	// Beta scales the rewards of dpo and simpo, and is the weight of the odds ratio in orpo. With dpo, a higher value keeps
	// the model nearer to where it started.
	Beta float64 `json:"beta,omitempty"`
	// RPOAlpha is the weight of a supervised term in dpo: the chosen answer's loss per token.
	RPOAlpha float64 `json:"rpo_alpha,omitempty"`
	// SimPOGamma is simpo's target margin between the rewards of the chosen and the rejected answer.
	SimPOGamma *float64 `json:"simpo_gamma,omitempty"`
}

// Scoring holds the keys that define how a model's outputs are scored. The losses and rewards of two results are comparable
// only if these keys are equal, so the trials of a study share them.
type Scoring struct {
	Loss

	// Graders are up to four [graders](#graders) that score each sampled answer. The reward is their weighted sum.
	Graders []Grader `json:"graders,omitempty"`
}

// Objective is the task and its loss.
type Objective struct {
	// TaskType is the task: causal_lm (text generation), masked_lm (masked language modeling, for encoders such as BERT),
	// seq_cls (text classification), multi_label (multi-label classification), token_cls (token classification, as for named
	// entities), regression, [embedding, similarity](../guides/embeddings.md), [reranker](../guides/embeddings.md#rerankers), [dpo,
	// simpo, orpo, reward](../guides/preferences.md), [grpo](../guides/reinforcement.md), or seq2seq_lm (text to text with
	// an encoder-decoder such as T5).
	TaskType tasks.Task `json:"task_type,omitempty"`
	// Labels are the class names, in the order of their ids.
	Labels []string `json:"labels,omitempty"`
	// ClassWeights are the weights of the classes in the loss, in the order of Labels.
	ClassWeights []float64 `json:"class_weights,omitempty"`
	// Threshold is the decision threshold. A multi-label model predicts each label whose probability is above it. A
	// binary classifier applies it to the second class in Labels. It does not affect training.
	Threshold float64 `json:"threshold,omitempty"`

	Scoring

	// LabelSmoothingFactor is the share of each target's probability that is spread evenly over all classes, in [0, 1). It
	// limits overconfidence, and the harm of wrong labels. The validation loss is computed without it.
	LabelSmoothingFactor float64 `json:"label_smoothing_factor,omitempty"`
	// TokenDropout is the fraction of input tokens that are replaced by a blank token during training, in [0, 1). It
	// augments small datasets. The targets do not change.
	TokenDropout float64 `json:"token_dropout"`
	// NeftuneNoiseAlpha is the scale of NEFTune's noise on the embeddings while training; 5 is common.
	NeftuneNoiseAlpha float64 `json:"neftune_noise_alpha"`
	// RouterAuxLossCoef is the weight of the [load-balancing loss](../guides/base-models.md#mixtures-of-experts) in a mixture of
	// experts. It applies only to routers that are trained. Reported losses exclude this term.
	RouterAuxLossCoef *float64 `json:"router_aux_loss_coef,omitempty"`
	// KLWeight is the weight of a KL penalty against [forgetting](../guides/challenges/forgetting.md): the divergence from
	// the base model, on general texts that the base model generates. Try 1 to 4. Reported losses exclude this term. With method
	// full it needs memory for a frozen copy.
	KLWeight float64 `json:"kl_weight,omitempty"`
	// KLTexts is the number of general texts for KLWeight, each of 32 tokens. Every node generates them at startup, and
	// each lane uses one per step.
	KLTexts int `json:"kl_texts,omitempty"`

	// Pooling says how an embedding model, or a [classifier on it](../guides/classification.md#classifiers-on-embedding-models), reduces
	// a text's token vectors to one: mean, max, cls (the first token), last (the last token), weightedmean (later tokens
	// count more) or mean_sqrt_len (sum / sqrt(length)). The value none gives a classifier the standard
	// ForSequenceClassification head, which transformers' `pipeline` requires.
	Pooling string `json:"pooling,omitempty"`
	// MatryoshkaDims are dimensions to which the embeddings can later be truncated, such as [256, 64]. The loss is
	// summed over these and the full dimension.
	MatryoshkaDims []int `json:"matryoshka_dims,omitempty"`
	// Temperature divides the logits in grpo, for both sampling and training. For an embedding model, it divides the
	// cosine similarities in the loss (1/scale in sentence-transformers).
	Temperature float64 `json:"temperature,omitempty"`
	// NumGenerations is the number of answers that grpo samples for each prompt.
	NumGenerations int `json:"num_generations,omitempty"`
	// MaxCompletionLength is the maximum length of a sampled answer, in tokens. SequenceLen limits only the prompt.
	MaxCompletionLength int `json:"max_completion_length,omitempty"`

	// The following fields are not recipe keys. They are derived from the data and the model.

	// TargetScale standardizes the targets of a regression.
	TargetScale Scale `json:"target_scale,omitzero"`
	// NewHead reinitializes the head of BaseModel or InitFrom although its shape fits, because it was trained to
	// predict something different, such as regression targets on a different scale.
	NewHead bool `json:"new_head,omitempty"`
	// HeadBias is the initial bias of a new classification head, with one value per label. nil means all zeros.
	HeadBias []float32 `json:"head_bias,omitempty"`
	// GroupRows is the largest number of rows in one example, such as a query with its documents. It is set only for
	// tasks whose loss compares rows.
	GroupRows int `json:"group_rows,omitempty"`
	// StopTokens end a sampled answer.
	StopTokens []int32 `json:"stop_tokens,omitempty"`
	// ReasoningTags enclose the part of a sampled answer that is not graded.
	ReasoningTags ReasoningTags `json:"reasoning_tags,omitzero"`
}

// Tuning specifies the fine-tuning method: which parameters are trained, and how they are initialized.
type Tuning struct {
	// Method is the training method: one of Methods.
	Method string `json:"method"`
	// LoRA configures method lora. Omit it for other methods.
	LoRA *LoRA `json:"lora,omitempty"`
	// Bottleneck configures method adapter.
	Bottleneck *Bottleneck `json:"bottleneck,omitempty"`
	// Prompt configures method prompt.
	Prompt *Prompt `json:"prompt,omitempty"`
	// Prefix configures method prefix.
	Prefix *Prefix `json:"prefix,omitempty"`
	// IA3 configures method ia3.
	IA3 *IA3 `json:"ia3,omitempty"`

	// InitFrom is an adapter to continue training: a run, a PEFT or AdapterHub directory, or a name on the Hugging Face Hub. It
	// must use the same Method. Unset keys of the method's section (such as `lora`) are taken from the adapter. Keys that
	// you set must match its weights. Its head is reinitialized if the classes or the target scale differ.
	InitFrom string `json:"init_from,omitempty"`
	// InitSHA256 is the expected SHA-256 of the adapter in InitFrom, as printed by `carillon inspect`. Any other adapter is
	// rejected.
	InitSHA256 string `json:"init_sha256,omitempty"`
	// UnfrozenParameters are regular expressions. With method full, only parameters whose names match one of them are
	// trained.
	UnfrozenParameters []string `json:"unfrozen_parameters,omitempty"`
	// LayerLRDecay is the layer-wise learning rate decay of method full, in (0, 1]: each layer's learning rate is this
	// factor times the rate of the layer above. Frozen layers above the highest trained one do not count.
	LayerLRDecay float64 `json:"layer_lr_decay"`
}

// Batching says which rows each step trains on, and how many steps there are.
type Batching struct {
	// BatchSize is the global batch size: the number of examples in a step, on all nodes together. It is Lanes x
	// MicroBatchSize, so any two of the three keys give the third.
	BatchSize int `json:"batch_size,omitempty"`
	// Lanes is the number of micro-batches in a step, at most 4096. It does not depend on the number of nodes, and limits
	// how many devices can share the work.
	Lanes int `json:"lanes"`
	// MicroBatchSize is the mean number of examples per lane. A lane gets more short examples, or fewer long ones.
	MicroBatchSize int `json:"micro_batch_size"`
	// LengthBuckets are up to four lengths in tokens, ascending. If you set them, the last one is SequenceLen, and the lanes get
	// at most as many compiled lengths as you list. GRPO pads its prompts to them.
	LengthBuckets []int `json:"length_buckets"`
	// PaddingFree has no effect: a lane [never has padding between its examples](../guides/settings.md#lanes).
	PaddingFree bool `json:"padding_free"`
	// PackedLengths are the lengths that a lane's tokens are padded to: up to four, ascending. Each is compiled separately. A lane
	// that is longer than the last takes several passes.
	PackedLengths []int `json:"packed_lengths,omitempty"`
	// MaxSteps is the total number of training steps. Set either this or NumEpochs.
	MaxSteps int `json:"max_steps"`
	// NumEpochs is the number of epochs; fractions are allowed. Set either this or MaxSteps.
	NumEpochs float64 `json:"num_epochs"`
	// Seed is the random seed: for the order of the data, dropout, initial values and everything else that is random.
	Seed uint64 `json:"seed"`

	// ForkFrom is the checkpoint of another run that this job [continues with other settings](../guides/long-jobs.md#fork-a-run):
	// RUN@STEP, or RUN for its newest. The job keeps the weights, the optimizer state and the step.
	ForkFrom string `json:"fork_from,omitempty"`
	// SkipSteps are steps that [change no weight](../guides/long-jobs.md#a-gradient-that-is-not-finite), counted from 1. Their
	// examples are left out, and all other steps keep theirs, and their learning rates.
	SkipSteps []uint64 `json:"skip_steps,omitempty"`

	// Fork is not a recipe key: it is derived from the run in ForkFrom.
	Fork Fork `json:"fork,omitzero"`
	// Layout is not a recipe key: it is fitted to the data. Read it with Spec.LanePlan.
	Layout layout.Plan `json:"layout,omitzero"`
}

// Optimization configures AdamW and the schedule of its learning rate.
type Optimization struct {
	// LearningRate is the peak learning rate. The defaults of full, lora, adapter and feature are for a hidden size of 768,
	// and [scaled](../guides/settings.md#defaults) for others.
	LearningRate float64 `json:"learning_rate"`
	// HeadLearningRate is the peak learning rate of the output layer of a classification or regression head; 0 uses
	// LearningRate.
	HeadLearningRate float64 `json:"head_learning_rate,omitempty"`
	// TokenLearningRate is the peak learning rate of the embeddings of [new tokens](../guides/chat.md#new-tokens), which then have no
	// weight decay; 0 trains them like the other weights.
	TokenLearningRate float64 `json:"token_learning_rate,omitempty"`
	// LRScheduler is the learning rate schedule after the warmup: linear, cosine, constant, cosine_with_min_lr or
	// [warmup_stable_decay](../guides/long-jobs.md#schedules), as in transformers.
	LRScheduler string `json:"lr_scheduler"`
	// MinLRRatio is the fraction of LearningRate at which cosine_with_min_lr and warmup_stable_decay end, in [0, 1).
	MinLRRatio float64 `json:"min_lr_ratio,omitempty"`
	// NumDecaySteps is the number of steps at the end of warmup_stable_decay in which the learning rate falls.
	NumDecaySteps int `json:"num_decay_steps,omitempty"`
	// DecayType is the shape of that fall: cosine, linear or 1-sqrt.
	DecayType string `json:"decay_type,omitempty"`
	// WarmupRatio is the fraction of all steps used for a linear warmup from 0, in [0, 1). Set either this or WarmupSteps.
	WarmupRatio float64 `json:"warmup_ratio"`
	// WarmupSteps is the number of steps for the linear warmup from 0. Set either this or WarmupRatio.
	WarmupSteps int `json:"warmup_steps"`

	// WeightDecay is AdamW's weight decay. Biases and norms do not decay.
	WeightDecay float64 `json:"weight_decay"`
	// AdamBeta1 is AdamW's beta1, in [0, 1).
	AdamBeta1 float64 `json:"adam_beta1"`
	// AdamBeta2 is AdamW's beta2, in [0, 1).
	AdamBeta2 float64 `json:"adam_beta2"`
	// AdamEpsilon is AdamW's epsilon, for numerical stability.
	AdamEpsilon float64 `json:"adam_epsilon"`
	// MaxGradNorm is the maximum gradient norm, for gradient clipping; 0 turns clipping off.
	MaxGradNorm float64 `json:"max_grad_norm"`
}

// AllReduce configures the all-reduce of the gradients.
type AllReduce struct {
	// Compression says how gradients are quantized before they are summed: q8, q10 or q12 (that many bits, with stochastic
	// rounding), q16 or q32 (rounded to nearest).
	Compression string `json:"compression"`
	// Algorithm is the all-reduce algorithm: auto, ring, twoshot or fanout. It changes the speed, never the result.
	Algorithm string `json:"algorithm"`
}

// Evaluation says when the model is evaluated, on what, and which checkpoint becomes the result.
type Evaluation struct {
	// EvalSteps is the number of steps between evaluations. The last step is always evaluated; 0 evaluates no others.
	EvalSteps int `json:"eval_steps"`
	// EvalExamples is the number of validation examples to evaluate.
	EvalExamples int `json:"eval_examples"`
	// EarlyStoppingPatience ends the job after this many evaluations in a row without a lower validation loss. Requires
	// `load_best_model_at_end`.
	EarlyStoppingPatience int `json:"early_stopping_patience"`
	// LoadBestModelAtEnd exports the checkpoint with the best `metric_for_best_model` instead of the last one. An
	// evaluation then saves a checkpoint if its loss is the lowest so far, and with another metric always. Requires `eval_steps`.
	LoadBestModelAtEnd bool `json:"load_best_model_at_end"`
	// MaxLossIncrease guards against overfitting when `load_best_model_at_end` is off. If the final validation loss exceeds
	// the lowest by more than this amount, the checkpoint with the lowest loss is exported. For that, an evaluation saves
	// a checkpoint if its loss is the lowest so far. If `metric_for_best_model` is not the loss, only a non-finite loss triggers this.
	// 0 turns it off.
	MaxLossIncrease float64 `json:"max_loss_increase,omitempty"`
	// MetricForBestModel is the [metric](../guides/challenges/small-datasets.md#choosing-a-metric) that selects the best
	// checkpoint, the best method in `compare` and the best trial in `sweep`, such as macro_f1. Early stopping always uses
	// the loss.
	MetricForBestModel string `json:"metric_for_best_model,omitempty"`

	// Watch is a comma-separated list of files on which [forgetting](../guides/challenges/forgetting.md) is measured: plain
	// text, conversations, or the dataset of an earlier task. The value general selects a small built-in English sample,
	// and none disables the measurement.
	Watch string `json:"watch,omitempty"`
	// WatchPoints is the number of evenly spaced steps at which forgetting is measured, including the last. Their
	// checkpoints are kept. It cannot be set if the nodes [measure forgetting](../guides/challenges/forgetting.md#how-it-is-measured)
	// in each evaluation.
	WatchPoints int `json:"watch_points,omitempty"`
	// WatchTokens is the number of tokens of each Watch file on which a language model is measured. Records are sampled
	// from the whole file.
	WatchTokens int `json:"watch_tokens,omitempty"`
	// WatchLimit is the increase in loss on a Watch file that triggers a warning, in nats per token or example. For
	// regression, it is a fraction of the initial squared error.
	WatchLimit float64 `json:"watch_limit,omitempty"`
	// Probes is a file with up to 100 unlabeled records that have the dataset's columns. They are stored and published with
	// the result, and `carillon verify` checks the model's outputs for them.
	Probes string `json:"probes,omitempty"`
}

// Saving says what a run writes, when and where.
type Saving struct {
	// SaveSteps is the number of steps between checkpoints; 0 saves only after the last step.
	SaveSteps int `json:"save_steps"`
	// SaveMinutes also saves a checkpoint whenever this many minutes have passed since the last one; 0 turns this off.
	SaveMinutes float64 `json:"save_minutes"`
	// SaveTotalLimit is the number of checkpoints to keep; 0 keeps all.
	SaveTotalLimit int `json:"save_total_limit"`
	// SaveDtype is the data type of the weights that method full exports: float32, float16 or bfloat16. Adapters are always
	// float32.
	SaveDtype string `json:"save_dtype"`
	// LoggingSteps is the number of steps between progress lines when the output is not a terminal.
	LoggingSteps int `json:"logging_steps"`
	// ReportTo lists the experiment trackers that show the run while it trains. mlflow logs to the server at
	// MLFLOW_TRACKING_URI. The event file for TensorBoard is always written.
	ReportTo []string `json:"report_to,omitempty"`
	// OutputDir is the directory for everything that a run writes.
	OutputDir string `json:"output_dir"`
	// Store is where checkpoints and tokenized data are saved: a directory, or s3://BUCKET/PREFIX.
	Store string `json:"store"`

	// PauseAfter is the step after which the job pauses until it is resumed; 0 means no pause. It is not a recipe key.
	PauseAfter uint64 `json:"pause_after,omitempty"`
	// Upgrades are the steps after which another version of Carillon has continued the job, the earliest first. It is not a
	// recipe key.
	Upgrades []Upgrade `json:"upgrades,omitempty"`
}

// Placement says on which machines the job runs.
type Placement struct {
	// Nodes is the number of nodes that training waits for before it starts. A cluster ignores it, and uses up to MaxNodes.
	// In the saved recipe of a cluster's run, it is the largest number of nodes that the job can use.
	Nodes int `json:"nodes"`
	// MinNodes is the minimum number of nodes. With fewer, the job saves a checkpoint and waits. Once this many are ready,
	// the job waits up to five minutes for nodes that are still preparing, and then starts. `carillon launch` also waits
	// ten seconds for more hosts.
	MinNodes int `json:"min_nodes"`
	// MaxNodes is the maximum number of nodes.
	MaxNodes int `json:"max_nodes"`
	// DeviceKind restricts the job to machines whose device description contains these words, such as A10G, cuda or cpu.
	// `carillon cluster nodes list` shows the descriptions.
	DeviceKind string `json:"device_kind,omitempty"`
	// Mixed allows nodes on different hardware, whose results differ in some bits, to train together, or to resume a job. If
	// that happens, the result says that it is not reproducible. A job that starts with it does not get BF16 by default.
	Mixed bool `json:"mixed"`
	// CPUThreads is the number of CPU threads per node. It does not change the result.
	CPUThreads int `json:"cpu_threads"`
}

// ReportsToMLflow reports whether report_to includes MLflow. The metrics are sent there by the process that waits
// for the job, not by the nodes.
func (s Saving) ReportsToMLflow() bool {
	return slices.Contains(s.ReportTo, "mlflow")
}
