package schema

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/ordered"
	"carillon/data/records"
	"carillon/job"
)

// conversation parses the messages and the tools of a record.
func (p *rowParser) conversation(x *Example) {
	value := p.value(keyMessages)
	turns, ok := records.ListOf(value)
	if !ok {
		p.fail("field %q is %s, expected %s", p.fields[keyMessages], records.Describe(value), p.expected(keyMessages))
	}

	x.Messages = p.addSystem(p.messages(keyMessages, turns))
	p.finishConversation(x)
}

// promptAndCompletion parses two texts, or two lists of messages as in TRL. The messages of the prompt are not
// trained on, unless their flags say so.
func (p *rowParser) promptAndCompletion(x *Example) {
	prompt, promptIsList := p.value(keyPrompt).([]any)
	completion, completionIsList := p.value(keyCompletion).([]any)
	if !promptIsList && !completionIsList {
		x.Prompt = p.textOrEmpty(keyPrompt)
		x.Completion = p.text(keyCompletion)
		x.Completion = p.afterTemplate(x.Prompt, x.Completion)
		return
	}

	for _, key := range []string{keyPrompt, keyCompletion} {
		if _, ok := p.value(key).([]any); !ok {
			p.fail("field %q is %s, but the other one is a list: expected two strings or two lists of messages",
				p.fields[key], records.Describe(p.value(key)))
		}
	}

	x.Type = TypeMessages
	p.inPrompt = true
	x.Messages = p.messages(keyPrompt, prompt)
	p.inPrompt = false
	x.Messages = append(x.Messages, p.messages(keyCompletion, completion)...)
	p.finishConversation(x)
}

// finishConversation parses the tools, and checks that at least one non-empty message is trained on.
func (p *rowParser) finishConversation(x *Example) {
	x.Tools = p.tools()

	isTrained := func(m chat.Message) bool { return m.HasLoss() && !m.IsEmpty() }
	if p.err == nil && !slices.ContainsFunc(x.Messages, isTrained) && !x.IsUnanswerable() {
		p.fail("field %q: no assistant message with text to train on: add the answer that the model should learn",
			cmp.Or(p.fields[keyMessages], p.fields[keyCompletion], p.fields[keyOutput]))
	}
}

// messages parses a list of messages. key identifies the record's field that they come from, for error messages.
//
// Some formats store a tool call as a message of its own, after the assistant's text. Chat templates expect both
// in one turn, so such a call is merged into the preceding assistant message.
func (p *rowParser) messages(key string, turns []any) []chat.Message {
	name := p.fields[key]
	if len(turns) == 0 {
		p.fail("field %q is empty: expected messages", name)
	}

	messages := slices.Grow([]chat.Message(nil), len(turns))
	for i, turn := range turns {
		m, err := p.message(turn)
		if err != nil {
			p.fail("field %q, message %d: %w", name, i+1, err)
			break
		}

		last := len(messages) - 1
		followsAnswer := last >= 0 && messages[last].Role == "assistant" && messages[last].Loss == m.Loss
		if followsAnswer && p.hasCallRole(turn) && m.Content == "" {
			messages[last] = messages[last].WithCalls(slices.Concat(messages[last].ToolCalls(), m.ToolCalls()))
			continue
		}

		messages = append(messages, m)
	}
	return messages
}

// addSystem inserts the record's system field as the first message.
func (p *rowParser) addSystem(messages []chat.Message) []chat.Message {
	system := p.optionalText(keySystem)
	if system == "" {
		return messages
	}

	if len(messages) > 0 && messages[0].Role == "system" {
		p.fail("field %q: the first message is a system message too; expected one of the two", p.fields[keySystem])
	}
	return slices.Insert(messages, 0, chat.Message{Role: "system", Content: system})
}

// message parses one message.
func (p *rowParser) message(turn any) (chat.Message, error) {
	object, ok := turn.(ordered.Object)
	if !ok {
		return chat.Message{}, fmt.Errorf("%s, expected an object", records.Describe(turn))
	}

	fields := object.Map()
	roleField := p.messageField(keyRole)
	value, ok := records.LookUp(fields, roleField)
	name, isString := value.(string)
	role := p.roleOf(name)
	switch {
	case !ok:
		return chat.Message{}, fmt.Errorf("no field %q; the fields are %s", roleField, listFields(fields, roleField))
	case !isString:
		return chat.Message{}, fmt.Errorf("field %q is %s, expected a string", roleField, records.Describe(value))
	case role == "":
		return chat.Message{}, p.unknownRole(roleField, name)
	}

	m := chat.Message{Role: role, Fields: p.otherFields(object)}
	if err := p.convertCalls(&m); err != nil {
		return m, err
	}
	if err := p.joinReasoning(&m); err != nil {
		return m, err
	}

	var parts []part
	var err error
	if job.IsCallRole(name) && len(m.Calls()) == 0 {
		m, err = p.withCallsOfContent(m, fields)
	} else {
		parts, err = p.content(fields, role, len(m.Calls()) > 0)
		m.Content = joinParts(parts)
	}
	if err != nil {
		return m, err
	}

	err = p.markLoss(&m, object, parts)
	return m, err
}

// messageField returns the name of a message's field for keyRole or keyContent: by default, role and content.
func (p *rowParser) messageField(key string) string {
	return cmp.Or(p.fields[key], strings.TrimPrefix(key, "message_field_"))
}

// otherFields returns a message's non-empty extra fields, such as tool_calls, which are passed to the chat template.
func (p *rowParser) otherFields(message ordered.Object) ordered.Object {
	var others ordered.Object
	for _, f := range message {
		isRole := f.Key == p.messageField(keyRole) || f.Key == "role"
		isContent := f.Key == p.messageField(keyContent) || f.Key == "content"
		if !isRole && !isContent && !isEmpty(f.Value) && !p.marksLoss(f.Key) {
			others = append(others, f)
		}
	}
	return others
}

// isEmpty reports whether a value is null or empty.
func isEmpty(value any) bool {
	switch v := value.(type) {
	case nil:
		return true
	case string:
		return v == "" || v == "[]"
	case []any:
		return len(v) == 0
	case ordered.Object:
		return len(v) == 0
	}
	return false
}

// ParseConversation parses a JSON object with messages and tools like a training example, but does not require an
// assistant message.
func ParseConversation(text []byte) (chat.Conversation, error) {
	fields, err := records.ParseObject(text)
	if err != nil {
		return chat.Conversation{}, err
	}

	p := rowParser{
		Schema: Schema{fields: map[string]string{keyMessages: "messages"}},
		row:    records.Record{Fields: fields},
	}

	// A value that is not a list gives no turns, which p.messages reports as an error.
	turns, _ := records.ListOf(fields["messages"])
	c := chat.Conversation{Messages: p.messages(keyMessages, turns), Tools: p.tools()}
	return c, p.err
}
