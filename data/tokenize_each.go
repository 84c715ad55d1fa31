package data

import (
	"cmp"
	"context"
	"fmt"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/shard"
)

// Tokens holds one example, tokenized for the evaluation of a language model.
type Tokens struct {
	Rows    []shard.Example // usually one row; a long plain text or a conversation may need several
	Cut     bool            // the example was truncated
	LeftOut string          // why the example is skipped, or "" if it has rows
}

// textRowLength is the default number of tokens per row when a plain text is split for evaluation.
const textRowLength = 512

// Evaluated describes how a model under evaluation reads its examples.
type Evaluated struct {
	Task          tasks.Task
	Input         job.InputFormat
	Tokenizer     *tokenizer.Tokenizer
	ContextLength int // maximum number of tokens in a row
}

// rowLength returns the length of the rows into which a plain text is divided.
func (m Evaluated) rowLength() int {
	return min(m.ContextLength, cmp.Or(m.Input.MaxLength, textRowLength))
}

// settings returns the model's training settings, except that long examples are truncated and bad ones are skipped.
func (m Evaluated) settings() tokenSettings {
	f := m.Input
	withDefaults := recipe.ForTask(job.Objective{Loss: f.Loss}, m.Task)

	s := tokenSettings{
		Tokenization: job.Tokenization{
			Formatting:           f.Formatting,
			SequenceLen:          f.Limit(m.ContextLength),
			MaxTargetLength:      min(f.MaxTargetLength, m.ContextLength),
			ExcessLengthStrategy: "truncate",
			Input:                f,
		},
		Objective:   job.Objective{TaskType: m.Task, Scoring: withDefaults.Scoring},
		skipBadRows: true,
	}

	if m.Task.SplitsLongTexts() {
		s.SequenceLen = m.rowLength()
		s.ExcessLengthStrategy = ""
	}
	return s
}

// TokenizeEach tokenizes each example without packing, for the evaluation of a language model. Examples are truncated to
// m.Input.MaxLength, or to the context length if that is unset. Plain texts are split into several rows instead.
func TokenizeEach(ctx context.Context, examples []schema.Example, m Evaluated) ([]Tokens, error) {
	settings := m.settings()

	entries := make(exampleSet, len(examples))
	for i, x := range examples {
		entries[i] = newEntry(x)
	}

	t, err := newExampleTokenizer(settings, m.Tokenizer, m.ContextLength, entries)
	if err != nil {
		return nil, err
	}

	tokenize := func(i int) (tokenizedExample, error) {
		tokenized, err := t.tokenize(examples[i], i > 0 && examples[i-1].Continued)
		return tokenized, cmp.Or(t.tok.Err(), err)
	}

	all := make([]Tokens, 0, len(examples))
	err = inParallel(ctx, len(examples), tokenize, func(_ int, tokenized tokenizedExample) error {
		x := tokenized.forEvaluation(m.rowLength(), settings.SequenceLen)
		if m.Task.HasGroups() && tokenized.outcome == dropped {
			x.LeftOut = fmt.Sprintf("longer than %d tokens", settings.SequenceLen)
		}

		if change := t.encoder.forEvaluation; change != nil {
			for i, row := range x.Rows {
				x.Rows[i] = change(t, row)
			}
		}

		all = append(all, x)
		return nil
	})
	return all, err
}

// forEvaluation returns the example's rows, or the reason why it has none. It splits a plain text into rows of rowLength
// tokens. limit is the length to which other examples were truncated.
func (x tokenizedExample) forEvaluation(rowLength, limit int) Tokens {
	if x.outcome == dropped {
		return Tokens{LeftOut: fmt.Sprintf("the answer begins after the first %d tokens", limit)}
	}
	if x.outcome == unusable {
		return Tokens{LeftOut: x.whyUnusable}
	}

	t := Tokens{Cut: x.outcome == truncated || x.rowsTruncated+x.rowsDropped > 0}
	if x.plainText {
		// A last row of one token is left out, because it has nothing to predict.
		text := x.rows[0].Tokens
		for at := 0; at+1 < len(text); at += rowLength {
			t.Rows = append(t.Rows, shard.Example{Tokens: text[at:min(at+rowLength, len(text))]})
		}
	} else {
		t.Rows = x.rows
	}

	if len(t.Rows) == 0 {
		t.LeftOut = "no token has a loss"
	}
	return t
}
