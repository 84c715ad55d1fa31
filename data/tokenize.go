package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"

	"carillon/data/chat"
	"carillon/internal/data/schema"
	"carillon/internal/parallel"
	"carillon/internal/tokenizer"
	"carillon/shard"
)

// ErrEmpty means that no training example is left.
var ErrEmpty = errors.New("no training example is left")

// tokenizeRows returns the rows of the shard and the completed report. limit is the base model's maximum number of
// tokens, or 0 if unknown.
func (c *Corpus) tokenizeRows(
	ctx context.Context, settings rowSettings, tok *tokenizer.Tokenizer, limit int, env Env,
) ([]shardRow, Report, error) {
	m, err := newExampleTokenizer(settings.tokenSettings, tok, limit, c.examples)
	if err != nil {
		return nil, c.report, err
	}
	b := newRowBuilder(settings, c.report)
	unknown := m.newUnknownTokens()
	err = m.tokenizeAll(ctx, c.examples, env, func(x schema.Example, tokenized tokenizedExample) error {
		b.add(x, tokenized)
		unknown.add(x, tokenized)
		return b.tokens.Err()
	})
	if err != nil {
		return nil, c.report, err
	}
	rows, report := b.finish()
	report.ContextLength = limit
	report.ModelWarnings = slices.Concat(report.ModelWarnings, unknown.warnings(), m.layoutWarnings(c.examples), templateWarnings(report))
	report.ModelWarnings = append(report.ModelWarnings, m.callWarnings(c.examples)...)
	if m.encoder.warnings != nil {
		report.ModelWarnings = append(report.ModelWarnings, m.encoder.warnings(m, c.examples)...)
	}
	if report.Train == 0 {
		return nil, report, fmt.Errorf("%w: %s", ErrEmpty, report.whyEmpty())
	}
	return rows, report, b.tokens.Err()
}

// exampleTokenizer turns examples into tokens and labels. It is safe for concurrent use.
type exampleTokenizer struct {
	settings tokenSettings
	encoder  encoder
	tok      *tokenizer.Tokenizer
	single   specialTokens  // around one text
	double   specialTokens  // around two texts
	eos      int32          // -1: none
	chat     *chat.Template // nil without conversations
	classes  map[string]int32
}

// tokenizedExample is the result for one example.
type tokenizedExample struct {
	rows         []shard.Example // none if it is dropped or unusable
	plainText    bool            // the only row has a whole text without labels, which is still to be cut into rows
	outcome      outcome
	err          error  // for unusable
	fullLen      int    // length before truncation
	mismatch     string // see chat.Row
	emptyThought bool   // likewise

	onlyTarget                 bool // the target is too long, and the source is not
	splitChat                  bool // the chat template has made several rows of a conversation
	rowsDropped, rowsTruncated int  // of these rows
}

// neededLength returns the sequence_len that keeps all of the example.
func (x tokenizedExample) neededLength() int {
	length := x.fullLen
	for _, row := range x.rows {
		length = max(length, len(row.Tokens))
	}
	return length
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
func newExampleTokenizer(s tokenSettings, tok *tokenizer.Tokenizer, limit int, examples []schema.Example) (*exampleTokenizer, error) {
	if err := s.TaskType.Check(); err != nil {
		return nil, err
	}
	t := &exampleTokenizer{
		settings: s, encoder: encoders[s.TaskType], tok: tok, eos: -1, classes: map[string]int32{},
		single: specialTokensOf(tok, false), double: specialTokensOf(tok, true),
	}
	if id, ok := tok.EOS(); ok {
		t.eos = id
	}
	for i, name := range s.Labels {
		t.classes[name] = int32(i)
	}
	types := map[string]bool{}
	for _, x := range examples {
		types[x.Type] = true
	}
	if err := t.check(types, limit); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(examples, isChat) {
		var err error
		if t.chat, err = chat.OpenFormat(s.Format(), tok); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// minSequenceLen returns the length that has room for the special tokens, and for one token of each text of a pair.
func minSequenceLen(tok *tokenizer.Tokenizer) int {
	return max(2, specialTokensOf(tok, false).len()+1, specialTokensOf(tok, true).len()+2)
}

func (t *exampleTokenizer) check(types map[string]bool, limit int) error {
	if t.encoder.check != nil {
		if err := t.encoder.check(t, types); err != nil {
			return err
		}
	}
	n, minLen := t.settings.SequenceLen, minSequenceLen(t.tok)
	switch {
	case n < minLen:
		return fmt.Errorf("sequence_len %d: expected at least %d", n, minLen)
	case limit > 0 && n > limit:
		return fmt.Errorf("sequence_len %d exceeds the %d tokens that the base model supports", n, limit)
	}
	return nil
}

// tokenizeAll tokenizes the examples in parallel, some at a time, and passes them to use in order. If several fail, it returns
// the error of the first in the order of the data.
func (t *exampleTokenizer) tokenizeAll(
	ctx context.Context, examples []schema.Example, env Env, use func(schema.Example, tokenizedExample) error,
) error {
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
	if !slices.Contains(t.encoder.types, x.Type) { // evaluation reads records without Resolve
		return tokenizedExample{}, fmt.Errorf("%s: task_type %s cannot use a record of type %s", x.From, t.settings.TaskType, x.Type)
	}
	out, err := t.encoder.encode(t, x, continues)
	for i := range out.rows {
		out.rows[i].Validation = x.Validation
	}
	return out, err
}

// checkLength returns kept for an example of n tokens if key allows as many. Otherwise
// excess_length_strategy decides between truncated and dropped.
func (t *exampleTokenizer) checkLength(x schema.Example, n, maxLen int, key string) (outcome, error) {
	if n <= maxLen {
		return kept, nil
	}
	switch t.settings.ExcessLengthStrategy {
	case "truncate":
		return truncated, nil
	case "drop":
		return dropped, nil
	case "error":
		return dropped, fmt.Errorf("%s: %d tokens, more than %s %d", x.From, n, key, maxLen)
	}
	return dropped, fmt.Errorf("excess_length_strategy %q: expected drop, truncate or error", t.settings.ExcessLengthStrategy)
}

// skipOrFail handles an unusable example as on_bad_row says: it is skipped, or an error.
func (t *exampleTokenizer) skipOrFail(x schema.Example, why error) (tokenizedExample, error) {
	err := fmt.Errorf("%s: %w", x.From, why)
	if !t.settings.skipBadRows {
		return tokenizedExample{}, err
	}
	return tokenizedExample{outcome: unusable, err: err}, nil
}
