package chat

import (
	"encoding/json"
	"slices"
	"testing"
)

func TestCallsAreReadFromAnAnswer(t *testing.T) {
	tags := CallFormat{names: []string{"f", "g"}, open: "<call>", close: "</call>"}
	f, g := ToolCall{"f", `{"a": "}"}`}, ToolCall{"g", "{}"}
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
