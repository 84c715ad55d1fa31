package chat

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// followPrompt rewrites the row's text so that the last answer directly follows its generation prompt, as it will at
// inference. This is necessary because some templates write one header before a finished answer, and a different one
// as the generation prompt. The text is left unchanged if the start of the answer cannot be found.
func (t *chatText) followPrompt(answer string) {
	history, err := t.renderStart(t.n-1, noGenerationPrompt)
	if err != nil {
		return
	}
	prompt, err := t.renderStart(t.n-1, addGenerationPrompt)
	if err != nil {
		return
	}

	if strings.HasPrefix(t.text, prompt) {
		t.prompt = prompt
		return
	}

	if turnPrompt, turn, ok := t.splitContinuedTurn(history, prompt); ok {
		t.text = turnPrompt + turn
		t.prompt = turnPrompt
		return
	}

	if from := t.answerStart(history, prompt, answer); from > 0 {
		t.text = prompt + t.text[from:]
		t.prompt = prompt
	}
}

// answerStart returns the offset at which the last answer starts in a row whose text does not begin with prompt, or 0 if
// it cannot be found. history is the rendered text of the earlier messages, and prompt is the same with the generation prompt.
func (t *chatText) answerStart(history, prompt, answer string) int {
	if !strings.HasPrefix(t.text, history) {
		// The template renders the earlier messages differently once the answer follows, so the texts cannot be aligned
		// from their start. Look for the end of the prompt just before the answer instead.
		answerAt := strings.LastIndex(t.text, strings.TrimSpace(answer))
		return endOfCommon(t.text[:max(0, answerAt)], prompt)
	}

	if tag := t.openTag(prompt); tag != "" {
		return t.insideBlock(prompt, tag)
	}
	return t.afterHeader(prompt)
}

// splitContinuedTurn handles templates that merge the last answer into the assistant's previous turn, by omitting the text
// that would end that turn. Gemma 4's template does so after a message that has both text and a tool call. At inference,
// however, the previous turn has been ended when the model starts to answer, so the row must separate the two again.
//
// history is the rendered text of the earlier messages, and prompt is the same with the generation prompt. The row's text
// should become turnPrompt + answer. ok is false if the template has not merged the turns.
func (t *chatText) splitContinuedTurn(history, prompt string) (turnPrompt, answer string, ok bool) {
	generationPrompt, promptExtendsHistory := strings.CutPrefix(prompt, history)
	if !promptExtendsHistory || strings.HasPrefix(t.text, history) {
		return "", "", false
	}

	endOfTurn, _ := t.afterAnswer()
	rest, isMerged := strings.CutPrefix(t.text, strings.TrimSuffix(history, endOfTurn))
	if !isMerged {
		return "", "", false
	}

	answer, hasGenerationPrompt := strings.CutPrefix(rest, generationPrompt)
	if !hasGenerationPrompt && opensReasoning(t.ReasoningTags(), generationPrompt) {
		// The generation prompt opens a reasoning block that the answer would never close. So let the answer follow the
		// earlier messages directly. The row then differs from the prompt at inference, which Row.Mismatch will report.
		return history, answer, true
	}
	return prompt, answer, true
}

// anyTag matches a tag such as <think>, <|im_end|> or [/INST].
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

// insideBlock handles a prompt that ends with an opening tag, such as <think>. It returns the offset in the row's
// text at which the block's content starts, or 0 if the text never closes the block.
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

// afterHeader handles a generation prompt that is the usual assistant header plus white space or a closed block, as in
// "<|assistant|><think></think>". It returns the offset at which the last answer's header ends in the row's text. It
// returns 0 for any other prompt, and if the answer already contains one of the block's tags.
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

// encode tokenizes a prefix of the row's text. If the prompt opens a block, the prompt and the rest are tokenized
// separately. Otherwise the newlines in "<think>\n\n</think>" would merge into one token, which the model cannot
// generate after a prompt that ends with "<think>\n".
func (t *chatText) encode(text string) []int32 {
	whole := t.sections.Encode(text)
	rest, ok := strings.CutPrefix(text, t.prompt)
	if !ok || t.openTag(t.prompt) == "" {
		return whole
	}

	// Some tokenizers prepend a space to each text that they encode, which here would insert a space after the prompt.
	// If the two parts decode to a different text, use the tokens of the whole text after all.
	apart := t.tok.Encode(rest, t.tok.Encode(t.prompt, nil))
	if t.tok.Decode(apart) != t.tok.Decode(whole) {
		return whole
	}
	return apart
}

// mismatch describes how the start of the row differs from a generation prompt. It returns "" if they match.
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

// endOfCommon locates the end of prompt in a text that matches only the prompt's last part, such as "[/INST]". It finds the
// longest suffix of prompt that occurs near the end of text, and returns the offset in text after it, or 0 if there is none.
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
