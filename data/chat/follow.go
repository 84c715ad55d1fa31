package chat

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// followPrompt rewrites the row's text so that the last answer directly follows its generation prompt. Some templates
// write a different text before a finished answer. The text is left unchanged if the two cannot be joined.
func (t *chatText) followPrompt(answer string) {
	before, err := t.renderStart(t.n-1, false)
	if err != nil {
		return
	}
	prompt, err := t.renderStart(t.n-1, true)
	if err != nil {
		return
	}

	if !strings.HasPrefix(t.text, prompt) && t.continueTurn(before, prompt) {
		return
	}

	from := 0
	switch tag := t.openTag(prompt); {
	case strings.HasPrefix(t.text, prompt):
		from = len(prompt)
	case !strings.HasPrefix(t.text, before):
		answerAt := strings.LastIndex(t.text, strings.TrimSpace(answer))
		from = endOfCommon(t.text[:max(0, answerAt)], prompt)
	case tag != "":
		from = t.insideBlock(prompt, tag)
	default:
		from = t.afterHeader(prompt)
	}

	if from > 0 {
		t.text = prompt + t.text[from:]
		t.prompt = prompt
	}
}

// continueTurn handles templates that remove the end of the previous turn when the assistant continues, as Gemma 4's does
// after a text with a tool call. For these, it puts the last answer after prompt and returns true. before is the rendered
// text of the earlier messages.
func (t *chatText) continueTurn(before, prompt string) bool {
	opening, extends := strings.CutPrefix(prompt, before)
	if !extends || strings.HasPrefix(t.text, before) {
		return false
	}

	ending, _ := t.afterAnswer()
	answer, continues := strings.CutPrefix(t.text, strings.TrimSuffix(before, ending))
	if !continues {
		return false
	}

	answer, hasOpening := strings.CutPrefix(answer, opening)
	if !hasOpening && opensReasoning(t.ReasoningTags(), opening) {
		prompt = before // The answer would never close the block. The row reports the mismatch.
	}

	t.text = prompt + answer
	t.prompt = prompt
	return true
}

var anyTag = regexp.MustCompile(`<[^<>\s]+>|\[/?[A-Z_]+\]`)

func closingTag(tag string) string { return tag[:1] + "/" + tag[1:] }

// openTag returns the tag at the end of a prompt if it opens a block that the model must close, such as <think>. Otherwise
// it returns "".
func (c *Template) openTag(prompt string) string {
	start := max(0, strings.LastIndexAny(prompt, "<["))
	tag := strings.TrimSpace(prompt[start:])
	if tag == "" || anyTag.FindString(tag) != tag {
		return ""
	}

	closing := closingTag(tag)
	_, isToken := c.tok.ID(closing)
	if isToken || tag == "<think>" || strings.Contains(c.text, closing) {
		return tag
	}
	return ""
}

// insideBlock returns where the text continues the block that prompt opens with tag, or 0 if it never closes that block.
func (t *chatText) insideBlock(prompt, tag string) int {
	beforeTag := strings.TrimRight(prompt[:strings.LastIndex(prompt, tag)], " \n")
	rest, ok := strings.CutPrefix(t.text, beforeTag)
	if !ok {
		return 0
	}

	rest = strings.TrimPrefix(strings.TrimLeft(rest, " \n"), tag)
	block, _, isClosed := strings.Cut(rest, closingTag(tag))
	if !isClosed || strings.Contains(block, tag) {
		return 0
	}
	return len(t.text) - len(rest)
}

// afterHeader returns where the last turn's header ends, if prompt only adds white space or a closed block to it, such as
// an empty thought. Otherwise, or if the answer has such a block of its own, it returns 0.
func (t *chatText) afterHeader(prompt string) int {
	header, err := t.headerOf(t.n-1, Message{Role: "assistant"}, "", t.text)
	if err != nil {
		return 0
	}
	added, ok := strings.CutPrefix(prompt, header)
	if !ok {
		return 0
	}

	added = strings.TrimSpace(added)
	if added == "" {
		return len(header)
	}

	tags := anyTag.FindAllString(added, -1)
	inAnswer := func(tag string) bool { return strings.Contains(t.text[len(header):], tag) }
	endsWithTag := tags != nil && strings.HasSuffix(added, tags[len(tags)-1])
	if !endsWithTag || slices.ContainsFunc(tags, inAnswer) {
		return 0
	}
	return len(header)
}

// encode tokenizes a prefix of the row's text. A prompt that opens a block is tokenized separately. Otherwise the newlines
// of an empty reasoning block would merge into one token, which the model cannot generate after the prompt's newline.
func (t *chatText) encode(text string) []int32 {
	whole := t.tok.Encode(text, nil)
	rest, ok := strings.CutPrefix(text, t.prompt)
	if !ok || t.openTag(t.prompt) == "" {
		return whole
	}

	// Separate encoding changes the text if the tokenizer puts a space before each piece.
	apart := t.tok.Encode(rest, t.tok.Encode(t.prompt, nil))
	if t.tok.Decode(apart) != t.tok.Decode(whole) {
		return whole
	}
	return apart
}

// mismatch returns how the row differs from a generation prompt, or "" if it starts with it.
func (t *chatText) mismatch(prompt string) string {
	if strings.HasPrefix(t.text, prompt) && t.openTag(prompt) == "" {
		return ""
	}

	n, exact := t.tokensBefore(prompt)
	if exact {
		return ""
	}

	n = max(0, n-2) // Show two matching tokens for context.
	return fmt.Sprintf("the generation prompt has %.40q where the example has %.40q",
		t.tok.Decode(t.encode(prompt)[n:]), t.tok.Decode(t.Tokens[n:]))
}

// endOfCommon finds the longest suffix of prompt that occurs near the end of text, and returns the index after it, or 0.
// A few bytes may follow the match, such as the space before an answer.
func endOfCommon(text, prompt string) int {
	const (
		maxDistance = 64
		minLength   = 3
	)

	best := 0
	longest := minLength - 1
	for end := len(text); end >= max(1, len(text)-maxDistance); end-- {

		if n := commonSuffix(text[:end], prompt); n > longest {
			best = end
			longest = n
		}
	}
	return best
}

func commonSuffix(a, b string) (n int) {
	for n < min(len(a), len(b)) && a[len(a)-1-n] == b[len(b)-1-n] {
		n++
	}
	return n
}
