package eval

import (
	"context"
	"fmt"

	"carillon/data/chat"
	"carillon/predict"
)

// checkedEndings is the maximum number of conversations that EndingWarning checks. One would not be enough,
// because even a good model does not predict a stop token after every reference answer.
const checkedEndings = 8

// EndingWarning returns a warning if a chat model has not learned to emit a stop token, and otherwise "". r is the
// model's evaluation. The loss hardly shows this fault, because the stop token is only one token of many.
func EndingWarning(ctx context.Context, m *predict.Model, r *Result) (string, error) {
	if !m.Input.IsChat() || !m.Task.Generates() {
		return "", nil
	}

	var conversations []chat.Conversation
	for _, o := range r.measured() {
		if o.Answered && !o.Prediction.AnswerTruncated {
			return "", nil
		}

		// This record has no generated answer, or one that was cut off at the token limit. That proves nothing,
		// because the answer may just be long. Test instead whether the model predicts a stop token after the
		// reference answer.
		if _, _, reference, _ := o.Example.Question(); reference != "" && len(conversations) < checkedEndings {
			conversations = append(conversations, o.Example.Conversation())
		}
	}

	ended, read, err := m.Network.CountEndings(ctx, conversations)
	if err != nil {
		return "", err
	}
	if ended > 0 || read == 0 {
		return "", nil
	}

	return fmt.Sprintf("the model does not end its answers: it would go on after each reference answer that was tried (%d); "+
		"train for more steps, or start from an instruction-tuned model", read), nil
}
