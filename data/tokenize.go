package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/internal/parallel"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/shard"
)

// ErrEmpty means that no training example is left.
var ErrEmpty = errors.New("no training example is left")

// tokenizeRows returns the rows of the shard and the completed report. limit is the base model's maximum number of
// tokens, or 0 if unknown.
func (c *Corpus) tokenizeRows(ctx context.Context, spec job.Spec, tok *tokenizer.Tokenizer, limit int, env Env) ([]shardRow, Report, error) {
	m, err := newExampleTokenizer(spec, tok, limit, c.examples)
	if err != nil {
		return nil, c.report, err
	}
	b, unknown := newRowBuilder(spec, c.report), m.newUnknownTokens()
	err = m.tokenizeAll(ctx, c.examples, env, func(x schema.Example, tokenized tokenizedExample) error {
		b.add(x, tokenized)
		unknown.add(x, tokenized)
		return b.tokens.Err()
	})
	if err != nil {
		return nil, c.report, err
	}
	rows, report := b.finish()
	report.ContextLength, report.ModelWarnings = limit, slices.Concat(report.ModelWarnings, unknown.warnings(), m.layoutWarnings(c.examples))
	if report.Train == 0 {
		return nil, report, fmt.Errorf("%w: %s", ErrEmpty, report.whyEmpty())
	}
	return rows, report, b.tokens.Err()
}

// exampleTokenizer turns examples into tokens and labels. It is safe for concurrent use.
type exampleTokenizer struct {
	spec    job.Spec
	tok     *tokenizer.Tokenizer
	single  specialTokens  // around one text
	double  specialTokens  // around two texts
	eos     int32          // -1: none
	chat    *chat.Template // nil without conversations
	classes map[string]int32
}

// tokenizedExample is the result for one example.
type tokenizedExample struct {
	shard.Example
	onlyTarget bool            // seq2seq_lm: the target is too long, and the source is not
	fullLen    int             // length before truncation
	chunks     []shard.Example // for masked_lm and token_cls, instead of the Example
	outcome    outcome
	err        error // for unusable

	chunksDropped, chunksTruncated int // conversations only
}

// outcome says what happened to an example.
type outcome int

const (
	kept      outcome = iota
	truncated         // cut to the maximum length
	dropped           // too long
	unusable          // bad, and skipped because of on_bad_row
)

// newExampleTokenizer checks that model and settings fit the examples, so that errors
// come before hours of tokenizing.
func newExampleTokenizer(spec job.Spec, tok *tokenizer.Tokenizer, limit int, examples []schema.Example) (*exampleTokenizer, error) {
	t := &exampleTokenizer{
		spec: spec, tok: tok, eos: -1, classes: map[string]int32{},
		single: specialTokensOf(tok, false), double: specialTokensOf(tok, true),
	}
	if id, ok := tok.EOS(); ok {
		t.eos = id
	}
	for i, name := range spec.Labels {
		t.classes[name] = int32(i)
	}
	types := map[string]bool{}
	for _, x := range examples {
		types[x.Type] = true
	}
	if err := t.check(types, limit); err != nil {
		return nil, err
	}
	if types[schema.TypeShareGPT] || types[schema.TypeMessages] {
		var err error
		if t.chat, err = chat.Open(spec.ChatTemplate, tok); err != nil {
			return nil, err
		}
		t.chat.TrainOnInputs = spec.TrainOnInputs
	}
	return t, nil
}

// minSequenceLen returns the length that has room for the special tokens, and for one token of each text of a pair.
func minSequenceLen(tok *tokenizer.Tokenizer) int {
	return max(2, specialTokensOf(tok, false).len()+1, specialTokensOf(tok, true).len()+2)
}

func (t *exampleTokenizer) check(types map[string]bool, limit int) error {
	n := t.spec.SequenceLen
	masked := t.spec.TaskType.Output() == job.MaskedTokens
	needsEOS := types[schema.TypeText] && !masked || types[schema.TypePromptCompletion] || types[schema.TypeAlpaca] || types[schema.TypeSeq2Seq]
	minLen := minSequenceLen(t.tok)
	switch {
	case needsEOS && t.eos < 0:
		return errors.New("the base model has no end-of-text token: add eos_token to its tokenizer_config.json; an encoder such as BERT cannot write text, only learn classes, numbers or task_type: masked_lm")
	case masked && t.tok.SpecialText("mask_token") == "":
		return fmt.Errorf("task_type: %s; the base model has no mask token: add mask_token to its tokenizer_config.json", job.MaskedLM)
	case n < minLen:
		return fmt.Errorf("sequence_len %d: expected at least %d", n, minLen)
	case limit > 0 && n > limit:
		return fmt.Errorf("sequence_len %d exceeds the %d tokens that the base model supports", n, limit)
	}
	return nil
}

// tokenizeAll tokenizes the examples in parallel, some at a time, and passes them to use in order. If several fail, it returns
// the error of the first in the order of the data.
func (t *exampleTokenizer) tokenizeAll(ctx context.Context, examples []schema.Example, env Env, use func(schema.Example, tokenizedExample) error) error {
	for from := 0; from < len(examples); {
		orQuiet(env).Progress("tokenizing", from, len(examples))
		out := make([]tokenizedExample, batchSize(examples[from:]))
		err := parallel.Each(len(out), runtime.GOMAXPROCS(0), func(i int) (err error) {
			out[i], err = t.tokenize(examples[from+i], from+i > 0 && examples[from+i-1].Continued)
			return err
		})
		err = cmp.Or(ctx.Err(), t.tok.Err(), err)
		for i := 0; i < len(out) && err == nil; i++ {
			err = use(examples[from+i], out[i])
		}
		if err != nil {
			return err
		}
		from += len(out)
	}
	return nil
}

// batchSize returns how many of the first examples are tokenized at a time.
func batchSize(examples []schema.Example) (n int) {
	const maxExamples, maxBytes = 512, 64 << 20
	for size := 0; n < min(len(examples), maxExamples) && size < maxBytes; n++ {
		size += len(examples[n].Text)
	}
	return n
}

// tokenize tokenizes one example. continues means that it is a text that continues the
// previous example.
func (t *exampleTokenizer) tokenize(x schema.Example, continues bool) (tokenizedExample, error) {
	switch x.Type {
	case schema.TypeText:
		if t.spec.TaskType.Output() == job.MaskedTokens {
			return t.tokenizeMasked(x, continues)
		}
		return t.tokenizeText(x, continues), nil
	case schema.TypeTokenCls:
		return t.tokenizeWords(x)
	case schema.TypeClassification, schema.TypeMultiLabel, schema.TypeRegression:
		return t.tokenizeLabelled(x)
	case schema.TypeShareGPT, schema.TypeMessages:
		return t.tokenizeChat(x)
	}
	switch {
	case t.spec.TaskType.Output() == job.TargetTokens:
		return t.tokenizeSeq2Seq(x)
	case x.Type == schema.TypeSeq2Seq:
		return t.tokenizePair(x, t.spec.SourcePrefix+x.Prompt)
	}
	return t.tokenizePair(x, x.Prompt)
}
