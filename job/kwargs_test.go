package job

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestKwargsSurviveEveryEncoding(t *testing.T) {
	const want = `{"a":"","b":[1,0.5,{"c":null}],"day":"2024-07-26","tag":"<🔔>"}`
	r, err := NewRecipe("b", Dataset{Path: "d"}).With(`chat_template_kwargs={tag: <🔔>, day: 2024-07-26, b: [1, 0.5, {c: null}], a: ""}`)
	if err != nil {
		t.Fatal(err)
	}
	asYAML, _ := r.Spec().YAML()
	asJSON, _ := json.Marshal(r)
	for _, text := range [][]byte{asYAML, asJSON} {
		if again, err := ParseRecipe("r.yaml", text); err != nil || again.Spec().ChatTemplateKwargs != want {
			t.Errorf("%s gives %s, %v", text, again.Spec().ChatTemplateKwargs, err)
		}
	}
	var s Spec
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
		if err := new(Spec).Set("chat_template_kwargs", value); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: err = %v; want %q", value, err, want)
		}
	}
}
