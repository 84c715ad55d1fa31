package schema

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"carillon/data/ordered"
	"carillon/job"
)

// asStructs marks the nulls in a value as the reader of Parquet does.
func asStructs(value any) {
	switch v := value.(type) {
	case ordered.Object:
		for i, f := range v {
			v[i].MayBePadding = f.Value == nil
			asStructs(f.Value)
		}
	case []any:
		for _, item := range v {
			asStructs(item)
		}
	}
}

// exampleOf parses a conversation. With inStructs, it has been stored in Parquet without the JSON type.
func exampleOf(t *testing.T, record string, inStructs bool) (Example, error) {
	t.Helper()

	rows := rowsFrom(t, record)
	if inStructs {
		for _, value := range rows[0].Fields {
			asStructs(value)
		}
	}

	s, err := New(job.Dataset{Type: TypeMessages}, rows)
	if err != nil {
		t.Fatal(err)
	}
	return s.Example(rows[0])
}

func TestANullArgumentStaysUnlessItMayBePadding(t *testing.T) {
	const arguments = `{"note":null,"other":null,"owner":null,"tags":[{"id":null,"text":null}],"zone":null}`
	const tools = `[{"name": "f", "parameters": {"required": ["owner"], "properties": {"owner": {}, "zone": {"type": "string"},
		"note": {"anyOf": [{"type": "string"}, {"type": "null"}]}, "tags": {"items": {"required": ["id"]}}}}}]`

	for _, tt := range []struct {
		stored, want string
		inStructs    bool
	}{
		{stored: arguments, want: arguments},
		{stored: fmt.Sprintf("%q", arguments), inStructs: true, want: arguments},
		{stored: arguments, inStructs: true, want: `{"note":null,"owner":null,"tags":[{"id":null}]}`},
	} {
		call := `{"id": null, "function": {"name": "f", "arguments": ` + tt.stored + `}}`
		record := `{"tools": ` + tools + `, "messages": [{"role": "assistant", "content": null, "tool_calls": [` + call + `]}]}`

		x, err := exampleOf(t, record, tt.inStructs)
		if err != nil || x.Messages[0].Text() != "f("+tt.want+")" {
			t.Errorf("%s, in structs %t: %+v, %v; want %s", tt.stored, tt.inStructs, x.Messages, err, tt.want)
		}
	}
}

// Parquet may have the tools in padded structs, and the messages in its JSON type.
func TestPaddedToolsLeaveTheNullsOfJSONAlone(t *testing.T) {
	rows := rowsFrom(t, `{"tools": [{"name": "f", "parameters": {"properties": {"a": {}, "b": null}}}],
		"messages": [{"role": "assistant", "tool_calls": [{"name": "f", "arguments": {"a": null}}], "content": ""}]}`)
	asStructs(rows[0].Fields["tools"])

	s, err := New(job.Dataset{Type: TypeMessages}, rows)
	if err != nil {
		t.Fatal(err)
	}
	if x, err := s.Example(rows[0]); err != nil || x.Messages[0].Text() != `f({"a":null})` {
		t.Errorf("%+v, %v; want the null argument", x.Messages, err)
	}
}

func TestPaddingIsNoVariableOfTheTemplate(t *testing.T) {
	const record = `{"messages": [{"role": "assistant", "content": "a"}], "chat_template_kwargs": {"tone": null, "mood": "calm"}}`

	for inStructs, want := range map[bool]job.Kwargs{false: `{"mood":"calm","tone":null}`, true: `{"mood":"calm"}`} {
		if x, err := exampleOf(t, record, inStructs); err != nil || x.Kwargs != want {
			t.Errorf("in structs %t: %s, %v; want %s", inStructs, x.Kwargs, err, want)
		}
	}
}

func TestParametersMayBeJSONText(t *testing.T) {
	const schema = `{"type":"object","properties":{"city":{"default":null}}}`

	for text, want := range map[string]string{
		schema:               `[{"type":"function","function":{"name":"f","parameters":` + schema + `}}]`,
		`{'type': 'object'}`: `field "parameters" of a tool is "{'type': 'object'}", expected an object or its JSON text`,
		`{"a": 1, "a": 2}`:   `the key "a" appears twice`,
	} {
		record := fmt.Sprintf(`{"tools": [{"name": "f", "parameters": %q}], "messages": [{"role": "assistant", "content": "a"}]}`, text)
		x, err := exampleOf(t, record, true)

		got := fmt.Sprint(err)
		if err == nil {
			tools, _ := json.Marshal(x.Tools)
			got = string(tools)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s; want %s", text, got, want)
		}
	}
}
