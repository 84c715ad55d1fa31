package schema

import (
	"fmt"
	"strings"
	"testing"
)

func TestMessagesThatAreCalls(t *testing.T) {
	call := func(content string) string { return fmt.Sprintf(`{"role": "function_call", "content": %q}`, content) }
	f := call(`{"name": "f"}`)

	for messages, want := range map[string]string{
		call(`[{"name": "f", "arguments": "{\"a\": 1}"}, {"name": "g", "parameters": {"b": 2}}]`): "f({\"a\":1})\ng({\"b\":2})",
		call(`<think>so</think><tool_call>{"name": "f"}</tool_call>`):                             "<think>so</think>\nf({})",
		`{"role": "tool_call", "content": {"name": "f"}}`:                                         "f({})",
		`{"role": "assistant", "content": "Wait."},` + f + "," + f:                                "Wait.\nf({})\nf({})",
	} {
		c, err := ParseConversation([]byte(`{"messages": [` + messages + `]}`))
		if err != nil || len(c.Messages) != 1 || c.Messages[0].Text() != want {
			t.Errorf("%s: %+v, %v; want %q", messages, c.Messages, err, want)
		}
	}

	for _, content := range []string{"f()", "", "[]", `{"arguments": {}}`} {
		_, err := ParseConversation([]byte(`{"messages": [` + call(content) + `]}`))
		if err == nil || !strings.Contains(err.Error(), "expected a tool call") {
			t.Errorf("%q: %v", content, err)
		}
	}
}
