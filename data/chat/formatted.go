package chat

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// This file handles prompts that already contain the chat template's tags, such as "[INST] Hi [/INST]". Datasets made for
// TRL may look like this, because TRL applies no template to plain texts. The template must not be applied a second time.

// frame is what a template writes around a question and its answer.
type frame struct {
	bos           string   // the BOS token, if a prompt starts with it
	end           string   // the special token that ends an answer, if there is one
	before, after []string // the tags before and after the question, such as [INST] and [/INST]
}

// findFrame renders a placeholder question, and collects the tags around it.
func (c *Template) findFrame() frame {
	const question = "CONTENT OF THE MESSAGE"
	messages := []Message{{Role: "system", Content: "a"}, {Role: "user", Content: question}}

	text, _ := c.render(c.mergeSystem(messages), nil, addGenerationPrompt) // On error, the text is empty, and no tags are found.

	var f frame
	if bos := c.tok.SpecialText("bos_token"); strings.HasPrefix(text, bos) {
		f.bos = bos
	}

	if end, ok := c.EndOfTurn(); ok {
		f.end = c.tok.Token(end)
	}

	before, after, _ := strings.Cut(text, question)
	f.before = anyTag.FindAllString(before, -1)
	f.after = anyTag.FindAllString(after, -1)
	return f
}

// encloses reports whether a user message is already formatted: it starts with one of the tags in f.before, and contains
// one of f.after. A question that merely mentions a tag does not count.
func (f frame) encloses(m Message) bool {
	if m.Role != "user" {
		return false
	}

	for _, opening := range f.before {
		rest, ok := strings.CutPrefix(strings.TrimSpace(m.Content), opening)
		if ok && slices.ContainsFunc(f.after, func(tag string) bool { return strings.Contains(rest, tag) }) {
			return true
		}
	}
	return false
}

// HasRendered reports whether a plain text is a conversation in the format of this template.
func (c *Template) HasRendered(text string) bool {
	return c.frame.encloses(Message{Role: "user", Content: text})
}

// withoutEnds strips a trailing end-of-turn token from each answer, because the template will append its own.
func (f frame) withoutEnds(messages []Message) []Message {
	messages = slices.Clone(messages)

	for i, m := range messages {
		content, hasEnd := strings.CutSuffix(strings.TrimRightFunc(m.Content, unicode.IsSpace), f.end)
		if m.Role != "assistant" || f.end == "" || !hasEnd {
			continue
		}

		messages[i].Content = content
		messages[i].NoLoss = nil
		for _, part := range m.NoLoss {
			if part.From < len(content) {
				messages[i].NoLoss = append(messages[i].NoLoss, TextRange{From: part.From, To: min(part.To, len(content))})
			}
		}
	}
	return messages
}

// isFormatted reports whether a conversation consists of one already formatted prompt and an optional plain answer.
func (c *Template) isFormatted(x Conversation) bool {
	hasPlainAnswer := len(x.Messages) == 2 && x.Messages[1].Role == "assistant" && len(x.Messages[1].Calls()) == 0
	return (len(x.Messages) == 1 || hasPlainAnswer) && len(x.Tools) == 0 && c.frame.encloses(x.Messages[0])
}

// CheckFormattedOnce returns an error if the template would be applied to a message that already contains its tags.
func (c *Template) CheckFormattedOnce(x Conversation) error {
	i := slices.IndexFunc(x.Messages, c.frame.encloses)
	if i < 0 || c.isFormatted(x) {
		return nil
	}

	return fmt.Errorf("message %d, %.40q, is in the format of chat template %s already, but the record has further messages or tools: "+
		"remove the format from the text, or remove those", i+1, x.Messages[i].Content, c.name)
}

// renderFormatted renders an already formatted prompt and its optional answer, without applying the template. The result
// has the BOS token and the end of the turn exactly once, whether or not the messages include them.
func (c *Template) renderFormatted(messages []Message) string {
	prompt := c.frame.bos + strings.TrimPrefix(strings.TrimLeftFunc(messages[0].Content, unicode.IsSpace), c.frame.bos)
	if len(messages) == 1 {
		return prompt
	}

	answer := messages[1].Content
	ending, _ := c.afterAnswer()

	// If the answer already ends with one of the closing tags, such as <|im_end|>, append only what follows that tag.
	trimmed := strings.TrimRightFunc(answer, unicode.IsSpace)
	for _, tag := range slices.Backward(anyTag.FindAllStringIndex(ending, -1)) {
		if strings.HasSuffix(trimmed, ending[tag[0]:tag[1]]) {
			return prompt + trimmed + ending[tag[1]:]
		}
	}

	return prompt + answer + ending
}
