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
		c, err := Load(t.Context(), job.Spec{Data: job.Data{Datasets: datasets}}, nil)

		got := fmt.Sprint(err)
		if err == nil {
			got = string(job.Canonical(c.Examples()[0].Messages[1].ToolCalls()))
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s; want %s", fields, got, want)
		}
	}
}
