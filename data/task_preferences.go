package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/shard"
)

// A preference pair has one row per answer, tokenized as for supervised training. A pair is never truncated, because that
// could remove the difference between its answers.
func init() {
	addEncoder(tasks.DPO, pairEncoder(answerRow, nil))
	addEncoder(tasks.SimPO, pairEncoder(answerRow, nil))
	addEncoder(tasks.ORPO, pairEncoder(answerRow, nil))
	addEncoder(tasks.Reward, pairEncoder(scoredRow, prepareReward))
}

// rowEncoder builds the row for one side of a preference pair: x holds the prompt with either the chosen or the rejected
// answer. If x is a conversation, turn holds its tokens, with only that answer marked as trained.
type rowEncoder func(t *exampleTokenizer, x schema.Example, turn chat.Row) (shard.Row, error)

func pairEncoder(rowOf rowEncoder, prepare preparer) encoder {
	return encoder{
		types:   []string{schema.TypePreference},
		prepare: prepare,
		encode:  rowOf.encodePair,
		count:   countChosen,
		preview: func(_ *Tokenized, _ int, p *PreviewRow) { p.Headings = []string{"chosen", "rejected"} },
		describe: func(r Report) description {
			return description{trained: "with both answers", warnings: emptyAnswerWarnings(r)}
		},
	}
}

// countChosen adds a pair's chosen answer to the report's statistics of answers. A reward model generates no answers.
func countChosen(r *Report, x schema.Example, tokenized tokenizedExample) {
	if r.Task == tasks.Reward {
		return
	}

	pair := tokenized.rows[0]
	chosen := tokenized
	chosen.rows = pair.Rows(r.Task)[:1]
	countCausal(r, x, chosen)
}

func (rowOf rowEncoder) encodePair(t *exampleTokenizer, x schema.Example, _ bool) (tokenizedExample, error) {
	var g shard.Group
	mismatch := ""
	emptyReasoning := false

	for i, one := range x.Answers() {
		turn, err := t.lastTurn(one)
		if err != nil {
			return t.skipOrFail(x, err)
		}

		mismatch = cmp.Or(mismatch, turn.Mismatch)
		if i == 0 {
			// The report warns if the model would learn to write an empty reasoning block, such as <think></think>. Only
			// the chosen answer, which comes first, can teach that: the model learns to avoid the rejected one.
			emptyReasoning = turn.EmptyReasoning
		}

		row, err := rowOf(t, one, turn)
		if err != nil {
			return t.skipOrFail(x, err)
		}
		g.Rows = append(g.Rows, row)
	}

	if len(g.Rows) == 2 && slices.Equal(g.Rows[0].Tokens, g.Rows[1].Tokens) {
		return unusableBecause("the chosen and the rejected answer are equal"), nil
	}

	g.Rows[0].Target = 1
	out := t.wholeOrDropped(g)
	out.mismatch = mismatch
	out.emptyReasoning = emptyReasoning
	return out, nil
}

// wholeOrDropped keeps a group if it fits into sequence_len, and otherwise drops it. It never truncates.
func (t *exampleTokenizer) wholeOrDropped(g shard.Group) tokenizedExample {
	x := g.Example()
	if len(x.Tokens) > t.settings.SequenceLen {
		return tokenizedExample{outcome: dropped, fullLen: len(x.Tokens)}
	}
	return tokenizedExample{rows: []shard.Example{x}}
}

// answerRow returns the prompt followed by the answer and its end token. Row.Start is the index of the answer's first token.
func answerRow(t *exampleTokenizer, x schema.Example, turn chat.Row) (shard.Row, error) {
	if !isChat(x) {
		prompt := t.encodeStart(x.Prompt)
		if len(prompt) == 0 || x.Prompt == "" {
			return shard.Row{}, errors.New("the answers have no common start; expected a field prompt (input sets another name)")
		}
		tokens := t.appendEOS(t.tok.EncodeAfter(x.Completion, prompt), len(prompt))
		if err := t.checkEOS(); err != nil {
			return shard.Row{}, err
		}
		return shard.Row{Tokens: tokens, Start: int32(len(prompt))}, nil
	}

	// The answer is the first run of trained tokens.
	start := slices.Index(turn.Trained, true)
	end := start
	for end < len(turn.Trained) && turn.Trained[end] {
		end++
	}
	return shard.Row{Tokens: turn.Tokens[:end], Start: int32(start)}, nil
}

// lastTurn tokenizes a conversation with a loss on only its last message. For other examples it returns an empty row.
func (t *exampleTokenizer) lastTurn(x schema.Example) (chat.Row, error) {
	if !isChat(x) {
		return chat.Row{}, nil
	}

	const maskHistory = true
	rows, err := t.chat.Encode(x.Conversation(), maskHistory)
	if err != nil {
		return chat.Row{}, err
	}
	if len(rows) == 0 {
		return chat.Row{}, fmt.Errorf("chat template %s renders no assistant message", t.chat.Name())
	}
	return rows[0], nil
}

// scoredRow returns the input of a reward model. A conversation is rendered with the chat template. Other examples are
// encoded as one text or a pair of texts, as for a classifier.
func scoredRow(t *exampleTokenizer, x schema.Example, turn chat.Row) (shard.Row, error) {
	var texts encodedTexts
	switch {
	case isChat(x):
		texts = encodedTexts{a: turn.Tokens, padding: paddingEOS(t.tok)}
	case t.settings.Input.Text2 == "":
		texts = t.encodeTexts(x.Prompt+x.Completion, "")
	default:
		texts = t.encodeTexts(x.Prompt, x.Completion)
	}

	tokens, starts := texts.wrap(texts.len(), "")
	if len(tokens) == 0 {
		return shard.Row{}, errors.New("the text has no token")
	}

	row := shard.Row{Tokens: tokens}
	if len(starts) > 0 {
		row.Start = starts[0]
	}
	return row, nil
}

// prepareReward sets the columns that a reward model reads at inference: the prompt column and "answer". A language model's
// predictions have these columns, so the reward model can score them directly.
func prepareReward(_ context.Context, c *Corpus, settings taskSettings, facts *recipe.Data) error {
	f := &facts.Format
	if f.ColumnTemplate() != "" {
		return fmt.Errorf("template: %q; task_type %s reads its prompt from one column", f.ColumnTemplate(), settings.TaskType)
	}

	// Without a prompt column, the model scores a single text, and needs no second column.
	if f.Text == "" && !f.IsChat() {
		return nil
	}

	first, err := c.examples[0].load()
	if err != nil {
		return err
	}

	if _, isText := first.Record.Fields[f.Text].(string); !isText {
		f.Text = "prompt"
	}
	f.Text2 = "answer"
	return nil
}
