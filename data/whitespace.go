package data

import (
	"fmt"
	"slices"
	"strings"

	"carillon/data/schema"
)

// whitespaces lists the kinds of white space that some tokenizers, such as T5's, do not preserve. In each entry, text is a
// sample of the white space, and collapsed is what such a tokenizer reduces it to. If both give the same tokens, the
// tokenizer loses that kind.
var whitespaces = []whitespace{
	{name: "line breaks", text: "\n", collapsed: " "},
	{name: "indentation", text: "\n  ", collapsed: "\n "},
	{name: "tabs", text: "\t", collapsed: " "},
}

type whitespace struct{ name, text, collapsed string }

// lostWhitespace finds white space in the targets that the model cannot learn to generate.
type lostWhitespace struct {
	lost              []whitespace
	occurs            map[whitespace]bool
	affected, targets int
}

func (t *exampleTokenizer) newLostWhitespace() *lostWhitespace {
	found := &lostWhitespace{occurs: map[whitespace]bool{}}
	for _, l := range whitespaces {
		isLost := slices.Equal(t.tok.Encode("a"+l.text+"a", nil), t.tok.Encode("a"+l.collapsed+"a", nil))
		if isLost && t.settings.TaskType.Generates() {
			found.lost = append(found.lost, l)
		}
	}
	return found
}

func (f *lostWhitespace) add(x schema.Example) {
	f.targets++

	isAffected := false
	for _, l := range f.lost {
		_, _, answer, _ := x.Question()
		if strings.Contains(strings.TrimSpace(answer+x.Text), l.text) {
			f.occurs[l] = true
			isAffected = true
		}
	}

	if isAffected {
		f.affected++
	}
}

func (f *lostWhitespace) warnings() []string {
	if f.affected == 0 {
		return nil
	}

	var names []string
	for _, l := range f.lost {
		if f.occurs[l] {
			names = append(names, l.name)
		}
	}

	return []string{
		fmt.Sprintf("%d of %d targets have %s, which the tokenizer loses, so the model cannot learn to generate them; "+
			"replace them with a marker, or use another base model",
			f.affected, f.targets, strings.Join(names, " or ")),
	}
}
