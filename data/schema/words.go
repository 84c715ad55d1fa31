package schema

import (
	"strconv"
	"strings"

	"carillon/data/records"
)

// taggedWords fills in an example for token classification: the record's words, and one label for each word.
func (p *rowParser) taggedWords(x *Example) {
	x.Words = p.words()
	x.Labels = p.tags()
	x.Text = strings.Join(x.Words, " ")

	if len(x.Words) != len(x.Labels) {
		p.fail("field %q has %d labels for the %d words in %q; expected one for each",
			p.fields[keyLabel], len(x.Labels), len(x.Words), p.fields[keyText])
	}
}

// list returns the record's words (keyText) or tags (keyLabel) if they are given as a list, and reports whether they
// are. A string such as "['a', 'b']" counts as a list too. Ordinary prose can also be in brackets, as in "[citation
// needed]", so for words, such a string counts only if its items are quoted or it is valid JSON.
func (p *rowParser) list(key string) ([]any, bool) {
	value := p.cell(p.fields[key])
	text, _ := value.(string)

	mayBeProse := key == keyText && strings.HasPrefix(text, "[") && !beginsList(text)
	if mayBeProse {
		return records.ListOf(value) // Unlike ListIn, this accepts only valid JSON.
	}
	return ListIn(value)
}

// items returns the record's words (keyText) or tags (keyLabel). They may be a list, or a text that is split here.
func (p *rowParser) items(key string) []any {
	value := p.value(key)
	items, isList := p.list(key)
	if !isList {
		text, isText := value.(string)
		switch {
		case !isText || beginsList(text):
			p.fail("field %q is %s, expected a list", p.fields[key], quoteValue(value))
		case key == keyLabel:
			items = anyOf(SplitTags(text))
		default:
			items = anyOf(strings.Fields(text))
		}
	}

	if len(items) == 0 {
		p.failMissing("field %q is empty, expected a list with an item for each word", p.fields[key])
	}
	return items
}

func (p *rowParser) words() (words []string) {
	for i, item := range p.items(keyText) {
		words = append(words, records.Text(item))
		if words[i] == "" && item != "" {
			p.fail("field %q: word %d is %s, expected a string", p.fields[keyText], i+1, records.Describe(item))
		}
	}
	return words
}

func (p *rowParser) tags() (tags []string) {
	for i, item := range p.items(keyLabel) {
		labels, ok := labelsIn([]any{item}) // one label, or none if !ok
		if !ok || labels[0] == "" || isNegative(labels[0]) {
			p.fail("field %q: label %d is %s, expected a name or a number from 0", p.fields[keyLabel], i+1, quoteValue(item))
		}
		tags = append(tags, labels...)
	}
	return tags
}

// isNegative reports whether a tag is a number such as -100, with which some datasets mark words without a label.
func isNegative(tag string) bool {
	number, _ := strconv.Atoi(tag)
	return number < 0
}
