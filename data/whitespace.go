package data

import (
	"fmt"
	"slices"
	"strings"

	"carillon/data/schema"
)

// layouts lists the kinds of white space that some tokenizers, such as T5's, do not preserve. In each entry, text is a
// sample of the white space, and collapsed is what such a tokenizer reduces it to. If both give the same tokens, the
// tokenizer loses that kind.
var layouts = []struct{ name, text, collapsed string }{
	{name: "line breaks", text: "\n", collapsed: " "},
	{name: "indentation", text: "\n  ", collapsed: "\n "},
	{name: "tabs", text: "\t", collapsed: " "},
}

// layoutWarnings warns of white space in the targets that the model cannot learn to generate.
func (t *exampleTokenizer) layoutWarnings(examples []schema.Example) []string {
	if !t.settings.TaskType.Generates() {
		return nil
	}

	var lost []string
	affected := map[int]bool{}
	for _, l := range layouts {
		isLost := slices.Equal(t.tok.Encode("a"+l.text+"a", nil), t.tok.Encode("a"+l.collapsed+"a", nil))
		if !isLost {
			continue
		}

		occurs := false
		for i, x := range examples {
			_, _, answer, _ := x.Question()
			if strings.Contains(strings.TrimSpace(answer+x.Text), l.text) {
				affected[i] = true
				occurs = true
			}
		}
		if occurs {
			lost = append(lost, l.name)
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
