package data

import (
	"cmp"

	"carillon/data/schema"
)

// tokenizeSeq2Seq tokenizes a source for the encoder and a target for the decoder. The
// loss is on the target. Both keep their closing special tokens when they are truncated.
func (t *exampleTokenizer) tokenizeSeq2Seq(x schema.Example) (tokenizedExample, error) {
	source := t.tok.Encode(t.spec.SourcePrefix+x.Prompt, nil)
	target := t.tok.Encode(x.Completion, nil)
	out := tokenizedExample{fullLen: max(len(source)+t.single.len(), len(target)+t.targetTokens().len())}
	out.Validation = x.Validation
	var err error
	if out.Tokens, out.outcome, err = t.truncateText(x, source, t.single, t.spec.SequenceLen, "sequence_len"); out.outcome == dropped {
		return out, err
	}
	maxTarget := cmp.Or(t.spec.MaxTargetLength, t.spec.SequenceLen)
	labels, targetOutcome, err := t.truncateText(x, target, t.targetTokens(), maxTarget, "max_target_length")
	out.onlyTarget = out.outcome == kept && targetOutcome != kept
	out.Labels, out.outcome = labels, max(out.outcome, targetOutcome)
	return out, err
}

// targetTokens returns the special tokens around a target. The last one is an end of
// text.
func (t *exampleTokenizer) targetTokens() specialTokens {
	return specialTokens{before: t.single.before, after: t.appendEOS(nil)}
}

// truncateText adds special tokens to ids, and truncates or drops them if there are more
// than maxLen.
func (t *exampleTokenizer) truncateText(x schema.Example, ids []int32, special specialTokens, maxLen int, key string) ([]int32, outcome, error) {
	result, err := t.checkLength(x, len(ids)+special.len(), maxLen, key)
	switch result {
	case dropped:
		return nil, result, err
	case truncated:
		ids = ids[:max(0, maxLen-special.len())]
	}
	tokens, _ := special.wrap(ids, nil)
	return tokens, result, nil
}
