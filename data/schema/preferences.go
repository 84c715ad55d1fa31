package schema

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/records"
	"carillon/job"
)

// preferenceFields are the parts of a preference, with the field names of TRL, LLaMA-Factory, OpenAI and ms-swift.
var preferenceFields = append(promptFields(promptOptional),
	typeField{key: keyChosen, names: []string{"chosen", "preferred_output", "chosen_response", "response"}, optional: true},
	typeField{key: keyRejected, names: []string{"rejected", "non_preferred_output", "rejected_response"}},
)

// arePreferences reports whether records have a chosen and a rejected answer. A column "rejected" without a column
// "chosen" does not count, because it may be a label.
func arePreferences(d job.Dataset, all []records.Record) bool {
	d.Type = TypePreference
	s, err := New(d, all)
	if err != nil {
		return false
	}

	mayBeLabel := s.Rejected() == "rejected" && !HasField(all, "chosen") && d.FieldChosen == ""
	return !mayBeLabel
}

// Rejected returns the field with the worse answer of a preference, or "".
func (s Schema) Rejected() string { return s.fields[keyRejected] }

// preference parses a prompt and two answers. Messages that both answers start with are moved to the prompt.
func (p *rowParser) preference(x *Example) {
	x.Type = TypePreference
	x.Tools = p.tools()

	rejected, isChat := p.answer(keyRejected)
	if p.fields[keyPrompt] != "" {
		p.prompt(x, isChat)
	}

	// Without a field for the chosen answer, the prompt's last message is that answer.
	var chosen []chat.Message
	switch n := len(x.Messages); {
	case p.fields[keyChosen] != "":
		chosen, _ = p.answer(keyChosen)
	case n > 0 && x.Messages[n-1].Role == "assistant":
		chosen = x.Messages[n-1:]
		x.Messages = x.Messages[:n-1]
	default:
		p.fail("no field %q, and the prompt does not end with an answer (%s sets another name)", "chosen", keyChosen)
	}
	if p.err != nil {
		return
	}

	shared := chosen[:len(chosen)-1]
	better := chosen[len(chosen)-1]
	worse := rejected[len(rejected)-1]
	areAnswers := better.Role == "assistant" && worse.Role == "assistant"
	if !areAnswers || !reflect.DeepEqual(shared, rejected[:len(rejected)-1]) {
		p.fail("fields %q and %q: expected conversations that differ only in their last message, which is the assistant's",
			cmp.Or(p.fields[keyChosen], p.fields[keyPrompt]), p.Rejected())
	}

	p.checkWholeAnswer(better, cmp.Or(p.fields[keyChosen], p.fields[keyPrompt]))
	p.checkWholeAnswer(worse, p.Rejected())

	// Some datasets repeat the prompt's messages at the start of both answers. Remove them from the prompt in that
	// case, so that they appear only once.
	isRepeated := func(m chat.Message) bool { return hasMessage(shared, m) }
	isOnlyInPrompt := func(m chat.Message) bool { return m.Role != "system" && !isRepeated(m) }
	if !slices.ContainsFunc(x.Messages, isOnlyInPrompt) {
		x.Messages = slices.DeleteFunc(x.Messages, isRepeated)
	}
	x.Messages = slices.Concat(x.Messages, shared)

	switch {
	case x.Messages != nil:
		x.Messages = p.addSystem(x.Messages)
	case x.Prompt == "":
		// There is no separate prompt, so use the common prefix of the two answers.
		x.Prompt = commonStart(better.Content, worse.Content)
		better.Content = better.Content[len(x.Prompt):]
		worse.Content = worse.Content[len(x.Prompt):]
	default:
		better.Content = p.afterTemplate(x.Prompt, better.Content)
		worse.Content = p.afterTemplate(x.Prompt, worse.Content)
	}

	x.Rejected = &worse
	*x = x.WithAnswer(better)
}

// checkWholeAnswer fails unless all of an answer, which is from the named field, has a loss.
func (p *rowParser) checkWholeAnswer(answer chat.Message, name string) {
	if !answer.HasLoss() || answer.NoLoss != nil {
		p.fail(`field %q: a field such as "train" or "weight" excludes the answer or a part of it from the loss; `+
			"expected whole answers to compare", name)
	}
}

func hasMessage(all []chat.Message, wanted chat.Message) bool {
	content := strings.TrimSpace(wanted.Content)
	return slices.ContainsFunc(all, func(m chat.Message) bool { return strings.TrimSpace(m.Content) == content })
}

// answer parses the chosen or the rejected answer. A plain text becomes one assistant message, and isChat is false.
func (p *rowParser) answer(key string) (_ []chat.Message, isChat bool) {
	if messages := p.turns(key); messages != nil {
		return messages, true
	}
	return []chat.Message{{Role: "assistant", Content: p.text(key)}}, false
}

// commonStart returns the common prefix of two texts. It ends before a space or a CJK punctuation mark, so that no
// token is split.
func commonStart(a, b string) string {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:max(0, strings.LastIndexAny(a[:n], " \n。？："))]
}

// Answers splits a preference into two examples: one with the chosen answer, and one with the rejected answer. For
// any other example, it returns only x.
func (x Example) Answers() []Example {
	if x.Rejected == nil {
		return []Example{x}
	}

	other := x
	other.Messages = x.Messages[:max(0, len(x.Messages)-1)]
	return []Example{x, other.WithAnswer(*x.Rejected)}
}
