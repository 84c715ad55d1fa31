package eval

import (
	"context"
	"fmt"

	"carillon/data/chat"
	"carillon/predict"
)

// checkedEndings is the maximum number of conversations that EndingWarning checks. One would not be enough,
// because even a good model continues after some reference answers.
const checkedEndings = 8

// EndingWarning returns a warning if a model that was tuned on conversations does not end its answers, and
// otherwise "". r is the model's evaluation. The loss hardly shows this fault, because the end of an answer is
// one token of many.
func EndingWarning(ctx context.Context, m *predict.Model, r *Result) (string, error) {
	if !m.Input.IsChat() || !m.Task.Generates() {
		return "", nil
	}

	var conversations []chat.Conversation
	for _, o := range r.measured() {
		if o.Answered && !o.Prediction.AnswerTruncated {
			return "", nil
		}

		// An answer may have been cut only because it is long, so the references decide.
		if _, _, reference, _ := o.Example.Question(); reference != "" && len(conversations) < checkedEndings {
			conversations = append(conversations, chat.Conversation{Messages: o.Example.Messages, Tools: o.Example.Tools})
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
		"train for more steps, start from an instruction-tuned model, or give a new adapter lora.modules_to_save: [lm_head]", read), nil
}
