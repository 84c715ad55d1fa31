package chat

import (
	"strings"
	"testing"
)

func TestAnswersEndWithASpecialToken(t *testing.T) {
	const each = "{% for m in messages %}{{ m.role[0] }}:{{ m.content }}"
	const prompt = "{% endfor %}{% if add_generation_prompt %}a:{% endif %}"
	tok := chatTokenizer(t, "", "<|eot_id|>")
	talk := Conversation{
		Messages: []Message{
			{Role: "user", Content: "1"}, {Role: "assistant", Content: "2"}, {Role: "user", Content: "3"},
			{Role: "assistant", Content: "4"},
		},
	}

	for _, tt := range []struct{ template, warning, want string }{
		{"llama3", "", ""}, {"zephyr", "", ""}, {each + "</answer>{{ eos_token }}" + prompt, "", ""},
		{"chatml", "ends a turn with <|im_end|>", "assistant\n【2</s>】\n<|im_start|>user\n3</s>\n"},
		{"gemma", "ends a turn with <end_of_turn>", "model\n【4</s>】"},
		{each + "<|end|>" + prompt + "{{ eos_token if not add_generation_prompt }}", "ends a turn with <|end|>", "a:【4</s></s>】"},
		{each + "\n" + prompt, "</s>, is appended", "u:1\na:【2</s>】\nu:3\na:【4</s>】\n"},
		{each + "{{ '<|e' + 'nd|>' }}" + prompt, "</s>, is appended", "a:【4</s><|end|>】"},
	} {
		c, err := Open(tt.template, tok)
		if err != nil {
			t.Fatal(err)
		}

		text, warning := c.WithEnd()
		if (text == "") != (tt.want == "") || (warning == "") != (tt.want == "") || !strings.Contains(warning, tt.warning) {
			t.Errorf("%s: %q, and the template %q", tt.template, warning, text)
		}
		if text == "" {
			continue
		}

		if c, err = Open(text, tok); err != nil {
			t.Fatal(err)
		}
		rows, err := c.Encode(talk, false)
		if err != nil {
			t.Fatal(err)
		}

		last := rows[len(rows)-1]
		if got := markTrained(tok, last.Tokens, last.Trained); !strings.Contains(got, tt.want) {
			t.Errorf("%s: %q; want %q in it", tt.template, got, tt.want)
		}
		if again, warning := c.WithEnd(); again+warning != "" {
			t.Errorf("%s is fixed twice: %s", tt.template, warning)
		}
	}
}
