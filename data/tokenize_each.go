package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/shard"
)

// Tokens is one example as a language model is evaluated on it.
type Tokens struct {
	Rows    []shard.Example // several for a long plain text, and for some conversations
	Cut     bool            // its end is missing
	LeftOut string          // why there are no rows
}

// textRowLength is the length of the rows of a plain text, unless the user has set one.
const textRowLength = 512

// TokenizeEach tokenizes each example on its own, for the evaluation of a language model. spec has the task, the chat
// template and the input format. Examples are truncated at the format's length, or else at limit tokens. Plain texts are
// divided into rows instead.
func TokenizeEach(ctx context.Context, examples []schema.Example, spec job.Spec, tok *tokenizer.Tokenizer, limit int) ([]Tokens, error) {
	f := spec.Input
	spec.SourcePrefix, spec.MaskHistory, spec.TrainOnInputs = f.SourcePrefix, f.MaskHistory, f.TrainOnInputs
	spec.MaxTargetLength = min(f.MaxTargetLength, limit)
	spec.SequenceLen = f.Limit(limit)
	spec.ExcessLengthStrategy = "truncate"
	spec.TruncationSide = f.TruncationSide
	spec.ChatTemplateKwargs = f.ChatTemplateKwargs
	spec.OnBadRow = "skip"
	rowLength := min(limit, cmp.Or(f.MaxLength, textRowLength))
	if spec.TaskType.SplitsLongTexts() {
		spec.SequenceLen = rowLength
		spec.ExcessLengthStrategy = ""
		spec.MLMProbability = f.MLMProbability
		spec.SetTask(spec.TaskType)
	}
	t, err := newExampleTokenizer(spec, tok, limit, examples)
	if err != nil {
		return nil, err
	}
	all := make([]Tokens, 0, len(examples))
	err = t.tokenizeAll(ctx, examples, nil, func(_ schema.Example, tokenized tokenizedExample) error {
		x := tokenized.forEvaluation(rowLength, spec.SequenceLen)
		if spec.TaskType.HasGroups() && tokenized.outcome == dropped {
			x.LeftOut = fmt.Sprintf("longer than %d tokens", spec.SequenceLen)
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

func (x tokenizedExample) forEvaluation(rowLength, limit int) Tokens {
	t := Tokens{Cut: x.outcome == truncated || x.rowsTruncated+x.rowsDropped > 0}
	switch {
	case x.outcome == dropped:
		return Tokens{LeftOut: fmt.Sprintf("the answer begins after the first %d tokens", limit)}
	case x.outcome == unusable:
		return Tokens{LeftOut: errors.Unwrap(x.err).Error()}
	case x.plainText:
		text := x.rows[0].Tokens
		for at := 0; at+1 < len(text); at += rowLength {
			t.Rows = append(t.Rows, shard.Example{Tokens: text[at:min(at+rowLength, len(text))]})
		}
	default:
		t.Rows = x.rows
	}
	if len(t.Rows) == 0 {
		t.LeftOut = "no token has a loss"
	}
	return t
}
