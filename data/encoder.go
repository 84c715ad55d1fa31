package data

import (
	"cmp"
	"fmt"
	"slices"

	"carillon/internal/data/guess"
	"carillon/internal/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/shard"
)

// encoder holds the task-specific parts of this package. The fields are listed in the order in which they are used.
// types, encode, preview and describe are required; the other functions may be nil.
type encoder struct {
	types          []string // accepted record types
	encoderDecoder bool     // the task is for encoder-decoder models, and only for those
	byQuery        bool     // the query (Text) is the default split key

	// prepare checks the examples, and adds the task's own facts, such as the labels. A second call must change nothing.
	prepare func(c *Corpus, settings taskSettings, facts *recipe.Data) error
	// check returns an error if the tokenizer lacks a token that examples of these types need.
	check func(t *exampleTokenizer, types map[string]bool) error
	// encode tokenizes an example. continues is set if x is a chunk of text that continues the previous example.
	// It is called concurrently.
	encode func(t *exampleTokenizer, x schema.Example, continues bool) (tokenizedExample, error)
	// count updates the task's own counts for an example that is kept. It is called before the rows are counted.
	count func(r *Report, x schema.Example, tokenized tokenizedExample)
	// warnings returns the task's warnings about the examples, given the settings and the tokenizer.
	warnings func(t *exampleTokenizer, examples []schema.Example) []string
	// completeInfo sets the task's own fields of the shard's header.
	completeInfo func(info *shard.Info, tok *tokenizer.Tokenizer) error
	// forEvaluation changes a row as a validation batch would.
	forEvaluation func(t *exampleTokenizer, row shard.Example) shard.Example
	// preview decodes the labels of row i into p, which already has the input. For a group it sets the Headings.
	preview func(t *Tokenized, i int, p *PreviewRow)
	// describe returns the task's part of the report.
	describe func(r Report) description
}

// description is a task's part of the text of a Report.
type description struct {
	trained     string      // which tokens have a loss; it follows the number of tokens
	lines       [][2]string // further lines, as in Report.lines
	lessPadding string      // how to reduce padding, if there is more to suggest than length_buckets
	warnings    []string
}

func (d *description) warn(format string, args ...any) {
	d.warnings = append(d.warnings, fmt.Sprintf(format, args...))
}

var encoders = map[tasks.Task]encoder{}

// addEncoder registers the encoder of a task. Each task's file calls it from init.
func addEncoder(task tasks.Task, e encoder) {
	encoders[task] = e
}

// Accepts reports whether a task can use records of a type, with a base model that is an encoder-decoder or not.
func Accepts(task tasks.Task, recordType string, encoderDecoder bool) bool {
	e := encoders[task]
	return e.encoderDecoder == encoderDecoder && slices.Contains(e.types, recordType)
}

// DefaultTask returns the task that records of a type suggest: the first of tasks.All that accepts them.
// If none does with this kind of base model, it is the first that does with the other kind.
func DefaultTask(recordType string, encoderDecoder bool) tasks.Task {
	withThisKind := tasks.Find(func(t tasks.Task) bool { return Accepts(t, recordType, encoderDecoder) })
	withOtherKind := tasks.Find(func(t tasks.Task) bool { return Accepts(t, recordType, !encoderDecoder) })
	return cmp.Or(withThisKind, withOtherKind)
}

// guessOptions returns the options for reading the records of a task, which may be "".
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
