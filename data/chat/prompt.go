package chat

import (
	"errors"
	"strings"
)

// Prompt returns the tokens of a conversation and the generation prompt: the model's
// answer follows.
func (c *Template) Prompt(x Conversation) ([]int32, error) {
	if len(x.Messages) == 0 {
		return nil, errors.New("there are no messages")
	}
	text, err := c.render(c.mergeSystem(x.Messages), x.Tools, true)
	return c.tok.Encode(text, nil), err
}

// EndOfTurn returns the special token that the template writes after an answer of the
// assistant. ok is false if plain text ends the turn.
func (c *Template) EndOfTurn() (token int32, ok bool) {
	const answer = "carillon"
	text, err := c.render([]Message{{Role: "user", Content: "bells"}, {Role: "assistant", Content: answer}}, nil, false)
	at := strings.LastIndex(text, answer)
	if err != nil || at < 0 {
		return 0, false
	}
	for _, id := range c.tok.Encode(text[at+len(answer):], nil) {
		if c.tok.IsSpecial(id) {
			return id, true
		}
	}
	return 0, false
}
