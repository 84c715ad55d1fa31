package data

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"carillon/data/guess"
	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/shard"
)

// encoder holds the task-specific parts of this package. The fields are listed in the order in which they are used.
// The fields types, encode, preview and describe are required; the other functions may be nil.
type encoder struct {
	types          []string // accepted record types
	encoderDecoder bool     // the task requires an encoder-decoder model, such as T5
	byQuery        bool     // by default, the validation split keeps all examples of one query (Text) together

	// prepare checks the examples, and fills in the task-specific fields of facts, such as the labels. It must be idempotent.
	prepare preparer
	// check returns an error if the tokenizer lacks a token that examples of these types need.
	check func(t *exampleTokenizer, types map[string]bool) error
	// encode tokenizes an example. isContinuation is set if x is a chunk of text that continues the previous example.
	// It is called concurrently.
	encode func(t *exampleTokenizer, x schema.Example, isContinuation bool) (tokenizedExample, error)
	// count updates the task-specific counters of the report for a kept example. r.Examples does not include x yet.
	count func(r *Report, x schema.Example, tokenized tokenizedExample)
	// warnings returns the task's warnings about the examples, given the settings and the tokenizer.
	warnings func(ctx context.Context, t *exampleTokenizer, examples exampleSet) ([]string, error)
	// completeInfo sets the task's own fields of the shard's header.
	completeInfo func(info *shard.Info, tok *tokenizer.Tokenizer) error
	// forEvaluation returns a row as the model would receive it in a validation batch. For example, masked_lm
	// normally masks tokens only when a batch is built, so this function applies those masks.
	forEvaluation func(t *exampleTokenizer, row shard.Example) shard.Example
	// preview decodes the labels of row i into p, whose input is already decoded. For a group of rows, it sets p.Headings.
	preview func(t *Tokenized, i int, p *PreviewRow)
	// describe returns the task's part of the report.
	describe func(r Report) description
}

type preparer func(ctx context.Context, c *Corpus, settings taskSettings, facts *recipe.Data) error

// description is a task's part of the text of a Report.
type description struct {
	trained  string       // phrase printed after the token count, such as "40.0 % of them with loss"
	lines    []reportLine // task-specific lines, such as the label counts
	warnings []string
}

func (d *description) warn(format string, args ...any) {
	d.warnings = append(d.warnings, fmt.Sprintf(format, args...))
}

var encoders = map[tasks.Task]encoder{}

// addEncoder registers the encoder of a task. Each task's file calls it from init.
func addEncoder(task tasks.Task, e encoder) {
	encoders[task] = e
}

// Accepts reports whether a task supports both the record type and the base model's architecture (encoder-decoder or not).
func Accepts(task tasks.Task, recordType string, encoderDecoder bool) bool {
	e := encoders[task]
	return e.encoderDecoder == encoderDecoder && slices.Contains(e.types, recordType)
}

// DefaultTask returns the first task in tasks.All that supports the record type and the base model's architecture. If
// there is none, it ignores the architecture, so that an error can still name the task that the data is for.
func DefaultTask(recordType string, encoderDecoder bool) tasks.Task {
	withThisKind := tasks.Find(func(t tasks.Task) bool { return Accepts(t, recordType, encoderDecoder) })
	withOtherKind := tasks.Find(func(t tasks.Task) bool { return Accepts(t, recordType, !encoderDecoder) })
	return cmp.Or(withThisKind, withOtherKind)
}

// guessOptions returns the options for inferring the roles of a dataset's columns. task is "" if it is not known yet.
func guessOptions(task tasks.Task, settings ReadSettings, base tasks.Base) guess.Options {
	if task == "" && len(settings.Graders) > 0 {
		task = tasks.GRPO
	}

	o := guess.Options{
		Base:      base,
		Task:      task,
		Baseline:  settings.Baseline,
		BalanceBy: settings.BalanceBy,
		Graders:   settings.Graders,
		Retrieves: slices.Contains(encoders[task].types, schema.TypeRetrieval),
	}

	types := slices.DeleteFunc(slices.Clone(encoders[task].types), func(typ string) bool { return typ == schema.TypeRetrieval })
	if len(types) == 1 {
		o.RecordType = types[0]
	}
	return o
}

// describeTask returns the task's part of the report. It is empty before the task is known.
func (r Report) describeTask() description {
	e, known := encoders[r.Task]
	if !known {
		return description{}
	}
	return e.describe(r)
}
