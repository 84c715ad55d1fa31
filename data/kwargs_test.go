package data

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"carillon/data/chat"
	"carillon/job/recipe"
)

const moodTemplate = `{{ mood }}/{{ tone }}:{% for m in messages %}{{ m.content }}{{ eos_token }}{% endfor %}`

// chatRecipe returns a recipe for some records and a chat template.
func chatRecipe(t *testing.T, records, template string, changes ...string) recipe.Recipe {
	t.Helper()

	changes = append(changes, "val_set_size=0", "chat_template="+file(t, "template.jinja", template))
	return must(recipeFor(t, "x.jsonl", records).With(changes...))
}

func TestKwargsMayDifferByRecord(t *testing.T) {
	const (
		question = `[{"role": "user", "content": "q"}]`
		chatted  = `"messages": [{"role": "user", "content": "q"}, {"role": "assistant", "content": "a"}]`
	)
	tok := byteTokenizer(t, end)

	for _, tt := range []struct {
		fields  string
		changes []string
	}{
		{fields: chatted},
		{fields: `"prompt": ` + question + `, "completion": [{"role": "assistant", "content": "a"}]`},
		{fields: `"prompt": ` + question + `, "chosen": "a", "rejected": "b"`},
		{fields: `"prompt": ` + question + `, "answer": "a"`, changes: []string{"task_type=grpo", `graders=[{"type": "exact"}]`}},
	} {
		var records strings.Builder
		for _, kwargs := range []string{`{"mood": "sad"}`, `null`, `"{\"tone\": \"low\", \"mood\": \"odd\"}"`} {
			fmt.Fprintf(&records, "{%s, \"chat_template_kwargs\": %s}\n", tt.fields, kwargs)
		}

		// Records that differ only in their variables are no duplicates.
		changes := append([]string{"chat_template_kwargs={mood: calm, tone: high}", "dataset_exact_deduplication=true"}, tt.changes...)
		r := chatRecipe(t, records.String(), moodTemplate, changes...)
		c, spec, err := planned(t, r, Model{Tokenizer: tok, ContextLength: 512}, false)
		if err != nil {
			t.Fatalf("%s: %v", tt.fields, err)
		}
		rows, _, err := rowsOf(t, c, spec, tok, 0)
		if err != nil {
			t.Fatalf("%s: %v", tt.fields, err)
		}

		var got []string
		for _, row := range rows {
			start, _, _ := strings.Cut(tok.Decode(row.Tokens), ":")
			got = append(got, start)
		}
		if want := "sad/high calm/high odd/low"; strings.Join(got, " ") != want {
			t.Errorf("%s: %q; want %s", tt.fields, got, want)
		}
	}
}

func TestBadKwargsOfARecordAreReported(t *testing.T) {
	tok := byteTokenizer(t, end)

	for kwargs, want := range map[string]string{
		`true`:                      `x.jsonl:1: field "chat_template_kwargs" is the boolean true: expected names with values`,
		`{"enable_thinking": "no"}`: `field "chat_template_kwargs": enable_thinking is the text "no"`,
		`{"messages": []}`:          `messages comes from the conversation`,
		`{"mod": "sad"}`:            `x.jsonl:1: chat_template_kwargs: \"mod\" has no effect`,
	} {
		record := `{"messages": [{"role": "user", "content": "q"}, {"role": "assistant", "content": "a"}], "chat_template_kwargs": ` +
			kwargs + `}`
		c, spec, err := planned(t, chatRecipe(t, record, moodTemplate), Model{Tokenizer: tok, ContextLength: 512}, false)

		got := fmt.Sprint(err)
		if err == nil {
			_, report, _ := rowsOf(t, c, spec, tok, 0)
			got = fmt.Sprintf("%q", report.ModelWarnings)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s; want %s", kwargs, got, want)
		}
	}
}

func TestATemplateThatExceedsItsLimitIsNotSkipped(t *testing.T) {
	const loop = `{% for i in range(9999) %}{% for j in range(9999) %}{% endfor %}{% endfor %}`
	record := `{"messages": [{"role": "user", "content": "%s"}, {"role": "assistant", "content": "a"}]}` + "\n"
	records := fmt.Sprintf(record+record+record, "p", "q", "r")

	for _, condition := range []string{"true", "messages[0].content == 'q'", "add_generation_prompt"} {
		r := chatRecipe(t, records, "{% if "+condition+" %}"+loop+"{% endif %}"+moodTemplate, "on_bad_row=skip")
		if _, _, err := planned(t, r, Model{Tokenizer: byteTokenizer(t, end), ContextLength: 512}, false); !errors.Is(err, chat.ErrLimit) {
			t.Errorf("a loop if %s: %v; want %v", condition, err, chat.ErrLimit)
		}
	}
}
