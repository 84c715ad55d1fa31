package chat

import (
	"strings"
	"unicode"

	"carillon/internal/tokenizer"
	"carillon/job"
)

// ReasoningTags returns the tags that the template puts around reasoning, such as <think> and </think>. It returns
// the zero value if the template has none.
func (c *Template) ReasoningTags() job.ReasoningTags { return job.ReasoningTagsIn(c.text) }

// maxTagTokens is an upper bound on the number of tokens in a reasoning tag, or in an empty pair of tags.
const maxTagTokens = 32

func trimStart(text string) string { return strings.TrimLeftFunc(text, unicode.IsSpace) }

// opensReasoning reports whether a prompt ends with the opening tag, so that the model starts with its reasoning.
func opensReasoning(tags job.ReasoningTags, prompt string) bool {
	return tags.Open != "" && strings.HasSuffix(strings.TrimSpace(prompt), tags.Open)
}

// insertsEmptyReasoning reports whether the template has put an empty reasoning block, such as <think></think>, in
// front of the content of m. tokens is the message as the template rendered it.
func (c *Template) insertsEmptyReasoning(m Message, tokens []int32) bool {
	tags := c.ReasoningTags()
	if tags.Close == "" || strings.Contains(m.Content, tags.Close) {
		return false
	}

	start := c.tok.Decode(tokens[:min(len(tokens), maxTagTokens)])
	inside := strings.TrimPrefix(trimStart(start), tags.Open)
	return strings.HasPrefix(trimStart(inside), tags.Close)
}

// ReasoningParser splits generated tokens into the model's reasoning and its answer. It reads tokens rather than
// text, because tags such as </think> may be special tokens, which decoding drops. If the closing tag never comes,
// the answer is empty.
type ReasoningParser struct {
	tok    *tokenizer.Tokenizer
	stream *tokenizer.Stream
	tags   job.ReasoningTags

	part    part
	pending string // decoded text that may still turn out to be a tag, or white space next to one
}

// part is the section of the text that a ReasoningParser is reading.
type part int

const (
	atStart         part = iota
	beforeReasoning      // after the opening tag
	inReasoning
	beforeAnswer // after the closing tag
	inAnswer
)

// NewReasoningParser returns a parser for the tokens that follow a prompt. Without tags, all text is the answer.
func NewReasoningParser(tok *tokenizer.Tokenizer, tags job.ReasoningTags, prompt []int32) *ReasoningParser {
	d := &ReasoningParser{tok: tok, stream: tok.Stream(), tags: tags}

	switch {
	case tags.Open == "":
		d.part = inAnswer
	case opensReasoning(tags, tok.Decode(prompt[max(0, len(prompt)-maxTagTokens):])):
		d.part = beforeReasoning
	}
	return d
}

// Decode returns the reasoning and the answer in a complete sequence of tokens.
func (d *ReasoningParser) Decode(tokens []int32) (reasoning, answer string) {
	var text strings.Builder
	for _, token := range tokens {
		text.WriteString(d.textOf(token))
	}

	d.pending += text.String()
	return d.Flush()
}

// Push adds the next token, and returns any new reasoning and answer text. It holds back text that may be part of a tag.
func (d *ReasoningParser) Push(token int32) (reasoning, answer string) {
	d.pending += d.textOf(token)
	return d.advance()
}

// Flush marks the end of the tokens, and returns the text that Push has held back.
func (d *ReasoningParser) Flush() (reasoning, answer string) {
	d.pending += d.stream.Flush()
	reasoning, answer = d.advance()

	rest := d.take(len(d.pending))
	if d.part == inReasoning {
		return reasoning + strings.TrimRightFunc(rest, unicode.IsSpace), ""
	}
	return reasoning, answer + rest
}

// textOf feeds the next token to the decoder, and returns the new text. It omits special tokens other than the
// reasoning tags.
func (d *ReasoningParser) textOf(token int32) string {
	name := d.tok.Token(token)
	isTag := name == d.tags.Close || strings.HasPrefix(d.tags.Open, name)

	if isTag && d.tok.IsSpecial(token) {
		return d.stream.Flush() + name
	}
	return d.stream.Push(token)
}

// advance consumes as much pending text as can already be assigned to the reasoning or the answer.
func (d *ReasoningParser) advance() (reasoning, answer string) {
	for {
		switch d.part {
		case atStart:
			rest, opens := strings.CutPrefix(trimStart(d.pending), d.tags.Open)
			switch {
			case opens:
				d.pending = rest
				d.part = beforeReasoning
			case strings.HasPrefix(d.tags.Open, rest):
				return "", "" // Wait for more text, which may complete the opening tag.
			default:
				d.part = inAnswer
			}

		case beforeReasoning, beforeAnswer:
			d.pending = trimStart(d.pending)
			if d.pending == "" {
				return reasoning, ""
			}
			d.part++ // Move on to inReasoning or inAnswer.

		case inReasoning:
			thought, rest, closes := strings.Cut(d.pending, d.tags.Close)
			if !closes {
				certain := strings.TrimRightFunc(withoutPartialTag(thought, d.tags.Close), unicode.IsSpace)
				return d.take(len(certain)), ""
			}

			reasoning = strings.TrimRightFunc(thought, unicode.IsSpace)
			d.pending = rest
			d.part = beforeAnswer

		case inAnswer:
			return reasoning, d.take(len(d.pending))
		}
	}
}

// take removes and returns the first n pending bytes.
func (d *ReasoningParser) take(n int) string {
	text := d.pending[:n]
	d.pending = d.pending[n:]
	return text
}

// withoutPartialTag removes an incomplete tag, such as "</thi", from the end of text.
func withoutPartialTag(text, tag string) string {
	for n := len(tag); n > 0; n-- {
		if rest, ok := strings.CutSuffix(text, tag[:n]); ok {
			return rest
		}
	}
	return text
}
