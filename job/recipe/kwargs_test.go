package recipe

import (
	"encoding/json"
	"strings"
	"testing"

	"carillon/job"
)

func TestKwargsSurviveEveryEncoding(t *testing.T) {
	const want = `{"a":"","b":[1,0.5,{"c":null}],"day":"2024-07-26","tag":"<🔔>"}`
	r, err := New("b", job.Dataset{Path: "d"}).With(`chat_template_kwargs={tag: <🔔>, day: 2024-07-26, b: [1, 0.5, {c: null}], a: ""}`)
	if err != nil {
		t.Fatal(err)
	}

	asYAML := savedText(r, r.Spec())
	asJSON, _ := json.Marshal(r)
	for _, text := range [][]byte{asYAML, asJSON} {
		if again, err := Parse("r.yaml", text); err != nil || again.Spec().ChatTemplateKwargs != want {
			t.Errorf("%s gives %s, %v", text, again.Spec().ChatTemplateKwargs, err)
		}
	}

	var s job.Spec
	if err := json.Unmarshal(r.Spec().Encode(), &s); err != nil || s.ChatTemplateKwargs != want {
		t.Errorf("the spec has %s, %v", s.ChatTemplateKwargs, err)
	}
}

func TestInvalidKwargs(t *testing.T) {
	for value, want := range map[string]string{
		"false":                 "expected names with values",
		"{a: .nan}":             "expected names with values",
		"{messages: []}":        "messages comes from the conversation",
		"{enable_thinking: no}": "expected true or false",
		"{a: &x 1, b: [*x]}":    "alias",
	} {
		if _, err := (Recipe{}).With("chat_template_kwargs=" + value); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: err = %v; want %q", value, err, want)
		}
	}
}
