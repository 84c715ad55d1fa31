package infer

import (
	"context"
	"slices"

	"carillon/data/chat"
)

// CountEndings checks whether the model ends its turns. It feeds the model each conversation up to the end of the
// last answer, and counts how often the most probable next token is a stop token. read is the number of
// conversations checked, without those that do not fit the chat template or the context. Unlike generating the
// answers, this takes a single step, however long they are.
func (a *Model) CountEndings(ctx context.Context, conversations []chat.Conversation) (ended, read int, err error) {
	template, err := a.openChat(a.Input)
	if err != nil {
		return 0, 0, err
	}
	stops := template.StopTokens()

	var prompts []prompt
	for _, x := range conversations {
		rows, _ := template.Encode(x, true) // A conversation that does not fit has no rows.
		for _, row := range rows {
			if end := endOfAnswer(row, stops); end > 0 && end < a.Context() {
				prompts = append(prompts, prompt{tokens: row.Tokens[:end], stops: stops})
			}
		}
	}
	if prompts == nil {
		return 0, 0, nil
	}

	answers, err := a.generate(ctx, prompts, GenerationConfig{MaxNewTokens: 1})
	if err != nil {
		return 0, 0, err
	}

	for _, answer := range answers {
		if !answer.Cut {
			ended++
		}
	}
	return ended, len(answers), nil
}

// endOfAnswer returns the position of the first stop token with a loss, or -1.
func endOfAnswer(row chat.Row, stops []int32) int {
	for i, token := range row.Tokens {
		if row.Trained[i] && slices.Contains(stops, token) {
			return i
		}
	}
	return -1
}
