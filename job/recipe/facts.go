package recipe

import (
	"carillon/job"
	"carillon/job/layout"
	"carillon/job/tasks"
)

// Facts are the properties of the data and the model that defaults depend on. The dependency goes both ways: the
// default sequence_len follows from the examples' lengths, but reading the examples already takes settings. A recipe
// is therefore resolved several times, with more facts each time. A zero value means that a fact is not known yet.
//
// Facts include nothing about the machines, so that a job gives the same bits wherever it runs.
type Facts struct {
	Files   Files
	Base    Base
	Adapter Adapter
	Split   Split
	Data    Data
	Tokens  Tokens
	Parent  Parent

	// Learned is the input format that the starting model was trained with. That model is the init_from adapter if
	// there is one, and otherwise the base model.
	Learned job.InputFormat

	// PauseAfter is the step after which the job pauses. 0 means no pause.
	PauseAfter uint64

	// Saved is the spec in the checkpoint of a resumed job. It holds the values chosen when the job began.
	Saved *job.Spec
}

// Files holds the contents of the files that a recipe names. The contents replace the file names in the spec,
// because they are part of the job's identity, and other machines need them.
type Files struct {
	Swap         string       // the word lists for counterfactual augmentation (recipe key "swap")
	ChatTemplate string       // the Jinja source, if it comes from a file or Carillon had to patch it
	Graders      []job.Grader // the graders, with the text of each program
}

// Base describes the base model.
type Base struct {
	Dir        string // directory on this machine
	ModelType  string // the model_type in its config.json
	Width      int    // hidden size
	Context    int    // context length in tokens
	MinLength  int    // the shortest sequence_len with room for the special tokens
	HasHead    bool   // the model has a trained classification head in the format of transformers
	Decoder    bool   // the model is decoder-only
	HasExperts bool   // the model is a mixture of experts

	Pooling   string      // the pooling in the model's sentence-transformers configuration
	Prompts   job.Prompts // the prompts in the model's sentence-transformers configuration
	HostTable string      // name of Gemma 4's per-layer embedding table, which is too large for a GPU, or ""
	NewPooler string      // the name of a pooler that the task needs, if the model's weights lack it

	// UntrainedEnd means that the model never learned the chat template's end-of-turn token, and that the method
	// cannot train this token.
	UntrainedEnd bool
	// TrainableTokens are the ids of the tokens whose embeddings LoRA has to train, by module.
	TrainableTokens map[string][]int
	// NewTokens are the tokens that the job teaches the model, by id. TokenScale is then the root mean square of the model's weights
	// for its other tokens, or 0 if its weights are missing.
	NewTokens  []job.NewToken
	TokenScale float64

	// These fields describe the head that the job starts with, which may come from the adapter.
	Labels         []string // the classes of a trained head
	NewEncoderHead bool     // the model is an encoder, and its classification head is untrained
	OtherHead      bool     // the head was trained for another task, labels or scale, so it is reinitialized
}

// Adapter describes the adapter that init_from names.
type Adapter struct {
	Dir     string      // directory on this machine
	Tuning  *job.Tuning // the adapter's method and its settings
	Pooling string      // the pooling, if the adapter is for an embedding model
	HasHead bool        // the adapter has a classification head
	SHA256  string      // hash of the adapter's weights

	AddedTokens job.AddedTokens // the tokens that were added to its base model
}

// Parent describes the run that fork_from names.
type Parent struct {
	Spec  *job.Spec // nil if the job is no fork
	Point string    // fork_from with an absolute path and a step
	Fork  job.Fork
	Sides job.Sides // empty if they are unknown
}

// Split describes the examples before the validation split.
type Split struct {
	Examples int
	// MeanTokens estimates the mean length of the examples of a language model. It is 0 for examples with labels.
	MeanTokens int
	// Impossible means that the default validation fraction cannot be held out. Some examples must stay on the same
	// side of the split, such as those with the same value in the split_by column, and these sets can be too large.
	Impossible bool
}

// Data describes the examples.
type Data struct {
	Task                   tasks.Task
	Datasets, TestDatasets []job.Dataset   // the recipe's datasets, with their inferred keys
	Format                 job.InputFormat // the part of the input format that follows from the records

	Labels  []string       // the classes that the examples have, in the order of their ids
	Classes map[string]int // number of training examples per class, for single-label data

	Pairs       bool      // an example has two texts
	TargetScale job.Scale // the scale of a regression's targets
}

// Tokens describes the examples after tokenizing.
type Tokens struct {
	Examples int  // number of examples per epoch, excluding datasets with replay: true
	OnlyText bool // all examples are plain text

	// Records is a histogram of the records' lengths before truncation. Plain text is not counted. It serves to raise
	// the default sequence_len so that a decoder's answers are not cut off, and is nil for jobs that do not do that.
	Records LengthCounts

	// The following lengths are in tokens. sequence_len may still have to be chosen from them, so they are measured
	// with the examples limited to the largest value that it could get.
	Lengths []int // length of each example, or quantiles of very many; nil if examples are packed
	Mean    MeanSizes
	Target  int // length of the longest target, for seq2seq_lm
	// ReplaysText means that a dataset with replay: true is plain text, so its rows are a full sequence_len long.
	ReplaysText bool
	Replayed    []Longest // maximum lengths in each dataset with replay: true, except plain text

	Watched int // tokens that each evaluation reads to measure forgetting

	StopTokens    []int32           // the tokens that end a sampled answer
	ReasoningTags job.ReasoningTags // the tags around the reasoning in a sampled answer

	// These fields are known only after sequence_len is final, and the data has been tokenized with it.
	Epoch         Rows // what an epoch trains on, with the replayed rows
	Validation    Rows
	Sample        Sample
	Longest       Longest
	LongestAnswer int
	GroupRows     int       // number of rows of the largest group
	HeadBias      []float32 // the initial bias of a new classification head
	RareClass     string    // a class with at most a quarter as many examples as the most common one, or ""
}

// Sample has some training examples, to which the lanes are fitted.
type Sample struct {
	Examples []layout.Example
	Mean     MeanSizes // of those

	// AreDraws says that they are consecutive draws of a job that prefers some examples, and may repeat them. Otherwise they are distinct.
	AreDraws bool

	// Largest includes the training example with the most tokens, and that with the most distinct ones. Memory must suffice for them,
	// however rare they are.
	Largest []layout.Example
}

// MeanSizes are the mean tokens of an example, with those of its target and of all its rows.
type MeanSizes struct {
	Whole    int
	Distinct int // counting once what its own rows share, such as the prompt of a preference
	Shared   int // the part of Distinct with which another example begins too
}

// Rows counts rows of the tokenized dataset, which are examples or packs of them, and their tokens.
type Rows struct{ Count, Tokens int }

// Longest is the length of a dataset's longest example and of its longest target, in tokens.
type Longest struct{ Example, Target int }

// NeedsLengths reports whether a default of the recipe depends on the lengths in Tokens. Measuring them takes a pass of the
// tokenizer over all examples. s is the spec resolved from r with the facts that are known so far.
func NeedsLengths(r Recipe, s job.Spec) bool {
	hasBatch := r.Has("lanes") && r.Has("micro_batch_size")
	hasLengths := r.Has("length_buckets") && (r.Has("max_target_length") || s.TaskType != tasks.Seq2SeqLM)
	return !s.SamplePacking && (!hasBatch || !hasLengths)
}
