package chat

import (
	"errors"
	"slices"
	"strings"
)

// Prompt returns the tokens of a conversation and the generation prompt: the model's
// answer follows. A single message that is a formatted prompt already stays as it is.
func (c *Template) Prompt(x Conversation) ([]int32, error) {
	if len(x.Messages) == 0 {
		return nil, errors.New("there are no messages")
	}

	if len(x.Messages) == 1 && c.isFormatted(x) {
		return c.tok.Encode(c.renderFormatted(x.Messages), nil), nil
	}

	text, err := c.render(c.complete(x).Messages, x.Tools, true)
	return c.tok.Encode(text, nil), err
}

// StopTokens returns the tokens that end an answer: the model's own, and the end of a turn.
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

// afterAnswer returns what the template writes after an answer. ok is false if it writes no answer to a plain question.
func (c *Template) afterAnswer() (after string, ok bool) {
	const answer = "carillon"
	text, err := c.render([]Message{{Role: "user", Content: "bells"}, {Role: "assistant", Content: answer}}, nil, false)
	if err != nil {
		return "", false
	}

	at := strings.LastIndex(text, answer)
	if at < 0 {
		return "", false
	}
	return text[at+len(answer):], true
}
