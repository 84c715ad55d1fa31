package job

// Spec is a Recipe with its defaults filled in. The tags are the
// recipe's keys. You must set each key without a default, unless it configures another
// method. Numbers must be positive unless the comment allows zero. docs/reference/recipe.md is made
// from the comments below.
type Spec struct {
	// Auto is not a recipe key: it marks the unset keys that are chosen from the data and the base model.
	Auto Auto `json:"-" yaml:"-"`
	// Input is not a recipe key either: it is derived from the data.
	Input InputFormat `json:"input,omitzero" yaml:"-"`
	// TargetScale is not a recipe key either: it is derived from the training targets of a regression.
	TargetScale Scale `json:"target_scale,omitzero" yaml:"-"`
	// NewHead is derived too: the regression head of BaseModel or InitFrom does not fit the targets' unit, and is replaced.
	NewHead bool `json:"new_head,omitempty" yaml:"-"`
	// PauseAfter is no recipe key: it ends the job for now after this step. The job can be resumed. 0: no pause.
	PauseAfter uint64 `json:"pause_after,omitempty" yaml:"-"`

	// BaseModel is the model to start from: its name on the Hugging Face Hub (USER/NAME, or
	// USER/NAME@REVISION), or a directory in Hugging Face's format (config.json, model.safetensors,
	// tokenizer.json).
	BaseModel string `json:"base_model" yaml:"base_model"`
	// ReinitWeights trains from random weights. Only the configuration and the tokenizer of
	// BaseModel are used. Requires method full. Default: false.
	ReinitWeights bool `json:"reinit_weights" yaml:"reinit_weights"`

	// Datasets are the training datasets, read in order.
	Datasets []Dataset `json:"datasets" yaml:"datasets"`
	// TestDatasets are extra datasets that are used only for evaluation. Default: none.
	TestDatasets []Dataset `json:"test_datasets,omitempty" yaml:"test_datasets"`
	// ValSetSize is the size of the validation split: a share of the examples if below 1,
	// else a number of examples. 0 trains on all. Default: [chosen](../guides/settings.md) from the
	// number of examples, or 0 if you set TestDatasets.
	ValSetSize float64 `json:"val_set_size" yaml:"val_set_size"`
	// SplitBy is a column, such as the author. Records with the same value are never divided between
	// training and validation. If it has dates, the newest records are held out. Default: none,
	// records are drawn at random, from each class its share.
	SplitBy string `json:"split_by,omitempty" yaml:"split_by"`
	// SplitSeed is the random seed of the split, the folds and TrainShare. Set it to change Seed, and keep the same
	// validation examples. Default: Seed.
	SplitSeed *uint64 `json:"split_seed,omitempty" yaml:"split_seed"`
	// NumFolds divides the examples into so many [folds](../guides/challenges/small-datasets.md), instead of ValSetSize. It follows SplitBy. The flag
	// `--folds` sets it, and trains a job for each Fold. Default: 0, none.
	NumFolds int `json:"num_folds,omitempty" yaml:"num_folds"`
	// Fold is the fold that is held out, from 1 to NumFolds. Default: 0, none.
	Fold int `json:"fold,omitempty" yaml:"fold"`
	// TrainShare is the share of the training examples to train on, up to 1: whole groups, and from each class its share. A
	// smaller share is a part of each larger one. The flag `--shares` sets it. Default: 0, all.
	TrainShare float64 `json:"train_share,omitempty" yaml:"train_share"`
	// Baseline is a column with another prediction, such as that of the system in use. It is scored
	// beside the model, and is not trained on. If split_by has dates, it may also be a text such as
	// "6 months earlier" (or days, weeks, years): the output of that time is the prediction. Default: none.
	Baseline string `json:"baseline,omitempty" yaml:"baseline"`
	// Probes is a file with up to 100 records in the columns of the data, without answers. They are stored with the
	// result, and published with it; `carillon verify` checks their outputs. Default: eight short texts of Carillon's own.
	Probes string `json:"probes,omitempty" yaml:"probes"`
	// OnBadRow says what to do with a record that cannot be used: error (stop) or skip
	// (count it and continue). A record with a missing value is always counted and left out. Default: error.
	OnBadRow string `json:"on_bad_row" yaml:"on_bad_row"`
	// DatasetExactDeduplication removes training examples that repeat an earlier one.
	// Default: false, they are only counted.
	DatasetExactDeduplication bool `json:"dataset_exact_deduplication" yaml:"dataset_exact_deduplication"`
	// RemoveOverlap removes training examples whose input is in the validation data too.
	// Case, white space and Unicode variants of a letter make no difference. Default:
	// false, they are only counted.
	RemoveOverlap bool `json:"remove_overlap" yaml:"remove_overlap"`
	// Swap is a file of [word lists](../guides/data.md#word-lists), or their text if it has a line break. Each
	// training example with a listed word gets copies with the other words of the list, after the
	// validation split. Default: none.
	Swap string `json:"swap,omitempty" yaml:"swap"`

	// TaskType is the task: causal_lm (text generation), masked_lm (predict masked tokens,
	// for encoders such as BERT), seq_cls (text classification), multi_label (any number of labels
	// for a text), token_cls (a label for each word, as for named entities), regression (predict a
	// number) or seq2seq_lm (text to text with an encoder-decoder such as T5). Default:
	// found from the data, except masked_lm, which you must set.
	TaskType Task `json:"task_type,omitempty" yaml:"task_type"`
	// Labels are the class names, in the order of their ids. Default: the classes in the
	// training data, sorted (as numbers if all are numbers; columns of 0 and 1 keep their order); the labels of InitFrom or BaseModel if that is a
	// classifier that knows all of them, unless classes are balanced or weighted.
	Labels []string `json:"labels,omitempty" yaml:"labels"`
	// Balance says how to balance classes of different size: none, weights (in the loss:
	// examples / (classes x examples of the class)) or sampling (draws each class equally
	// often, with replacement). Default: weights if a class is [rare](../guides/challenges/small-datasets.md#which-score-decides), else none.
	Balance string `json:"balance" yaml:"balance"`
	// BalanceBy is a column of groups, such as the region. Examples are [drawn so often](../guides/data.md#weights-by-group) that
	// group and class are independent. The model does not read the column. Only for seq_cls. Default: none.
	BalanceBy string `json:"balance_by,omitempty" yaml:"balance_by"`
	// ClassWeights are the weights of the classes in the loss, in the order of Labels.
	// Default: none, or computed if Balance is weights.
	ClassWeights []float64 `json:"class_weights,omitempty" yaml:"class_weights"`
	// ChatTemplate is the chat template: a name (chatml, qwen2, llama3, llama2, gemma,
	// mistral, alpaca or zephyr), a Jinja file whose name ends in .jinja, or the text of a
	// template. Default: the base model's own.
	ChatTemplate string `json:"chat_template,omitempty" yaml:"chat_template"`
	// MaskHistory computes the loss only on the last answer of a conversation, not on every
	// answer. Default: false.
	MaskHistory bool `json:"mask_history" yaml:"mask_history"`
	// SourcePrefix is a text to put before each source of seq2seq data, such as T5's
	// "summarize: ". Default: none.
	SourcePrefix string `json:"source_prefix,omitempty" yaml:"source_prefix"`
	// SequenceLen is the maximum length of an example, in tokens. If you set it, it also cuts
	// the texts that the result gets later. Default: the longest example's length,
	// [rounded up](../guides/settings.md), at most 512.
	SequenceLen int `json:"sequence_len" yaml:"sequence_len"`
	// LengthBuckets are the lengths that batches are padded to, in tokens: at most four,
	// ascending, and the last one is SequenceLen. Each batch takes the shortest that fits.
	// Each length costs one compilation. Default: [chosen](../guides/settings.md) from the data, or
	// SequenceLen alone if you set that.
	LengthBuckets []int `json:"length_buckets" yaml:"length_buckets"`
	// MaxTargetLength is the maximum length of the target with seq2seq_lm, in tokens.
	// All targets are padded to it. Default: 0, the longest target's length, [rounded up](../guides/settings.md), at most
	// SequenceLen if you set that, else 512.
	MaxTargetLength int `json:"max_target_length,omitempty" yaml:"max_target_length"`
	// ExcessLengthStrategy says what to do with examples that are too long: drop, truncate
	// or error. Default: truncate for seq_cls, multi_label and regression, drop for causal_lm and
	// seq2seq_lm; masked_lm splits them into several examples, and token_cls always does.
	ExcessLengthStrategy string `json:"excess_length_strategy,omitempty" yaml:"excess_length_strategy"`
	// SamplePacking packs several short examples into one row. They do not attend to each
	// other. Default: false.
	SamplePacking bool `json:"sample_packing" yaml:"sample_packing"`
	// PackingStrategy says how SamplePacking fills the rows: bfd (best fit, whole examples), or
	// wrapped, for texts only: they are joined end to end and cut, and attend to each other.
	// Default: bfd.
	PackingStrategy string `json:"packing_strategy,omitempty" yaml:"packing_strategy"`
	// TrainOnInputs computes the loss on prompts too, not only on completions. Default:
	// false.
	TrainOnInputs bool `json:"train_on_inputs" yaml:"train_on_inputs"`

	// Method is the training method: one of Methods.
	Method string `json:"method" yaml:"method"`
	// LoRA configures method lora; leave it out for other methods.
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
	// InitFrom is the adapter to continue from: a directory in the format of PEFT or AdapterHub, or
	// a name on the Hugging Face Hub. It must be of the same Method. Leave out the method's section (such as
	// `lora`) to take the adapter's; a section in the recipe must agree with it. A
	// head for other classes, or for numbers in another unit, is initialized anew. Default: none.
	InitFrom string `json:"init_from,omitempty" yaml:"init_from"`
	// InitSHA256 is the expected SHA-256 of the adapter in InitFrom, as `carillon inspect`
	// prints it. Any other adapter is refused. Default: whatever is there.
	InitSHA256 string `json:"init_sha256,omitempty" yaml:"init_sha256"`
	// UnfrozenParameters are regular expressions. With method full, only parameters whose
	// names match one of them are trained. Default: none, all are trained.
	UnfrozenParameters []string `json:"unfrozen_parameters,omitempty" yaml:"unfrozen_parameters"`
	// LayerLRDecay is the layer-wise learning rate decay of method full, in (0, 1]: each
	// layer's learning rate is this factor times the rate of the layer above. Default: 1, the
	// same rate for all.
	LayerLRDecay float64 `json:"layer_lr_decay" yaml:"layer_lr_decay"`

	// Lanes is the number of lanes: fixed slots of the global batch. The batch size is
	// Lanes x MicroBatchSize. It does not depend on the number of nodes. At most 4096.
	// Default: 8.
	Lanes int `json:"lanes" yaml:"lanes"`
	// MicroBatchSize is the number of examples in a lane. Default: [chosen](../guides/settings.md)
	// from the data, or 1 if you set Lanes or MaxSteps.
	MicroBatchSize int `json:"micro_batch_size" yaml:"micro_batch_size"`
	// MaxSteps is the total number of training steps. Set either this or NumEpochs.
	// Default: 0, NumEpochs decides.
	MaxSteps int `json:"max_steps" yaml:"max_steps"`
	// NumEpochs is the number of epochs; fractions are allowed. Set either this or
	// MaxSteps. Default: 3, or up to 10 for little data, unless MaxSteps is set.
	NumEpochs float64 `json:"num_epochs" yaml:"num_epochs"`
	// Seed is the random seed: for the order of the data, dropout, initial values and
	// everything else that is random. Default: 42.
	Seed uint64 `json:"seed" yaml:"seed"`

	// TokenDropout is the share of input tokens that a blank token replaces while training,
	// in [0, 1). It augments small datasets. The targets do not change. Default: 0.
	TokenDropout float64 `json:"token_dropout" yaml:"token_dropout"`
	// MLMProbability is the share of tokens to predict with masked_lm, in (0, 1]. Of these,
	// 80 % are replaced by the mask token and 10 % by random tokens, and 10 % stay. They are
	// drawn anew each time. Default: 0.15.
	MLMProbability float64 `json:"mlm_probability,omitempty" yaml:"mlm_probability"`
	// NeftuneNoiseAlpha is the scale of NEFTune's noise on the embeddings while training; 5
	// is common. Default: 0, no noise.
	NeftuneNoiseAlpha float64 `json:"neftune_noise_alpha" yaml:"neftune_noise_alpha"`
	// KLWeight guards a language model against [forgetting](../guides/challenges/forgetting.md): it is the weight of the KL
	// divergence from the base model in the loss, on general texts that the base model writes. Try 1. The reported
	// losses stay those of the task. Method full then needs memory for a frozen copy. Default: 0, no such term.
	KLWeight float64 `json:"kl_weight,omitempty" yaml:"kl_weight"`
	// KLTexts is the number of these texts, of 32 tokens each. Each node writes them when it starts, and each lane
	// of a step reads one. Default: 0, which means 64.
	KLTexts int `json:"kl_texts,omitempty" yaml:"kl_texts"`

	// BF16 multiplies matrices in bfloat16. Sums, norms, softmax and the trained parameters
	// stay in float32. Only for GPUs and TPUs. Default: false.
	BF16 bool `json:"bf16" yaml:"bf16"`
	// FlashAttention computes a decoder's attention with [cuDNN's flash attention](backends.md#flash-attention). It needs bf16 and an
	// NVIDIA GPU, and does not go with sample_packing or method prefix. It has never run on a real GPU, so the device test tries it first. Default: false.
	FlashAttention bool `json:"flash_attention,omitempty" yaml:"flash_attention"`
	// LoadIn4Bit keeps the frozen matrices of the base model's blocks in [4 bits](../guides/memory.md#a-quantized-base), as QLoRA
	// does (NF4). For every method but full. Default: false.
	LoadIn4Bit bool `json:"load_in_4bit,omitempty" yaml:"load_in_4bit"`
	// LoadIn8Bit is the same with 8 bits, which changes the model far less. Default: false.
	LoadIn8Bit bool `json:"load_in_8bit,omitempty" yaml:"load_in_8bit"`
	// GradientCheckpointing saves memory: the backward pass computes each layer's
	// activations again. On the cores of one machine, train does so by itself if the job does
	// not fit otherwise. Default: false.
	GradientCheckpointing bool `json:"gradient_checkpointing" yaml:"gradient_checkpointing"`

	// Optimizer is the optimizer: adamw. No other is supported. Default: adamw.
	Optimizer string `json:"optimizer" yaml:"optimizer"`
	// LearningRate is the peak learning rate. The defaults of full, lora, adapter and feature are
	// for a hidden size of 768, and [scaled](../guides/settings.md) for others. Default: the rate in Methods.
	LearningRate float64 `json:"learning_rate" yaml:"learning_rate"`
	// LRScheduler is the learning rate schedule after the warm-up: linear, cosine or
	// constant, as in transformers. Default: cosine.
	LRScheduler string `json:"lr_scheduler" yaml:"lr_scheduler"`
	// WarmupRatio is the share of all steps for the linear warm-up from 0, in [0, 1). Set
	// either this or WarmupSteps. Default: 0.1, or 0 if you set LearningRate.
	WarmupRatio float64 `json:"warmup_ratio" yaml:"warmup_ratio"`
	// WarmupSteps is the number of steps for the linear warm-up from 0. Set either this or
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

	// Compression says how gradients are rounded before they are summed: q8 (8 bits,
	// stochastic), q16 or q32 (16 or 32 bits, to nearest). Default: q8.
	Compression string `json:"compression" yaml:"compression"`
	// Algorithm is the all-reduce algorithm: auto, ring, twoshot or fanout. It changes the
	// speed, never the result. Default: auto, which is fanout for a tiny gradient, and else twoshot.
	Algorithm string `json:"algorithm" yaml:"algorithm"`

	// EvalSteps is the number of steps between two evaluations. The validation loss is always
	// computed after the last step. 0 computes it only then. Default: about once in each
	// epoch, or 0 if you set MaxSteps.
	EvalSteps int `json:"eval_steps" yaml:"eval_steps"`
	// EvalExamples is the number of validation examples to evaluate. Default: 0, all.
	EvalExamples int `json:"eval_examples" yaml:"eval_examples"`
	// EarlyStoppingPatience ends the job after this many evaluations in a row without a
	// lower validation loss. Requires `load_best_model_at_end`. Default: 0, never.
	EarlyStoppingPatience int `json:"early_stopping_patience" yaml:"early_stopping_patience"`
	// LoadBestModelAtEnd exports the state with the best `metric_for_best_model`, not the last one.
	// Each evaluation then saves a checkpoint. Requires `eval_steps`. Default: false.
	LoadBestModelAtEnd bool `json:"load_best_model_at_end" yaml:"load_best_model_at_end"`
	// MetricForBestModel is the [score](../guides/challenges/small-datasets.md#which-score-decides) that chooses the best state, the best method
	// of `compare` and the winner of `sweep`, such as macro_f1. Early stopping always follows the loss. Default: macro_f1 if a class is rare; otherwise the loss
	// for the best state, and the task's usual score for the others.
	MetricForBestModel string `json:"metric_for_best_model,omitempty" yaml:"metric_for_best_model"`

	// Watch is the files, joined by commas, on which [forgetting](../guides/challenges/forgetting.md) is measured: any text,
	// chats, or an earlier task. general is a small English sample in the program; none turns it off. Default: general
	// for causal_lm and seq2seq_lm, else none.
	Watch string `json:"watch,omitempty" yaml:"watch"`
	// WatchPoints is the number of evenly spaced steps after which forgetting is measured; the last step is one. Their
	// checkpoints are kept. Default: 0, which means 4 for an adapter with 40 steps or more, else 1; a full
	// model's curve also has the last three checkpoints that exist anyway.
	WatchPoints int `json:"watch_points,omitempty" yaml:"watch_points"`
	// WatchTokens limits the measurement of a language model: a file's records are taken from all over it, until they
	// have this many tokens. Default: 0, which means 4096.
	WatchTokens int `json:"watch_tokens,omitempty" yaml:"watch_tokens"`
	// WatchLimit is the growth of the loss on a watched file above which a run warns, in nats per token or example; for a
	// regression, as a share of the squared error before. Default: 0, which means 0.1.
	WatchLimit float64 `json:"watch_limit,omitempty" yaml:"watch_limit"`

	// SaveSteps is the number of steps between two checkpoints; 0 saves only after the last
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
	// LoggingSteps is the number of steps between two lines of progress when the output is
	// not a terminal. Default: 0, a twentieth of all.
	LoggingSteps int `json:"logging_steps" yaml:"logging_steps"`
	// OutputDir is the directory for everything that a run writes. Default: runs/ and the
	// recipe's file name without its extension.
	OutputDir string `json:"output_dir" yaml:"output_dir"`
	// Store is where checkpoints and tokenized data are saved: a folder, or
	// s3://BUCKET/PREFIX. Default: the folder store in OutputDir.
	Store string `json:"store" yaml:"store"`

	// Nodes is the number of nodes that training waits for before it starts. Default: 1.
	Nodes int `json:"nodes" yaml:"nodes"`
	// MinNodes is how many nodes are enough to start after waiting ten seconds for more, or five
	// minutes for nodes that are still preparing. Default: 1, so training may start on one node.
	MinNodes int `json:"min_nodes" yaml:"min_nodes"`
	// MaxNodes is the maximum number of nodes. Default: 0, as many as there are lanes.
	MaxNodes int `json:"max_nodes" yaml:"max_nodes"`
	// Mixed allows nodes on different hardware, whose results differ in some bits, to train
	// together, or to resume a job. If that happens, the result says that it is not reproducible.
	// (For mixed precision, set BF16.)
	// Default: false.
	Mixed bool `json:"mixed" yaml:"mixed"`
	// CPUThreads is the number of threads that a node computes with on CPUs. It does not change
	// the bits of the result. Default: 0, all cores of the machine.
	CPUThreads int `json:"cpu_threads" yaml:"cpu_threads"`
}

// Dataset is one source of examples.
type Dataset struct {
	// Path is a file, a pattern with * and ?, a folder, or the name of a dataset on the Hugging
	// Face Hub (USER/NAME or USER/NAME@REVISION).
	Path string `json:"path" yaml:"path"`
	// Type is the type of the records: completion, prompt_completion, alpaca,
	// instruction, sharegpt, messages, classification, multi_label, token_cls, regression or seq2seq. Default: [guessed](../guides/data.md#columns)
	// from the records and the base model.
	Type string `json:"type,omitempty" yaml:"type"`
	// Input are the columns that the model reads, for any type. Two texts to classify are a pair; other
	// columns are joined by Template. Default: guessed.
	Input []string `json:"input,omitempty" yaml:"input"`
	// Output is the column that the model learns to predict or to write, for any type; for multi_label also
	// several with 0 and 1, joined by commas. Default: guessed.
	Output string `json:"output,omitempty" yaml:"output"`
	// Template makes the model's input of a record: {question} stands for the column question, and {{ and }}
	// for braces. It is saved with the result. Default: none, or for several columns a line for each.
	Template Template `json:"template,omitempty" yaml:"template"`
	// Limit is the number of records to take, from the first. Default: 0, all.
	Limit int `json:"limit,omitempty" yaml:"limit"`
	// Weight is the [share of the training examples](../guides/data.md#mixing-datasets) that is drawn from this dataset, up to 1. The
	// datasets without one take the rest, and an epoch is one pass over them. Default: none, or 0.1 with Replay.
	Weight float64 `json:"weight,omitempty" yaml:"weight"`
	// Replay marks a dataset that only keeps the model from forgetting. It is never held out, and does not change how the
	// result reads its input. Default: false.
	Replay bool `json:"replay,omitempty" yaml:"replay"`
	// DsType is the file format: json, jsonl, csv, tsv, xlsx, parquet or text. Default: found
	// from the file name's extension; a .txt or any other file is text, unless it looks like a table.
	DsType string `json:"ds_type,omitempty" yaml:"ds_type"`
	// Split is the part of a dataset of the hub. A slice of its records works for files, too:
	// `train[:500]`, `train[10%:20%]`. Default: train.
	Split string `json:"split,omitempty" yaml:"split"`
	// Name is the configuration of a dataset of the hub that has several. Default: its
	// default.
	Name string `json:"name,omitempty" yaml:"name"`
	// Columns are the column names of a table without a header line. Default:
	// those of the header, or else column1, column2 and so on.
	Columns []string `json:"columns,omitempty" yaml:"columns"`
	// Header says whether the first line of a table has the names of its columns. Default: false
	// if you set Columns, else true unless the line looks like the records below it.
	Header *bool `json:"header,omitempty" yaml:"header"`
	// Delimiter is what separates the cells of a table, such as ";" or "\t". Default: found from the file.
	Delimiter string `json:"delimiter,omitempty" yaml:"delimiter"`
	// Encoding is the encoding of a file of text, such as windows-1251, gbk or shift_jis. Default:
	// UTF-8, UTF-16 or Windows-1252, found from the file.
	Encoding string `json:"encoding,omitempty" yaml:"encoding"`
	// Sheet is the name of the sheet of an Excel file. Default: the first.
	Sheet string `json:"sheet,omitempty" yaml:"sheet"`
	// FieldText is the field with the text to train on or to classify. Default: text; tokens for type token_cls.
	FieldText string `json:"field_text,omitempty" yaml:"field_text"`
	// FieldText2 is the field with the second text of a pair. Default: text2.
	FieldText2 string `json:"field_text2,omitempty" yaml:"field_text2"`
	// FieldPrompt is the field with the prompt. Default: prompt.
	FieldPrompt string `json:"field_prompt,omitempty" yaml:"field_prompt"`
	// FieldCompletion is the field with the completion. Default: completion.
	FieldCompletion string `json:"field_completion,omitempty" yaml:"field_completion"`
	// FieldInstruction is the field with Alpaca's instruction. Default: instruction.
	FieldInstruction string `json:"field_instruction,omitempty" yaml:"field_instruction"`
	// FieldInput is the field with Alpaca's input. Default: input.
	FieldInput string `json:"field_input,omitempty" yaml:"field_input"`
	// FieldOutput is the field with Alpaca's answer. Default: output.
	FieldOutput string `json:"field_output,omitempty" yaml:"field_output"`
	// FieldSystem is the field with the system message. Default: system.
	FieldSystem string `json:"field_system,omitempty" yaml:"field_system"`
	// FieldMessages is the field with the list of messages. Default: messages or
	// conversations.
	FieldMessages string `json:"field_messages,omitempty" yaml:"field_messages"`
	// FieldRole is the field of a message with the speaker's role. Default: role or from.
	FieldRole string `json:"message_field_role,omitempty" yaml:"message_field_role"`
	// FieldContent is the field of a message with its text. Default: content or value.
	FieldContent string `json:"message_field_content,omitempty" yaml:"message_field_content"`
	// FieldTraining is the field of a message that is true if the message has a loss, whoever
	// says it. Without it, a field weight, loss, train, training or learn can exclude an answer.
	// Default: none.
	FieldTraining string `json:"message_field_training,omitempty" yaml:"message_field_training"`
	// FieldTrainingDetail is the field of a message with the parts of its text that have a
	// loss, in Axolotl's format. Default: train_detail or training_detail.
	FieldTrainingDetail string `json:"message_field_training_detail,omitempty" yaml:"message_field_training_detail"`
	// RolesToTrain are the roles whose messages have a loss. Default: assistant.
	RolesToTrain []string `json:"roles_to_train,omitempty" yaml:"roles_to_train"`
	// FieldLabel is the field with the class, the labels or the number to predict. For type multi_label it
	// may be several fields, separated by commas, each with 0 or 1. Default: label; ner_tags for type token_cls.
	FieldLabel string `json:"field_label,omitempty" yaml:"field_label"`
	// FieldSource is the field with the source text of seq2seq. Default: source.
	FieldSource string `json:"field_source,omitempty" yaml:"field_source"`
	// FieldTarget is the field with the target text of seq2seq. Default: target.
	FieldTarget string `json:"field_target,omitempty" yaml:"field_target"`
}
