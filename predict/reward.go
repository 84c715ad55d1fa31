package predict

import (
	"cmp"
	"context"
	"fmt"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/shard"
)

// rewardPredictor runs a reward model. It scores each input's Text2 as the answer to the prompt in Text.
type rewardPredictor struct{ relevancePredictor }

func (rewardPredictor) predict(ctx context.Context, m *Model, inputs []schema.Input, _ Options) (all []Prediction, _ error) {
	examples := make([]schema.Example, len(inputs))
	for i, in := range inputs {
		x := schema.Example{Type: schema.TypePreference, From: in.From, Kwargs: in.Conversation.Kwargs}
		x.Prompt, x.Messages = in.Prompt(m.Input)
		examples[i] = x.WithAnswer(chat.Message{Role: "assistant", Content: in.Text2})
	}

	rewards, leftOut, err := Rewards(ctx, m, examples)
	if err != nil {
		return nil, err
	}

	for _, reason := range leftOut {
		p := Prediction{LeftOut: reason}
		if reason == "" {
			p.Value = rewards[0][0]
			rewards = rewards[1:]
		}
		all = append(all, p)
	}
	return all, nil
}

// Rewards returns a reward model's output for each answer of the examples, as [answers][1]. Unusable examples are
// skipped, and have no entry in rewards. leftOut[i] is the reason why example i was skipped, or "" if it was scored.
func Rewards(ctx context.Context, m *Model, examples []schema.Example) (rewards [][]float64, leftOut []string, err error) {
	h := m.head.(*tokenHead)
	groups, leftOut, err := TokenizeGroups(ctx, m, examples, cmp.Or(h.maxTokens, h.context))
	if err != nil {
		return nil, nil, err
	}
	if groups == nil {
		return nil, leftOut, nil
	}

	var rows []shard.Example
	for _, g := range groups {
		rows = append(rows, g.Rows(m.Task)...)
	}

	rewards = make([][]float64, len(rows))
	var badOutput error
	err = h.eachRow(ctx, m.Env(), rows, func(i int, values []float32, _ int) {
		rewards[i] = h.finish(values)
		if notFinite(float64(values[0])) {
			badOutput = fmt.Errorf("%s gives the score %v; expected a finite number", m.Name, values[0])
		}
	})
	if err != nil {
		return nil, nil, err
	}
	return rewards, leftOut, badOutput
}
