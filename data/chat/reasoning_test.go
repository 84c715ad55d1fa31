package chat

import (
	"testing"

	"carillon/job"
)

// streamed pushes the tokens one at a time, and joins the pieces that the parser returns.
func streamed(d *ReasoningParser, tokens []int32) (reasoning, answer string) {
	for _, token := range tokens {
		r, a := d.Push(token)
		reasoning += r
		answer += a
	}

	r, a := d.Flush()
	return reasoning + r, answer + a
}

func TestReasoningIsSeparatedFromTheAnswer(t *testing.T) {
	tok := chatTokenizer(t, "", "<|channel>", "<channel|>")
	think := job.ReasoningTagsIn("<think>")
	channel := job.ReasoningTagsIn("<channel|>")

	for _, tt := range []struct {
		tags                            job.ReasoningTags
		prompt, text, reasoning, answer string
	}{
		{channel, "", "<|channel>thought\nit is 42<channel|>42</s>", "it is 42", "42"},
		{channel, "<|channel>thought\n", "a<channel|>b", "a", "b"},
		{channel, "<|channel>thought\n<channel|>", "b", "", "b"},
		{think, "", "<think>\n\n</think>\n\nyes\n", "", "yes\n"},
		{think, "", "\n<think>ä </b> c\n</think>ö", "ä </b> c", "ö"},
		{think, "<think>\n", "cut at </th", "cut at </th", ""},
		{think, "", " <thin", "", " <thin"},
		{think, "", "write <think>a</think>", "", "write <think>a</think>"},
		{job.ReasoningTags{}, "", "<think>a</think>b", "", "<think>a</think>b"},
	} {
		for _, decode := range []func(*ReasoningParser, []int32) (string, string){(*ReasoningParser).Decode, streamed} {
			reasoning, answer := decode(NewReasoningParser(tok, tt.tags, tok.Encode(tt.prompt, nil)), tok.Encode(tt.text, nil))
			if reasoning != tt.reasoning || answer != tt.answer {
				t.Errorf("%q after %q: %q and %q, want %q and %q", tt.text, tt.prompt, reasoning, answer, tt.reasoning, tt.answer)
			}
		}
	}
}

func TestAnEmptyReasoningWithALossIsReported(t *testing.T) {
	const empty = "<think>\n\n</think>"

	for _, tt := range []struct {
		name, written, asked, answer string
		want                         bool
	}{
		{"thinking is on", empty, "", "b", true},
		{"the prompt opens the thought", empty, "<think>\n", "b", true},
		{"thinking is off", empty, empty, "b", false},
		{"the data asks for it", "", "<think>", empty + "b", false},
	} {
		rows, err := templateOf(t, asking(tt.written, tt.asked)).Encode(turns("q", tt.answer), false)
		if err != nil || rows[0].EmptyReasoning != tt.want {
			t.Errorf("%s: %+v, %v", tt.name, rows, err)
		}
	}
}
