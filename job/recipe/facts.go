package recipe

import (
	"carillon/job"
	"carillon/job/tasks"
)

// Facts are what the defaults depend on, besides other keys. They are learned in stages, because the settings say how
// the data is read, so planning resolves a recipe several times. A fact with its zero value is not known yet.
//
// Nothing about the machines is a fact, so that the same job gives the same bits on any.
type Facts struct {
	Files   Files
	Base    Base
	Adapter Adapter
	Split   Split
	Data    Data
	Tokens  Tokens

	// Learned is the input format of the model that the job starts from: that of init_from, or else of the base model.
	Learned job.InputFormat

	// PauseAfter is the step after which this run of the job ends; 0: the last one.
	PauseAfter uint64

	// Saved is the spec in the checkpoint of a resumed job. It has all that was chosen when the job began.
	Saved *job.Spec
}

// Files are the contents of the files that a recipe names. They take the place of the names, because they are part of the
// job's identity, and other machines need them.
type Files struct {
	Swap         string       // the word lists
	ChatTemplate string       // the template's text; also that of a named template which had to be fixed
	Graders      []job.Grader // with the texts of their programs
}

// Base describes the base model.
type Base struct {
	Dir       string // its directory on this machine
	Width     int    // its hidden size
	Context   int    // its maximum number of tokens
	MinLength int    // the shortest sequence_len with room for its special tokens
	HasHead   bool   // it has a trained classification head of transformers
	Decoder   bool   // it is a decoder-only model

	Pooling   string      // the pooling in its sentence-transformers modules
	Prompts   job.Prompts // the prompts of those modules
	HostTable string      // the name of per-layer embeddings that are too large for a device
	NewPooler string      // the name of a pooler that the task needs and its weights lack

	// UntrainedEnd means that the model never learned the token with which the chat template ends a turn, and the method cannot teach it.
	UntrainedEnd bool

	// These describe the head that the job starts with, which may be that of the adapter.
	Labels         []string // the classes of a trained head
	NewEncoderHead bool     // the model is an encoder, and its classification head is untrained
	OtherHead      bool     // see job.Objective.NewHead
}

// Adapter describes the adapter that init_from names.
type Adapter struct {
	Dir     string      // its directory on this machine
	Tuning  *job.Tuning // its method, with that section
	Pooling string      // if it is that of an embedding model
	HasHead bool        // it has a classification head
	SHA256  string      // of the weights that the job starts from
}

// Split describes the examples before the validation split.
type Split struct {
	Examples int
	// Impossible means that the default fraction cannot be held out, because too many examples must stay together.
	Impossible bool
}

// Data describes the examples.
type Data struct {
	Task                   tasks.Task
	Datasets, TestDatasets []job.Dataset   // with the keys that were inferred
	Format                 job.InputFormat // the part that follows from the records

	Labels  []string       // the classes that the examples have, in the order of their ids
	Classes map[string]int // the training examples of each class, if an example has one

	Pairs       bool      // an example has two texts
	TargetScale job.Scale // of a regression
}

// Tokens describes the examples after tokenizing.
type Tokens struct {
	Examples   int  // in an epoch, without the replayed ones
	Validation int  // examples that are evaluated; 0 also if examples are not rows
	OnlyText   bool // all examples are plain text

	// Records has the lengths of the records before any limit, except for plain text. It is known if LimitFollowsData.
	Records LengthCounts

	// The other lengths are in tokens, and within the limit that the recipe had when they were measured.
	Lengths []int   // of each example; nil if examples are packed
	Groups  [][]int // of the rows of each example, for a task with groups
	Target  int     // of the longest target, for seq2seq_lm
	// ReplaysText means that plain text is replayed, which is cut into rows of sequence_len.
	ReplaysText bool
	Replayed    []Longest // for each replayed dataset whose examples cannot be divided

	StopTokens    []int32           // end a sampled answer
	ReasoningTags job.ReasoningTags // enclose its reasoning

	// These are known only after tokenizing with the final lengths.
	LongestAnswer int
	GroupRows     int       // the most rows of an example
	HeadBias      []float32 // the initial bias of a new classification head
	RareClass     string    // a class that job.IsRare
}

// Longest is the length of a dataset's longest example and of its longest target, in tokens.
type Longest struct{ Example, Target int }

// NeedsLengths reports whether a default of the recipe depends on the lengths in Tokens. Measuring them takes a pass of the
// tokenizer over all examples. s is the recipe's spec so far.
func NeedsLengths(r Recipe, s job.Spec) bool {
	hasBatch := r.Has("lanes") && r.Has("micro_batch_size")
	hasLengths := r.Has("length_buckets") && (r.Has("max_target_length") || s.TaskType != tasks.Seq2SeqLM)
	return !s.SamplePacking && !(hasBatch && hasLengths)
}
