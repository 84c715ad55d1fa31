package chat

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// followPrompt puts the last answer after its generation prompt, if the template writes something else before the answer
// once it is there. If they do not fit together, the text stays as it is.
func (t *chatText) followPrompt(answer string) {
	before, errBefore := t.renderStart(t.n-1, false)
	prompt, err := t.renderStart(t.n-1, true)
	if errBefore != nil || err != nil {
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

// continueTurn is followPrompt for a template that removes the end of the previous turn once the assistant goes on, as
// Gemma 4's does after a text with a tool call. before is the text of the earlier messages. It reports whether that is the case.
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
	tag := strings.TrimSpace(prompt[max(0, strings.LastIndexAny(prompt, "<[")):])
	if tag == "" || anyTag.FindString(tag) != tag {
		return ""
	}
	if _, isToken := c.tok.ID(closingTag(tag)); isToken || tag == "<think>" || strings.Contains(c.text, closingTag(tag)) {
		return tag
	}
	return ""
}

// insideBlock returns where the text continues the block that prompt opens with tag, or 0 if it never closes that block.
func (t *chatText) insideBlock(prompt, tag string) int {
	rest, ok := strings.CutPrefix(t.text, strings.TrimRight(prompt[:strings.LastIndex(prompt, tag)], " \n"))
	rest = strings.TrimPrefix(strings.TrimLeft(rest, " \n"), tag)
	if block, _, isClosed := strings.Cut(rest, closingTag(tag)); !ok || !isClosed || strings.Contains(block, tag) {
		return 0
	}
	return len(t.text) - len(rest)
}

// afterHeader returns where the last turn's header ends, if prompt only adds white space or a closed block to it, such as
// an empty thought. Otherwise, or if the answer has such a block of its own, it returns 0.
func (t *chatText) afterHeader(prompt string) int {
	header, err := t.headerOf(t.n-1, Message{Role: "assistant"}, "", t.text)
	added, ok := strings.CutPrefix(prompt, header)
	if err != nil || !ok {
		return 0
	}
	added = strings.TrimSpace(added)
	tags := anyTag.FindAllString(added, -1)
	inAnswer := func(tag string) bool { return strings.Contains(t.text[len(header):], tag) }
	if added != "" && (tags == nil || !strings.HasSuffix(added, tags[len(tags)-1]) || slices.ContainsFunc(tags, inAnswer)) {
		return 0
	}
	return len(header)
}

// encode tokenizes the start of the row's text. A prompt that opens a block keeps its own tokens: the newlines of an empty
// thought would otherwise become one token, which the model cannot generate after the first newline.
func (t *chatText) encode(text string) []int32 {
	whole := t.tok.Encode(text, nil)
	rest, ok := strings.CutPrefix(text, t.prompt)
	if !ok || t.openTag(t.prompt) == "" {
		return whole
	}
	if apart := t.tok.Encode(rest, t.tok.Encode(t.prompt, nil)); t.tok.Decode(apart) == t.tok.Decode(whole) {
		return apart
	}
	return whole // the tokenizer puts a space before each text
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
	n = max(0, n-2) // for context
	return fmt.Sprintf("the generation prompt has %.40q where the example has %.40q",
		t.tok.Decode(t.encode(prompt)[n:]), t.tok.Decode(t.Tokens[n:]))
}

// endOfCommon returns where the longest piece of text ends that also ends prompt. Between it and the
// end of text are only a few bytes, such as the space before an answer.
func endOfCommon(text, prompt string) int {
	const near, enough = 64, 3
	best := 0
	longest := enough - 1
	for end := len(text); end >= max(1, len(text)-near); end-- {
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
