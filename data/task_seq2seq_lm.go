package data

import (
	"cmp"
	"errors"
	"fmt"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
)

// In a sequence-to-sequence model, the encoder reads the source or prompt. The whole target or completion has a loss,
// including its end-of-text token. Source and target keep their closing special tokens when they are truncated.
func init() {
	addEncoder(tasks.Seq2SeqLM, encoder{
		types:          []string{schema.TypeSeq2Seq, schema.TypePromptCompletion, schema.TypeAlpaca},
		encoderDecoder: true,
		check:          func(t *exampleTokenizer, _ map[string]bool) error { return t.checkEOS() },
		encode:         encodeSeq2Seq,
		count:          countSeq2Seq,
		completeInfo:   setDecoderStart,
		preview:        previewSeq2Seq,
		describe:       describeSeq2Seq,
	})
}

func encodeSeq2Seq(t *exampleTokenizer, x schema.Example, _ bool) (tokenizedExample, error) {
	source := t.tok.Encode(t.settings.format().WithSourcePrefix(x.Prompt), nil)
	target := t.tok.Encode(x.Completion, nil)
	out := tokenizedExample{fullLen: max(len(source)+t.single.len(), len(target)+t.targetTokens().len())}

	tokens, sourceOutcome, err := t.truncateText(x, source, t.single, t.settings.SequenceLen, "sequence_len", t.settings.TruncationSide)
	if err != nil {
		return out, err
	}
	if sourceOutcome == dropped {
		out.outcome = dropped
		return out, nil
	}

	maxTarget := cmp.Or(t.settings.MaxTargetLength, t.settings.SequenceLen)
	labels, targetOutcome, err := t.truncateText(x, target, t.targetTokens(), maxTarget, "max_target_length", job.TruncateRight)
	if err != nil {
		return out, err
	}

	out.onlyTarget = sourceOutcome == kept && targetOutcome != kept
	out.sourceAndTarget = sourceOutcome == truncated && targetOutcome == truncated
	out.outcome = max(sourceOutcome, targetOutcome)
	if out.outcome != dropped {
		out.rows = []shard.Example{{Tokens: tokens, Labels: labels}}
	}
	return out, nil
}

// targetTokens returns the special tokens around the decoder's target, which always end with EOS.
func (t *exampleTokenizer) targetTokens() specialTokens {
	return specialTokens{before: t.single.before, after: t.appendEOS(nil, 0)}
}

// truncateText adds the special tokens to ids. If the result would exceed maxLen, the text is truncated or dropped, as
// excess_length_strategy says. key is the recipe key of maxLen, for the error message.
func (t *exampleTokenizer) truncateText(
	x schema.Example, ids []int32, special specialTokens, maxLen int, key string, side job.TruncationSide,
) ([]int32, outcome, error) {
	result, err := t.checkLength(x, len(ids)+special.len(), maxLen, key)
	if err != nil {
		return nil, result, err
	}

	if result == dropped {
		return nil, result, nil
	}
	if result == truncated {
		ids = side.Truncate(ids, maxLen-special.len())
	}

	tokens, _ := special.wrap(ids, nil)
	return tokens, result, nil
}

func countSeq2Seq(r *Report, x schema.Example, tokenized tokenizedExample) {
	r.LongestTarget = max(r.LongestTarget, len(tokenized.rows[0].Labels))
	countAnswer(r, x, tokenized)
}

func setDecoderStart(info *shard.Info, tok *tokenizer.Tokenizer) error {
	start, ok := tok.PAD() // T5's decoder starts with the padding token.
	if !ok {
		return errors.New("the base model has no pad_token, which its decoder starts with: add it to its tokenizer_config.json")
	}
	info.DecoderStart = start
	return nil
}

func previewSeq2Seq(t *Tokenized, _ int, p *PreviewRow) {
	p.Target = spansOf(t.tok, p.Labels, func(int) bool { return true })
}

func describeSeq2Seq(r Report) description {
	return description{
		trained:  fmt.Sprintf("targets of %d tokens, the longest %d", r.TrainedTokens, r.LongestTarget),
		warnings: emptyAnswerWarnings(r),
	}
}
