package data

import (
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
	if n := must(c.CountTrained(t.Context(), []schema.Example{text("cdef"), conversation("Is it loud?")})); n != 2 {
		t.Errorf("%d of 2 trained examples are found", n)
	}
	if n := must(c.CountTrained(t.Context(), []schema.Example{text("defgh"), text("zx"), conversation("Is it old?")})); n != 0 {
		t.Errorf("%d new examples count as trained", n)
	}
}
