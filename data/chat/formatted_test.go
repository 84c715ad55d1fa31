package chat

import (
	"strings"
	"testing"
)

func templateOf(t *testing.T, template string, special ...string) *Template {
	t.Helper()

	c, err := Open(template, chatTokenizer(t, "", special...))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// turns returns a conversation in which the user and the assistant alternate.
func turns(texts ...string) (x Conversation) {
	for i, text := range texts {
		x.Messages = append(x.Messages, Message{Role: []string{"user", "assistant"}[i%2], Content: text})
	}
	return x
}

func TestAFormattedPromptIsNotFormattedAgain(t *testing.T) {
	for _, name := range []string{"chatml", "llama3", "gemma", "zephyr"} {
		c := templateOf(t, name, "<|im_end|>", "<|eot_id|>", "<end_of_turn>")
		want := encodeChat(t, c, c.tok, turns("q", "a"), false)

		tokens, _ := c.Prompt(turns("q"))
		prompt := c.tok.Decode(tokens)
		ending, _ := c.afterAnswer()

		for _, x := range []Conversation{turns(prompt, "a"+ending), turns(strings.TrimPrefix(prompt, "<s>"), "a")} {
			if got := encodeChat(t, c, c.tok, x, false); got != want {
				t.Errorf("%s:\ngot  %q\nwant %q", name, got, want)
			}
		}

		if _, err := c.Encode(turns("q", "a", prompt, "a"), false); err == nil || !strings.Contains(err.Error(), "message 3") {
			t.Errorf("%s: a formatted prompt after other messages gives %v", name, err)
		}
		if c.isFormatted(turns("What does " + prompt + " mean?")) {
			t.Errorf("%s: a question about the format counts as formatted", name)
		}
	}
}

func TestAnAnswerEndsOnce(t *testing.T) {
	c := templateOf(t, "chatml", "<|im_end|>")
	want := encodeChat(t, c, c.tok, turns("q", "a", "r", "b"), false)

	if got := encodeChat(t, c, c.tok, turns("q", "a<|im_end|>", "r", "b<|im_end|>\n"), false); got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
