package schema

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/internal/data/records"
	"carillon/job"
)

// The names are those of TRL and LLaMA-Factory, of OpenAI, and of ms-swift.
var preferenceFields = append(promptFields(true),
	typeField{key: keyChosen, names: []string{"chosen", "preferred_output", "chosen_response", "response"}, optional: true},
	typeField{key: keyRejected, names: []string{"rejected", "non_preferred_output", "rejected_response"}, optional: false},
)

// arePreferences reports whether records have two answers. A column rejected without a column chosen may be a label.
func arePreferences(d job.Dataset, all []records.Record) bool {
	d.Type = TypePreference
	s, err := New(d, all)
	return err == nil && (s.Rejected() != "rejected" || HasField(all, "chosen") || d.FieldChosen != "")
}

// Rejected returns the field with the worse answer of a preference, or "".
func (s Schema) Rejected() string { return s.fields[keyRejected] }

// preference reads a prompt and two answers. What both answers begin with is the prompt, or a part of it.
func (p *rowParser) preference(x *Example) {
	x.Type, x.Tools = TypePreference, p.tools()
	rejected, isChat := p.answer(keyRejected)
	if p.fields[keyPrompt] != "" {
		p.prompt(x, isChat)
	}
	var chosen []chat.Message
	switch n := len(x.Messages); {
	case p.fields[keyChosen] != "":
		chosen, _ = p.answer(keyChosen)
	case n > 0 && x.Messages[n-1].Role == "assistant":
		x.Messages, chosen = x.Messages[:n-1], x.Messages[n-1:]
	default:
		p.fail("no field %q, and the prompt does not end with an answer (%s sets another name)", "chosen", keyChosen)
	}
	if p.err != nil {
		return
	}
	last := len(chosen) - 1
	c := chosen[last]
	r := rejected[len(rejected)-1]
	if c.Role != "assistant" || r.Role != "assistant" || !reflect.DeepEqual(chosen[:last], rejected[:len(rejected)-1]) {
		p.fail("fields %q and %q: expected conversations that differ only in their last message, which is the assistant's",
			cmp.Or(p.fields[keyChosen], p.fields[keyPrompt]), p.Rejected())
	}
	isRepeated := func(m chat.Message) bool { return hasMessage(chosen[:last], m) }
	if !slices.ContainsFunc(x.Messages, func(m chat.Message) bool { return m.Role != "system" && !isRepeated(m) }) {
		x.Messages = slices.DeleteFunc(x.Messages, isRepeated) // the answers include the whole prompt
	}
	x.Messages = slices.Concat(x.Messages, chosen[:last])
	switch {
	case x.Messages != nil:
		x.Messages = p.addSystem(x.Messages)
	case x.Prompt == "":
		x.Prompt = commonStart(c.Content, r.Content)
		c.Content, r.Content = c.Content[len(x.Prompt):], r.Content[len(x.Prompt):]
	default:
		c.Content, r.Content = p.afterTemplate(x.Prompt, c.Content), p.afterTemplate(x.Prompt, r.Content)
	}
	x.Rejected = &r
	*x = x.WithAnswer(c)
}

func hasMessage(all []chat.Message, wanted chat.Message) bool {
	return slices.ContainsFunc(all, func(m chat.Message) bool { return strings.TrimSpace(m.Content) == strings.TrimSpace(wanted.Content) })
}

// answer reads messages, or a text as the assistant's message.
func (p *rowParser) answer(key string) (_ []chat.Message, isChat bool) {
	if messages := p.turns(key); messages != nil {
		return messages, true
	}
	return []chat.Message{{Role: "assistant", Content: p.text(key)}}, false
}

// commonStart returns what two texts begin with, up to a space or the end of a sentence, so that no token is divided.
func commonStart(a, b string) string {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:max(0, strings.LastIndexAny(a[:n], " \n。？："))]
}

// Answers returns an example with the chosen answer and, if there is one, another with the rejected answer.
func (x Example) Answers() []Example {
	if x.Rejected == nil {
		return []Example{x}
	}
	other := x
	other.Messages = x.Messages[:max(0, len(x.Messages)-1)]
	return []Example{x, other.WithAnswer(*x.Rejected)}
}
