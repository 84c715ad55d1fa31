package data

import (
	"errors"
	"fmt"
	"slices"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/shard"
)

// tokenizeText tokenizes a text, or a chunk of one. All tokens have a loss. rowBuilder
// cuts it, so it is never too long.
func (t *exampleTokenizer) tokenizeText(x schema.Example, continues bool) tokenizedExample {
	var out tokenizedExample
	if continues {
		out.Tokens = t.tok.EncodeAfter(x.Text, nil)
	} else {
		out.Tokens = t.encodeStart(x.Text)
	}
	if !x.Continued {
		out.Tokens = t.appendEOS(out.Tokens)
	}
	return out
}

// tokenizePair tokenizes prompt and completion. The loss is on the completion and the end
// of text. The two are tokenized separately, so that no token belongs to both.
func (t *exampleTokenizer) tokenizePair(x schema.Example, prompt string) (tokenizedExample, error) {
	tokens := t.encodeStart(prompt)
	from := len(tokens)
	if prompt == "" {
		tokens = t.encodeStart(x.Completion)
	} else {
		tokens = t.tok.EncodeAfter(x.Completion, tokens)
	}
	tokens = t.appendEOS(tokens)
	labels := append([]int32(nil), tokens...)
	if !t.spec.TrainOnInputs {
		for i := range from {
			labels[i] = shard.Ignore
		}
	}
	return t.truncate(x, tokens, labels)
}

// encodeStart tokenizes the text at the start of an example, after the tokenizer's special tokens, such as <s>.
// They are not doubled if the text has them, as one that a chat template has written.
func (t *exampleTokenizer) encodeStart(text string) []int32 {
	return t.single.start(t.tok.Encode(text, nil))
}

// tokenizeChat tokenizes a conversation. The loss is on the assistant's answers. The
// template writes all special tokens. Some conversations become several examples (see
// chat.Template.Encode), of which those that are too long may be left out.
func (t *exampleTokenizer) tokenizeChat(x schema.Example) (tokenizedExample, error) {
	rows, err := t.chat.Encode(chat.Conversation{Messages: x.Messages, Tools: x.Tools}, t.spec.MaskHistory)
	if err != nil {
		return t.skipOrFail(x, err)
	}
	if len(rows) == 0 {
		return t.skipOrFail(x, fmt.Errorf("no token to train on: chat template %s writes no answer of the assistant", t.chat.Name()))
	}
	all := tokenizedExample{outcome: dropped}
	for _, row := range rows {
		one, err := t.truncate(x, row.Tokens, t.chatLabels(row))
		if err != nil || len(rows) == 1 {
			return one, err
		}
		if one.outcome == unusable {
			continue
		}
		if one.outcome != kept {
			all.fullLen = max(all.fullLen, one.fullLen)
		}
		if one.outcome == dropped {
			all.chunksDropped++
			continue
		}
		if one.outcome == truncated {
			all.chunksTruncated++
		}
		all.chunks = append(all.chunks, one.Example)
		all.outcome = kept
	}
	return all, nil
}

func (t *exampleTokenizer) chatLabels(row chat.Row) []int32 {
	labels := slices.Clone(row.Tokens)
	for i := range labels {
		if !row.Trained[i] && (!t.spec.TrainOnInputs || row.Excluded[i]) {
			labels[i] = shard.Ignore
		}
	}
	return labels
}

// appendEOS appends the tokenizer's closing special tokens, and an end of text unless
// there is one.
func (t *exampleTokenizer) appendEOS(tokens []int32) []int32 {
	tokens = append(tokens, t.single.after...)
	if n := len(tokens); n == 0 || tokens[n-1] != t.eos {
		tokens = append(tokens, t.eos)
	}
	return tokens
}

// truncate cuts or drops an example that is too long, as the recipe says. It also drops
// an example that has no token with a loss after the cut.
func (t *exampleTokenizer) truncate(x schema.Example, tokens, labels []int32) (tokenizedExample, error) {
	maxLen := t.spec.SequenceLen
	out := tokenizedExample{Example: shard.Example{Tokens: tokens, Labels: labels, Validation: x.Validation}, fullLen: len(tokens)}
	var err error
	if out.outcome, err = t.checkLength(x, out.fullLen, maxLen, "sequence_len"); out.outcome == dropped {
		return out, err
	}
	out.Tokens, out.Labels = tokens[:min(len(tokens), maxLen)], labels[:min(len(labels), maxLen)]
	switch {
	case hasTrainedToken(out.Labels):
		return out, nil
	case out.outcome == truncated:
		out.outcome = dropped
		return out, nil
	}
	return t.skipOrFail(x, errors.New("no token to train on"))
}

// hasTrainedToken reports whether any label has a loss. The first never has one, because
// nothing comes before it.
func hasTrainedToken(labels []int32) bool {
	for _, l := range labels[min(1, len(labels)):] {
		if l != shard.Ignore {
			return true
		}
	}
	return false
}

// checkLength returns kept for an example of n tokens if key allows as many. Otherwise
// excess_length_strategy decides between truncated and dropped.
func (t *exampleTokenizer) checkLength(x schema.Example, n, maxLen int, key string) (outcome, error) {
	if n <= maxLen {
		return kept, nil
	}
	switch t.spec.ExcessLengthStrategy {
	case "truncate":
		return truncated, nil
	case "drop":
		return dropped, nil
	case "error":
		return dropped, fmt.Errorf("%s: %d tokens, more than %s %d", x.From, n, key, maxLen)
	}
	return dropped, fmt.Errorf("excess_length_strategy %q: expected drop, truncate or error", t.spec.ExcessLengthStrategy)
}

// skipOrFail handles an unusable example as on_bad_row says: it is skipped, or an error.
func (t *exampleTokenizer) skipOrFail(x schema.Example, why error) (tokenizedExample, error) {
	err := fmt.Errorf("%s: %w", x.From, why)
	if t.spec.OnBadRow != "skip" {
		return tokenizedExample{}, err
	}
	return tokenizedExample{outcome: unusable, err: err}, nil
}
