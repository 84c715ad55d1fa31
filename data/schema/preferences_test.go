package schema_test

import (
	"fmt"
	"strings"
	"testing"

	"carillon/data/guess"
	"carillon/data/records"
	"carillon/job"
	"carillon/job/tasks"
)

// describePair returns the prompt and both answers of a record, or its error.
func describePair(row string, base tasks.Base) string {
	fields, err := records.ParseObject([]byte(row))
	if err != nil {
		return err.Error()
	}

	r, err := guess.Read(job.Dataset{}, []records.Record{{Fields: fields}}, guess.Options{Base: base})
	if err != nil {
		return err.Error()
	}

	x, err := r.Schema.Example(records.Record{Fields: fields, From: "f:1"})
	if err != nil || x.Rejected == nil {
		return fmt.Sprint(x.Type, err)
	}

	prompt, conversation, chosen, _ := x.Question()
	for _, m := range conversation.Messages {
		prompt += m.Role + ":" + m.Content + " "
	}
	_, _, rejected, _ := x.Answers()[1].Question()
	return strings.Repeat("tool ", len(x.Tools)) + prompt + "|" + chosen + "|" + rejected
}

var pairMessages = strings.NewReplacer(
	"$Q", `{"role":"user","content":"q"}`, "$A", `{"role":"assistant","content":"a"}`, "$B", `{"role":"assistant","content":"b"}`)

var pairFormats = map[string]string{
	`{"prompt":"q","chosen":"a","rejected":"b"}`:                                        "user:q |a|b",
	`{"prompt":[$Q],"chosen":[$A],"rejected":[$B]}`:                                     "user:q |a|b",
	`{"chosen":[$Q,$A,$Q,$A],"rejected":[$Q,$A,$Q,$B]}`:                                 "user:q assistant:a user:q |a|b",
	`{"prompt":"q","chosen":[$Q,$A],"rejected":[$Q,$B],"messages":[$Q,$A]}`:             "user:q |a|b",
	`{"chosen":"Q: q A: yes","rejected":"Q: q A: yet"}`:                                 "Q: q A:| yes| yet",
	`{"system":"s","question":"q","chosen":"[{\"from\":1}]","rejected":7}`:              `system:s user:q |[{"from":1}]|7`,
	`{"instruction":"q","input":"i","history":[["h","j"]],"chosen":"a","rejected":"b"}`: "user:h assistant:j user:q\ni |a|b",
	`{"conversations":[{"from":"human","value":"q"}],` +
		`"chosen":{"from":"gpt","value":"a"},"rejected":{"from":"gpt","value":"b"}}`: "user:q |a|b",
	`{"messages":[$Q,$A],"rejected_response":"b"}`:                                                 "user:q |a|b",
	`{"input":{"messages":[$Q],"tools":[{}]},"preferred_output":[$A],"non_preferred_output":[$B]}`: "tool user:q |a|b",
	`{"chosen":[$Q,$A,$Q,$A],"rejected":[$Q,$B,$Q,$A]}`:                                            `f:1: fields "chosen" and`,
	`{"messages":[$Q],"rejected_response":"b"}`:                                                    `f:1: no field "chosen"`,
	`{"prompt":"q","chosen":"","rejected":"b"}`:                                                    `f:1: field "chosen" is empty`,
	`{"prompt":"q","response":"a","rejected":true}`:                                                "messages",
}

func TestFormatsOfPreferences(t *testing.T) {
	for row, want := range pairFormats {
		if got := describePair(pairMessages.Replace(row), tasks.ChatModel); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %q, want %q", row, got, want)
		}
	}

	if got := describePair(`{"instruction":"q","chosen":"a","rejected":"b"}`, tasks.Decoder); !strings.HasSuffix(got, "Response:\n|a|b") {
		t.Errorf("without a chat template: %q, want Alpaca's prompt", got)
	}
}

func FuzzPreferences(f *testing.F) {
	for row := range pairFormats {
		f.Add(pairMessages.Replace(row))
	}
	f.Fuzz(func(_ *testing.T, row string) { describePair(row, tasks.ChatModel) })
}
