package data

import (
	"slices"
	"strings"
	"testing"

	"carillon/data/chat"
	"carillon/data/schema"
)

func TestATrainedExampleIsFoundInAnotherFormat(t *testing.T) {
	text := func(letters string) schema.Example {
		x := schema.Example{Type: schema.TypeText}
		for _, letter := range letters {
			x.Text += strings.Repeat(string(letter), 50) + "\n"
		}
		return x
	}
	conversation := func(question string) schema.Example {
		return schema.Example{Messages: []chat.Message{{Role: "user", Content: question}, {Role: "assistant", Content: "Yes."}}}
	}

	c := corpusOf(text("abcd"), text("zu"), text("zv"), text("zw"), schema.Example{Prompt: "Is it loud?", Completion: " Yes."})
	if n := CountMarked(must(c.Trained(t.Context(), []schema.Example{text("cdef"), conversation("Is it loud?")}))); n != 2 {
		t.Errorf("%d of 2 trained examples are found", n)
	}

	others := []schema.Example{text("defgh"), text("zx"), conversation("Is it old?")}
	if n := CountMarked(must(c.Trained(t.Context(), others))); n != 0 {
		t.Errorf("%d new examples count as trained", n)
	}
}

func TestAConversationLeaksItsBeginnings(t *testing.T) {
	conversation := func(system string, texts ...string) schema.Example {
		var messages []chat.Message
		for i, text := range texts {
			messages = append(messages, chat.Message{Role: []string{"user", "assistant"}[i%2], Content: text})
		}
		return schema.Example{Type: schema.TypeMessages, Messages: chat.WithSystem(system, messages)}
	}

	c := corpusOf(conversation("Be brief.", "Hi", "Hello.", "Is it loud?", "Yes.", "Thanks", "Welcome."))
	got := must(c.Trained(t.Context(), []schema.Example{
		conversation("", "Hi", "Hello."),
		conversation("be brief. ", "hi", "Hello.", "Is it loud?", "Yes."),
		conversation("Another document.", "Hi", "Hello."),
		conversation("", "Hi", "Hello.", "Is it new?"),
		conversation("Be brief.", "Hi", "Hello.", "Is it old?", "Yes."),
		conversation("", "Thanks", "Welcome."),
	}))
	if want := []bool{true, true, true, false, false, false}; !slices.Equal(got, want) {
		t.Errorf("trained: %v; want %v", got, want)
	}
}
