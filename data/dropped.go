package data

import (
	"fmt"
	"unicode/utf8"

	"carillon/internal/tokenizer"
)

// droppedBytes counts the examples that lose bytes in the tokenizer, without an unknown token in their place.
type droppedBytes struct {
	tok      *tokenizer.Tokenizer
	affected int
	first    string // the first character that loses a byte, and its file and line
}

// add checks the text of an example. from returns the example's file and line.
func (d *droppedBytes) add(text string, from func() string) {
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

func (d *droppedBytes) warnings() []string {
	if d.affected == 0 {
		return nil
	}

	return []string{
		fmt.Sprintf("the tokenizer drops characters from %s, such as %s: replace them, or use another base model",
			plural(d.affected, "example"), d.first),
	}
}
