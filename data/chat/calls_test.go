package chat

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestCallsAreReadFromAnAnswer(t *testing.T) {
	tags := CallFormat{names: []string{"f", "g"}, open: "<call>", close: "</call>"}
	f := ToolCall{"f", `{"a": "}"}`}
	g := ToolCall{"g", "{}"}
	for _, tt := range []struct {
		answer, text string
		calls        []ToolCall
	}{
		{" no {call} ", " no {call} ", nil},
		{`<call>{"name": "h", "arguments": {}}</call>`, `<call>{"name": "h", "arguments": {}}</call>`, nil},
		{`<call>{"name": "f", "arguments": {"a"`, `<call>{"name": "f", "arguments": {"a"`, nil},
		{"Wait.\n<call>\n" + `{"name": "f", "arguments": {"a": "}"}}` + "\n</call>\nDone.", "Wait.\nDone.", []ToolCall{f}},
		{`<call>{"name": "g", "arguments": {}}</call> <call>{"name": "g", "arguments": {}}</call>`, "", []ToolCall{g, g}},
		{`[{"name": "f", "arguments": {"a": "}"}}, {"name": "g", "parameters": {}}]`, "", []ToolCall{f, g}},
	} {
		if text, calls := tags.Parse(tt.answer); text != tt.text || !slices.Equal(calls, tt.calls) {
			t.Errorf("%s: %q and %v, want %q and %v", tt.answer, text, calls, tt.text, tt.calls)
		}
	}
}

func FuzzParseCalls(f *testing.F) {
	f.Add(`Wait. <call>[{"name": "f", "arguments": {"a": 1}}]</call>`)
	format := CallFormat{names: []string{"f"}, open: "<call>", close: "</call>"}
	f.Fuzz(func(t *testing.T, answer string) {
		text, calls := format.Parse(answer)
		if calls == nil && text != answer {
			t.Errorf("an answer without calls became %q", text)
		}
		for _, call := range calls {
			if call.Name != "f" || !json.Valid([]byte(call.Arguments)) {
				t.Errorf("the call is %v", call)
			}
		}
	})
}

func TestCallsGetIDsIfTheTemplateNeedsThem(t *testing.T) {
	c := templateOf(t, "{% for m in messages %}{{ m.tool_call_id }}"+
		"{% for c in m.tool_calls or [] %}{{ c.id or raise_exception('no id') }}>{% endfor %}{% endfor %}")

	tokens, err := c.Prompt(Conversation{Messages: append(probeCall(), Message{Role: "tool"})})
	if got := c.tok.Decode(tokens); err != nil || got != "call00001>call00001" {
		t.Errorf("%q, %v", got, err)
	}
}

func TestAnAnswerWithTheSameCallEqualsItsReference(t *testing.T) {
	answer := TextWithCalls("", []ToolCall{{Name: probeTool, Arguments: `{ "bell": "tenor" }`}})
	if reference := probeCall()[1].Text(); answer != reference || answer == "" {
		t.Errorf("the answer is %q, and the reference %q", answer, reference)
	}
}

func TestCallsAreTrainedWholeOrRefused(t *testing.T) {
	messages := probeCall()
	messages[1] = messages[1].WithCalls(slices.Repeat(messages[1].ToolCalls(), 2))

	for _, tt := range []struct{ calls, call, end, want string }{
		{"m.tool_calls", "c.function.name + c.function.arguments", "</s>", `ring_bell{"bell": "tenor"}</s>`},
		{"m.tool_calls[:1]", "c.function.name", "</s>", "only the first tool call of message 2"},
		{"m.tool_calls", "c.function.name", "", "no stop token ends the tool call of message 2"},
	} {
		c := templateOf(t, "{% for m in messages %}{{ m.content }}{% if m.tool_calls %}"+
			"{% for c in "+tt.calls+" %}{{ "+tt.call+" }}{% endfor %}{% endif %}"+tt.end+"{% endfor %}")
		if fixed, _ := c.WithEnd(); fixed != "" {
			c = templateOf(t, fixed)
		}

		rows, err := c.Encode(Conversation{Messages: messages}, false)
		got := fmt.Sprint(err)
		if err == nil {
			got = c.tok.Decode(rows[0].Tokens)
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%s; want %s", got, tt.want)
		}
	}
}
