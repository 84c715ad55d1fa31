package schema

import (
	"slices"

	"carillon/data/chat"
)

// WithTexts returns a copy of the example with the change function applied to each text, prompt, completion, document
// and message, and to GraderColumns.
func (x Example) WithTexts(change func(string) string) Example {
	for _, text := range []*string{&x.Text, &x.Text2, &x.Prompt, &x.Completion, &x.GraderColumns, &x.given} {
		*text = change(*text)
	}

	for _, list := range []*[]string{&x.Positives, &x.Negatives} {
		*list = slices.Clone(*list)
		for i, text := range *list {
			(*list)[i] = change(text)
		}
	}

	x.Messages = slices.Clone(x.Messages)
	for i, m := range x.Messages {
		x.Messages[i] = withContent(m, change)
	}
	if x.Rejected != nil {
		x.Rejected = new(withContent(*x.Rejected, change))
	}

	return x
}

// withContent applies change to a message's content. m.NoLoss lists byte ranges that are excluded from the loss, and
// change may alter the text's length. So the pieces inside and between these ranges are changed separately, and the
// ranges are recomputed.
func withContent(m chat.Message, change func(string) string) chat.Message {
	old := m
	at := 0
	m.Content = ""
	m.NoLoss = nil

	for _, r := range old.NoLoss {
		m.Content += change(old.Content[at:r.From])
		from := len(m.Content)
		m.Content += change(old.Content[r.From:r.To])
		m.NoLoss = append(m.NoLoss, chat.TextRange{From: from, To: len(m.Content)})
		at = r.To
	}

	m.Content += change(old.Content[at:])
	return m
}
