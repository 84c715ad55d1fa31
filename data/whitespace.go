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
var layouts = []layout{
	{name: "line breaks", text: "\n", collapsed: " "},
	{name: "indentation", text: "\n  ", collapsed: "\n "},
	{name: "tabs", text: "\t", collapsed: " "},
}

type layout struct{ name, text, collapsed string }

// lostLayouts finds white space in the targets that the model cannot learn to generate.
type lostLayouts struct {
	lost              []layout
	occurs            map[layout]bool
	affected, targets int
}

func (t *exampleTokenizer) newLostLayouts() *lostLayouts {
	found := &lostLayouts{occurs: map[layout]bool{}}
	for _, l := range layouts {
		isLost := slices.Equal(t.tok.Encode("a"+l.text+"a", nil), t.tok.Encode("a"+l.collapsed+"a", nil))
		if isLost && t.settings.TaskType.Generates() {
			found.lost = append(found.lost, l)
		}
	}
	return found
}

func (f *lostLayouts) add(x schema.Example) {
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

func (f *lostLayouts) warnings() []string {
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
