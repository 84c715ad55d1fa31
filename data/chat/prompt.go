package chat

import (
	"errors"
	"slices"
	"strings"
)

// Prompt returns the tokens of a conversation followed by the generation prompt. If the conversation is a single
// message that is already formatted, such as "[INST] Hi [/INST]", the template is not applied a second time.
func (c *Template) Prompt(x Conversation) ([]int32, error) {
	if len(x.Messages) == 0 {
		return nil, errors.New("there are no messages")
	}

	c = c.forConversation(x)
	if len(x.Messages) == 1 && c.isFormatted(x) {
		return c.tok.Encode(c.renderFormatted(x.Messages), nil), nil
	}

	text, err := c.render(c.complete(x).Messages, x.Tools, addGenerationPrompt)
	return c.tok.Encode(text, nil), err
}

// StopTokens returns the tokens that end an answer: the tokenizer's stop tokens and the template's end-of-turn token.
func (c *Template) StopTokens() []int32 {
	stops := c.tok.StopTokens()
	if end, ok := c.EndOfTurn(); ok && !slices.Contains(stops, end) {
		stops = append(stops, end)
	}
	return stops
}

// EndOfTurn returns the special token that the template writes after an answer of the
// assistant. ok is false if plain text ends the turn.
func (c *Template) EndOfTurn() (token int32, ok bool) {
	after, _ := c.afterAnswer()
	for _, id := range c.tok.Encode(after, nil) {
		if c.tok.IsSpecial(id) {
			return id, true
		}
	}
	return 0, false
}

// afterAnswer returns what the template writes after an answer, such as "<|im_end|>\n". ok is false if the template
// fails on a simple test conversation, or omits its answer.
func (c *Template) afterAnswer() (after string, ok bool) {
	const answer = "carillon"
	text, err := c.render([]Message{{Role: "user", Content: "bells"}, {Role: "assistant", Content: answer}}, nil, noGenerationPrompt)
	if err != nil {
		return "", false
	}

	at := strings.LastIndex(text, answer)
	if at < 0 {
		return "", false
	}
	return text[at+len(answer):], true
}
