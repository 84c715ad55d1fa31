package data

import (
	"fmt"
	"strings"
	"testing"

	"carillon/job"
)

func TestAToolCallIsReadWholeOrRefused(t *testing.T) {
	for fields, want := range map[string]string{
		`"tool_calls": [{"name": "f", "args": {"city": "X"}}]`:                `"arguments":{"city":"X"}`,
		`"tool_calls": [{"function": {"name": "f", "arguments": ""}}]`:        `"arguments":{}`,
		`"tool_calls": [{"name": "f", "args": {"id": 12345678901234567890}}]`: "does not fit into 64 bits",
		`"function_calls": "f(city='X')"`:                                     "is not supported",
	} {
		record := `{"messages": [{"role": "user", "content": "Hi"}, {"role": "assistant", "content": "Sure", ` + fields + `}]}`
		datasets := []job.Dataset{{Path: file(t, "data.jsonl", record)}}
		c, err := Load(t.Context(), job.Spec{Datasets: datasets}, nil)

		got := fmt.Sprint(err)
		if err == nil {
			got = string(job.Canonical(whole(c.examples)[0].Messages[1].ToolCalls()))
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s; want %s", fields, got, want)
		}
	}
}

func TestCallsThatAServerCannotReturnAreReported(t *testing.T) {
	const template = `{{ tools }}{% for m in messages %}{{ m.content }}` +
		`{% for c in m.tool_calls or [] %}call:{{ c.function.name }}{% endfor %}<|im_end|>{% endfor %}`

	for rest, want := range map[string]string{
		`"content": "<functioncall> {'name': 'f', 'arguments': {}}"}]`:           "is trained as text",
		`"content": "<tool_call>\n{'arguments': {}, 'name': 'f'}</tool_call>"}]`: "is trained as text",
		`"tool_calls": [{"name": "f"}]}], "tools": [{"name": "f"}]`:              "does not write tool calls as JSON",
		`"content": "A <tool_call> has arguments."}]`:                            "",
	} {
		record := `{"messages": [{"role": "user", "content": "Hi"}, {"role": "assistant", ` + rest + `}`
		_, report, err := prepare(t, byteTokenizer(t, end, "<|im_end|>"), job.Spec{
			Data:         job.Data{Datasets: []job.Dataset{{Path: file(t, "data.jsonl", record)}}},
			Tokenization: job.Tokenization{SequenceLen: 200, Formatting: job.Formatting{ChatTemplate: template}},
		})

		got := strings.Join(report.ModelWarnings, "\n")
		if err != nil || !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: %q, %v; want %q", rest, got, err, want)
		}
	}
}

func TestThePaddingOfArrowIsNotTrained(t *testing.T) {
	for property, want := range map[string]string{`null`: `f({"a":1})`, `{"default": null}`: `f({"a":1,"b":null})`} {
		record := `{"messages": [{"role": "assistant", "content": "",` +
			`"tool_calls": [{"name": "f", "arguments": {"a": 1, "b": null}}]}],` +
			`"tools": [{"name": "f", "parameters": {"properties": {"a": {}, "b": ` + property + `}}}]}`

		examples, _, err := read(t.Context(), job.Dataset{Path: file(t, "data.jsonl", record)})
		if err != nil || examples[0].Messages[0].Text() != want {
			t.Errorf("%s: %+v, %v; want %s", property, examples, err, want)
		}
	}
}

func TestAnUnknownChatLayoutIsToldTheExpectedFields(t *testing.T) {
	for record, want := range map[string]string{
		`{"messages": [{"role": "assistant", "content": [{"type": "text", "value": "Hi"}]}]}`: `expected {"type": "text", "text"`,
		`{"chosen_messages": [], "rejected_messages": []}`:                                    "the fields chosen and rejected",
	} {
		if _, _, err := read(t.Context(), job.Dataset{Path: file(t, "data.jsonl", record)}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v; want %s", record, err, want)
		}
	}
}
