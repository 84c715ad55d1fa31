package data

import (
	"fmt"
	"slices"
	"strings"

	"carillon/internal/data/schema"
)

// layouts lists kinds of white space, each with the text that a tokenizer which loses it, such as T5's, reads instead.
var layouts = []struct{ name, text, instead string }{
	{name: "line breaks", text: "\n", instead: " "},
	{name: "indentation", text: "\n  ", instead: "\n "},
	{name: "tabs", text: "\t", instead: " "},
}

// layoutWarnings warns of white space in the targets that the model cannot learn to generate.
func (t *exampleTokenizer) layoutWarnings(examples []schema.Example) []string {
	if !t.settings.TaskType.Generates() {
		return nil
	}

	var lost []string
	affected := map[int]bool{}
	for _, l := range layouts {
		isLost := slices.Equal(t.tok.Encode("a"+l.text+"a", nil), t.tok.Encode("a"+l.instead+"a", nil))
		if !isLost {
			continue
		}

		for i, x := range examples {
			if _, _, answer, _ := x.Question(); strings.Contains(strings.TrimSpace(answer+x.Text), l.text) {
				affected[i] = true
				lost = slices.Compact(append(lost, l.name))
			}
		}
	}

	if lost == nil {
		return nil
	}
	return []string{
		fmt.Sprintf("%d of %d targets have %s, which the tokenizer loses, so the model cannot learn to generate them; "+
			"replace them with a marker, or use another base model",
			len(affected), len(examples), strings.Join(lost, " or ")),
	}
}
