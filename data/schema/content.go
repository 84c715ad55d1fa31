package schema

import (
	"fmt"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/ordered"
	"carillon/data/records"
)

// part is a piece of a message's text.
type part struct {
	text string
	mark mark
}

func joinParts(parts []part) string {
	if len(parts) == 1 {
		return parts[0].text
	}

	var b strings.Builder
	for _, p := range parts {
		b.WriteString(p.text)
	}
	return b.String()
}

// textTypes are the types of the parts that hold text. otherTypes are those of the other parts that the formats of OpenAI, Anthropic
// and transformers know. These are refused, while an object of any other type is data.
var (
	textTypes  = []string{"text", "input_text", "output_text"}
	otherTypes = []string{
		"image", "image_url", "input_image", "audio", "audio_url", "input_audio", "video", "video_url", "file", "input_file", "document",
		"tool_use", "tool_call", "tool_result", "function", "thinking", "redacted_thinking", "reasoning", "refusal",
	}
)

// content returns the parts of a message's text. The content is a string, null, a list of parts, or data that becomes JSON text. A
// tool call may have no text, but a user's content must not be null.
func (p *rowParser) content(fields map[string]any, role string, isCall bool) ([]part, error) {
	name := p.messageField(keyContent)
	value, ok := records.LookUp(fields, name)

	switch v := value.(type) {
	case string:
		return []part{{text: v}}, nil

	case nil:
		if !ok && !isCall {
			return nil, fmt.Errorf("no field %q; the fields are %s", name, listFields(fields, name))
		}
		if role == "user" {
			return nil, fmt.Errorf("field %q is null, expected the user's text", name)
		}
		return nil, nil

	case []any:
		isData := func(item any) bool { return !isText(item) }
		if name == "parts" || slices.ContainsFunc(v, isPart) || !slices.ContainsFunc(v, isData) {
			return p.parts(name, v)
		}

	case ordered.Object:
		if isLonePart(v) {
			return p.parts(name, []any{v})
		}

	default:
		return nil, fmt.Errorf("field %q is %s, expected a string or a list of parts", name, records.Describe(value))
	}

	return []part{{text: p.jsonText(name, value)}}, nil
}

// isPart reports whether an item shows its list to be one of parts.
func isPart(item any) bool {
	object, _ := item.(ordered.Object)
	typ, _ := object.Map()["type"].(string)
	return slices.Contains(textTypes, typ) || slices.Contains(otherTypes, typ) || hasOnlyText(object)
}

// isLonePart reports whether an object that is a whole content is a part, and not data: it has a part's type and what that type
// calls for, or it is a text with a flag.
func isLonePart(object ordered.Object) bool {
	fields := object.Map()
	typ, _ := fields["type"].(string)

	if slices.Contains(otherTypes, typ) {
		return fields[typ] != nil
	}

	isFlag := func(f ordered.Field) bool { return f.Value != nil && slices.Contains(lossFields, f.Key) }
	return isText(fields["text"]) && (slices.Contains(textTypes, typ) || (hasOnlyText(object) && slices.ContainsFunc(object, isFlag)))
}

// hasOnlyText reports whether an object has a text, and no other field than those of a part.
func hasOnlyText(object ordered.Object) bool {
	isData := func(f ordered.Field) bool {
		isTextType := f.Key == "type" && f.Value == "text"
		return f.Value != nil && f.Key != "text" && !isTextType && !slices.Contains(lossFields, f.Key)
	}
	return isText(object.Map()["text"]) && !slices.ContainsFunc(object, isData)
}

// parts parses a list of parts, which must all be text. name is the field that holds them.
func (p *rowParser) parts(name string, items []any) (parts []part, _ error) {
	for i, item := range items {
		if text, ok := item.(string); ok {
			parts = append(parts, part{text: text})
			continue
		}

		object, _ := item.(ordered.Object)
		fields := object.Map()
		if typ, _ := fields["type"].(string); !slices.Contains(textTypes, typ) {
			return nil, fmt.Errorf("field %q, part %d is of type %s, expected text", name, i+1, quoteValue(fields["type"]))
		}

		text, isString := fields["text"].(string)
		if !isString {
			return nil, fmt.Errorf(`field %q, part %d has no text (its fields are %s); expected {"type": "text", "text": "…"}`,
				name, i+1, listFields(fields, "text"))
		}

		mark, err := p.markOf(object)
		if err != nil {
			return nil, fmt.Errorf("field %q, part %d: %w", name, i+1, err)
		}
		parts = append(parts, part{text: text, mark: mark})
	}
	return parts, nil
}

// joinReasoning turns reasoning that is a list of parts into the text that chat templates expect.
func (p *rowParser) joinReasoning(m *chat.Message) error {
	for i, f := range m.Fields {
		items, _ := f.Value.([]any)
		if !slices.Contains(chat.ReasoningFields, f.Key) || !slices.ContainsFunc(items, isPart) {
			continue
		}

		parts, err := p.parts(f.Key, items)
		if err != nil {
			return err
		}
		if at := slices.IndexFunc(parts, func(p part) bool { return p.mark == excluded }); at >= 0 {
			return fmt.Errorf("field %q, part %d is excluded from the loss, which is supported only in %q: "+
				"move the reasoning there, with its tags", f.Key, at+1, p.messageField(keyContent))
		}
		m.Fields[i].Value = joinParts(parts)
	}
	return nil
}

// jsonText returns the text that a model learns for an object or a list in the named field.
func (p *rowParser) jsonText(name string, value any) string {
	p.checkIntegers(fmt.Sprintf("field %q", name), value)

	text, err := chat.JSONText(value)
	if err != nil {
		p.fail("field %q cannot be written as JSON text: %v", name, err)
	}
	return text
}
