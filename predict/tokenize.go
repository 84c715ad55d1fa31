package predict

import (
	"context"
	"fmt"

	"carillon/data"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/shard"
)

// Tokenize tokenizes examples with their answers, as the model's training would.
func Tokenize(ctx context.Context, m *Model, examples []schema.Example) ([]data.Tokens, error) {
	return data.TokenizeEach(ctx, examples, m.Evaluated())
}

// Evaluated describes how a language model reads the examples of an evaluation.
func (m *Model) Evaluated() data.Evaluated {
	return data.Evaluated{
		Task:          m.Task,
		Input:         m.Network.Input,
		Tokenizer:     m.Network.Tokenizer(),
		ContextLength: m.Network.Context(),
	}
}

// TokenizeGroups tokenizes examples that consist of several rows, such as a chosen and a rejected answer. It returns
// one group of rows for each usable example of at most limit tokens. leftOut[i] is the reason why example i was
// skipped, or "" if it has a group.
func TokenizeGroups(
	ctx context.Context, m *Model, examples []schema.Example, limit int,
) (groups []shard.Example, leftOut []string, _ error) {
	tokens, err := Tokenize(ctx, m, examples)
	if err != nil {
		return nil, nil, job.BadInput(err)
	}

	leftOut = make([]string, len(examples))
	for i, t := range tokens {
		if t.LeftOut == "" && len(t.Rows[0].Tokens) > limit {
			leftOut[i] = fmt.Sprintf("longer than %d tokens", limit)
			continue
		}

		leftOut[i] = t.LeftOut
		groups = append(groups, t.Rows...) // An example that was left out has no rows.
	}
	return groups, leftOut, nil
}

// Pad returns a batch with one row and its labels. length is the number of tokens to which the row is padded. For an
// encoder-decoder model, target is the padded length of the decoder's row.
func Pad(m *Model, row shard.Example, length, target int) shard.Batch {
	task := m.Task
	if task.ComparesAnswers() {
		// A preference task would expect a group of answers. This row is a single answer, so pad it as ordinary text.
		task = tasks.CausalLM
	}

	start, _ := m.Network.Tokenizer().PAD() // The decoder starts with the padding token, as in training.
	return shard.Info{Task: task, DecoderStart: start}.Pad([]shard.Example{row}, 1, length, target)
}
