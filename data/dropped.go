package data

import (
	"fmt"
	"unicode/utf8"

	"carillon/internal/tokenizer"
)

// droppedCharacters counts the examples that lose characters in the tokenizer, without an unknown token in their place.
type droppedCharacters struct {
	tok      *tokenizer.Tokenizer
	affected int
	first    string // the first such character, and its file and line
}

// add checks the text of an example. from returns the example's file and line.
func (d *droppedCharacters) add(text string, from func() string) {
	at := d.tok.IndexDropped(text)
	if at < 0 {
		return
	}

	d.affected++
	if d.first == "" {
		character, _ := utf8.DecodeRuneInString(text[at:])
		d.first = fmt.Sprintf("%U in %s", character, from())
	}
}

func (d *droppedCharacters) warnings() []string {
	if d.affected == 0 {
		return nil
	}

	return []string{
		fmt.Sprintf("the tokenizer drops characters from %s, such as %s: replace them, or use another base model",
			plural(d.affected, "example"), d.first),
	}
}
