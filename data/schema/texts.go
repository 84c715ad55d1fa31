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

	for _, list := range []*[]string{&x.Positives, &x.Negatives, &x.References} {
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
	content := ""
	var noLoss []chat.TextRange

	done := 0 // bytes of m.Content that have been changed
	for _, r := range m.NoLoss {
		content += change(m.Content[done:r.From])
		from := len(content)
		content += change(m.Content[r.From:r.To])
		noLoss = append(noLoss, chat.TextRange{From: from, To: len(content)})
		done = r.To
	}
	content += change(m.Content[done:])

	m.Content = content
	m.NoLoss = noLoss
	return m
}
