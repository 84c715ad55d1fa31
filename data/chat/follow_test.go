package chat

import (
	"slices"
	"strings"
	"testing"

	"carillon/internal/tokenizer"
)

// asking returns a template that writes one text before an answer, and another in the generation prompt.
func asking(written, asked string) string {
	return "{% for m in messages %}<{{ m.role[0] }}>{{ '" + written + "' if m.role == 'assistant' }}{{ m.content }}</s>{% endfor %}" +
		"{{ '<a>" + asked + "' if add_generation_prompt }}"
}

func TestAnAnswerFollowsItsPrompt(t *testing.T) {
	for _, tt := range []struct {
		name, written, asked, answers, want string
		warns                               bool
	}{
		{"a closed block", "", "<t></t>", "b", "<u>q</s><a><t></t>【b</s>】", false},
		{"each turn", "", "<quiet>", "b,c", "<u>q</s><a><quiet>【b</s>】|<u>q</s><a>b</s><u>q</s><a><quiet>【c</s>】", false},
		{"the answer starts like the block", "", "<quiet>", "<q>", "<u>q</s><a><quiet>【<q></s>】", false},
		{"white space", "<t></t>", "<t>\n", "b", "<u>q</s><a><t>\n【</t>b</s>】", false},
		{"only the end of a block", "</t>", "<t>", "b", "<u>q</s><a><t>【</t>b</s>】", false},
		{"reasoning in an open block", "", "<think>\n", "<think>r</think>b", "<u>q</s><a><think>\n【r</think>b</s>】", false},
		{"reasoning after a closed block", "", "<t></t>", "<t>r</t>b", "<u>q</s><a><t>【r</t>b</s>】", true},
		{"a block that nothing closes", "", "<think>", "b,c", "<u>q</s><a>【b</s>】<u>q</s><a>【c</s>】", true},
		{"words", "", "Steps:", "b", "<u>q</s><a>【b</s>】", true},
	} {
		tok := chatTokenizer(t, asking(tt.written, tt.asked))
		c, err := Open("", tok)
		if err != nil {
			t.Fatal(err)
		}

		var x Conversation
		for answer := range strings.SplitSeq(tt.answers, ",") {
			x.Messages = append(x.Messages, Message{Role: "user", Content: "q"}, Message{Role: "assistant", Content: answer})
		}

		if got := encodeChat(t, c, tok, x, false); got != tt.want {
			t.Fatalf("%s:\ngot  %q\nwant %q", tt.name, got, tt.want)
		}
		if rows, _ := c.Encode(x, false); (rows[0].Mismatch != "") != tt.warns {
			t.Errorf("%s: the mismatch is %q", tt.name, rows[0].Mismatch)
		}
	}
}

func TestAnOpenBlockKeepsTheTokensOfThePrompt(t *testing.T) {
	tok, err := tokenizer.Open("../../internal/tokenizer/testdata/qwen2", "")
	if err != nil || len(tok.Encode("\n\n", nil)) != 1 {
		t.Fatalf("want a tokenizer that joins two newlines: %v", err)
	}
	c, err := Open(asking("<think>\n\n</think>", "<think>\n"), tok)
	if err != nil {
		t.Fatal(err)
	}

	talk := slices.Repeat([]Message{{Role: "user", Content: "q"}, {Role: "assistant", Content: "b"}}, 2)
	rows, err := c.Encode(Conversation{Messages: talk}, false)
	if err != nil || len(rows) != 2 {
		t.Fatalf("%d rows, %v", len(rows), err)
	}

	for i, row := range rows {
		want, _ := c.Prompt(Conversation{Messages: talk[:2*i+1]})
		if got := row.Tokens[:slices.Index(row.Trained, true)]; !slices.Equal(got, want) {
			t.Errorf("answer %d follows %v, want %v", i, got, want)
		}
	}
}

func TestATurnThatGoesOnAfterACall(t *testing.T) {
	// Like Gemma 4's template, this one ends a turn after a tool's result only while no answer follows.
	c := templateOf(t, "{% for m in messages %}{{ m.content }}{% if m.role == 'user' %}<a>"+
		"{% elif m.tool_calls %}({{ m.tool_calls[0].function.name }})<wait>{% elif loop.last %}</s>{% endif %}{% endfor %}", "<wait>")

	call := probeCall()[1]
	x := Conversation{Messages: []Message{{Role: "user", Content: "q"}, call, {Role: "tool", Content: "r"}, call}}

	const want = "q<a>【(ring_bell)<wait>】r</s>【(ring_bell)<wait>】"
	if got := encodeChat(t, c, c.tok, x, false); got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
