package data

import (
	"fmt"
	"slices"
	"strings"

	"carillon/internal/tokenizer"
	"carillon/job/tasks"
)

// specialTokens are the tokens that a tokenizer adds around texts, such as <s>, [CLS],
// [SEP] and </s>. A pair of texts a and b is laid out as: before, a, between, b, after.
type specialTokens struct{ before, between, after []int32 }

// These ids are in no vocabulary. They stand in for texts, to find out where a tokenizer puts its special tokens.
const (
	firstPlaceholder  = -1
	secondPlaceholder = -2
)

// specialTokensOfText returns the special tokens around a single text.
func specialTokensOfText(tok *tokenizer.Tokenizer) specialTokens {
	ids := tok.AddSpecialTokens([]int32{firstPlaceholder}, nil)
	a := slices.Index(ids, firstPlaceholder)
	return specialTokens{before: ids[:a:a], after: ids[a+1:]}
}

// specialTokensOfPair returns the special tokens around and between two texts.
func specialTokensOfPair(tok *tokenizer.Tokenizer) specialTokens {
	ids := tok.AddSpecialTokensToPair([]int32{firstPlaceholder}, []int32{secondPlaceholder})
	a := slices.Index(ids, firstPlaceholder)
	b := slices.Index(ids, secondPlaceholder)
	return specialTokens{before: ids[:a:a], between: ids[a+1 : b : b], after: ids[b+1:]}
}

// start prepends the opening special tokens, such as <s>, unless the text already begins with them.
func (s specialTokens) start(text []int32) []int32 {
	if n := len(s.before); n <= len(text) && slices.Equal(text[:n], s.before) {
		return text
	}
	return append(slices.Clone(s.before), text...)
}

// len returns the number of special tokens.
func (s specialTokens) len() int { return len(s.before) + len(s.between) + len(s.after) }

// wrap returns one or two texts with their special tokens, and the index where the second
// text starts.
func (s specialTokens) wrap(a, b []int32) (tokens []int32, second int) {
	tokens = make([]int32, 0, s.len()+len(a)+len(b))
	tokens = append(tokens, s.before...)
	tokens = append(tokens, a...)
	tokens = append(tokens, s.between...)

	second = len(tokens)
	tokens = append(tokens, b...)
	tokens = append(tokens, s.after...)
	return tokens, second
}

// appendEOS ends the answer in tokens[from:] with the tokenizer's closing special tokens and an EOS token. The prompt,
// tokens[:from], is never changed.
//
// Data that was formatted with a chat template may already end with EOS and white space, as in "</s>\n". In that case
// appendEOS appends nothing, and removes the white space.
func (t *exampleTokenizer) appendEOS(tokens []int32, from int) []int32 {
	for i := len(tokens) - 1; i >= from; i-- {
		if tokens[i] == t.eos {
			return tokens[:i+1]
		}
		if strings.TrimSpace(t.tok.Decode(tokens[i:i+1])) != "" {
			break
		}
	}

	tokens = append(tokens, t.single.after...)
	if n := len(tokens); n == 0 || tokens[n-1] != t.eos {
		tokens = append(tokens, t.eos)
	}
	return tokens
}

// checkEOS returns an error if the tokenizer has no EOS token, which appendEOS needs.
func (t *exampleTokenizer) checkEOS() error {
	if t.eos >= 0 {
		return nil
	}
	return fmt.Errorf("the base model has no end-of-text token: add eos_token to its tokenizer_config.json; "+
		"an encoder such as BERT cannot generate text, only learn classes, numbers or task_type: %s", tasks.MaskedLM)
}
