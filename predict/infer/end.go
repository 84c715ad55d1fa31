package infer

import (
	"context"
	"slices"

	"carillon/data/chat"
)

// CountEndings checks whether the model has learned to stop after an answer. It feeds the model each conversation
// up to the end of the last answer, and counts how often the most probable next token is a stop token. This takes
// a single decoding step, however long the answers are. Conversations that do not fit the chat template or the
// context are skipped, and do not count toward total.
func (a *Model) CountEndings(ctx context.Context, conversations []chat.Conversation) (ended, total int, err error) {
	template, err := a.openChat(a.Input)
	if err != nil {
		return 0, 0, err
	}
	stops := template.StopTokens()

	const maskHistory = true // Mark only the last answer's tokens as trained, so that endOfAnswer skips earlier ones.

	var prompts []prompt
	for _, x := range conversations {
		rows, _ := template.Encode(x, maskHistory) // An error leaves no rows, which skips the conversation.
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

// endOfAnswer returns the position of the first stop token among the tokens that the model is trained on, or -1.
func endOfAnswer(row chat.Row, stops []int32) int {
	for i, token := range row.Tokens {
		if row.Trained[i] && slices.Contains(stops, token) {
			return i
		}
	}
	return -1
}
