package chat

import (
	"slices"
	"testing"
)

func TestCallsAreReadFromAnAnswer(t *testing.T) {
	tags := CallFormat{names: []string{"f", "g"}, open: "<call>", close: "</call>"}
	f, g := Call{"f", `{"a": "}"}`}, Call{"g", "{}"}
	for _, tt := range []struct {
		answer, text string
		calls        []Call
	}{
		{" no {call} ", " no {call} ", nil},
		{`<call>{"name": "h", "arguments": {}}</call>`, `<call>{"name": "h", "arguments": {}}</call>`, nil},
		{`<call>{"name": "f", "arguments": {"a"`, `<call>{"name": "f", "arguments": {"a"`, nil},
		{"Wait.\n<call>\n" + `{"name": "f", "arguments": {"a": "}"}}` + "\n</call>\nDone.", "Wait.\nDone.", []Call{f}},
		{`<call>{"name": "g", "arguments": {}}</call> <call>{"name": "g", "arguments": {}}</call>`, "", []Call{g, g}},
		{`[{"name": "f", "arguments": {"a": "}"}}, {"name": "g", "parameters": {}}]`, "", []Call{f, g}},
	} {
		if text, calls := tags.Parse(tt.answer); text != tt.text || !slices.Equal(calls, tt.calls) {
			t.Errorf("%s: %q and %v, want %q and %v", tt.answer, text, calls, tt.text, tt.calls)
		}
	}
}
