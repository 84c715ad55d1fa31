package schema

import (
	"regexp"
	"slices"
	"strings"

	"carillon/internal/data/records"
)

// Separator stands between the labels in the texts of a column. With "" a text is one label.
type Separator string

// signs are the usual separators. The later ones are more common inside labels.
var signs = []Separator{"|", ";", ","}

// angles is the Separator of Stack Overflow's tags: <a><b>.
const angles Separator = "><"

var inAngles = regexp.MustCompile(`^(<[^<>]+>)+$`)

// SeparatorOf returns the separator of a column, given how often each cell occurs. It is the first of | ; , that is more
// than a stray; else angle brackets; else a space, if the words also occur as cells of their own.
func SeparatorOf(cells map[string]int) Separator {
	texts := map[string]int{}
	with := map[Separator]int{}
	most := 0
	for cell, n := range cells {
		if _, isList := ListIn(cell); !isList && !records.Missing(cell) {
			texts[cell] = n
		}
	}
	for text, n := range texts {
		for _, s := range append(signs, angles) {
			if strings.Contains(text, string(s)) && s != angles || s == angles && inAngles.MatchString(text) {
				with[s] += n
				most = max(most, with[s])
			}
		}
	}
	for _, s := range append(signs, angles) {
		if 20*with[s] > most {
			return s
		}
	}
	if wordsStandAlone(texts) {
		return " "
	}
	return ""
}

// wordsStandAlone reports whether the cells with several words are mostly made of other cells. "very good" is not.
func wordsStandAlone(cells map[string]int) bool {
	all := 0
	alone := 0
	for cell, n := range cells {
		for word := range strings.FieldsSeq(cell) {
			if word != cell {
				all += n
				alone += n * min(1, cells[word])
			}
		}
	}
	return all > 0 && 4*alone >= 3*all
}

// findSeparator is SeparatorOf for a field that is known to have several labels. So spaces need less evidence: that
// the cells are more than the words that they combine.
func findSeparator(field string, all []records.Record) Separator {
	cells := map[string]int{}
	words := map[string]bool{}
	for _, r := range all {
		value, _ := records.LookUp(r.Fields, field)
		if _, isList := ListIn(value); !isList && !records.Missing(value) {
			cells[strings.TrimSpace(records.Text(value))]++
		}
	}
	for cell := range cells {
		for word := range strings.FieldsSeq(cell) {
			words[word] = true
		}
	}
	if s := SeparatorOf(cells); s != "" || len(words) >= len(cells) {
		return s
	}
	return " "
}

// forKnown returns the separator for a cell if some labels are known. A few records may not show how their column is
// written.
func (s Separator) forKnown(labels []string, cell any) Separator {
	text := strings.TrimSpace(records.Text(cell))
	isUnknown := func(label string) bool { return !slices.Contains(labels, label) }
	switch {
	case !isUnknown(text):
		return ""
	case s == "" && !slices.ContainsFunc(strings.Fields(text), isUnknown):
		return " "
	}
	return s
}

func (s Separator) split(text string) []string {
	text = strings.TrimSpace(text)
	switch {
	case s == " ":
		return strings.Fields(text)
	case s == angles && inAngles.MatchString(text):
		text = text[1 : len(text)-1]
	case s == "":
		return []string{text}
	}
	return strings.Split(text, string(s))
}

// SplitTags returns the labels of words in a text: "O B-PER", "O,B-PER" or "O, B-PER". Between spaces a comma may be a
// label itself, as for parts of speech.
func SplitTags(text string) []string {
	tags := strings.Fields(text)
	for _, s := range signs {
		if n := strings.Count(text, string(s)); n > 0 && (len(tags) == 1 || n == len(tags)-1 && !slices.Contains(tags, string(s))) {
			return strings.Fields(strings.ReplaceAll(text, string(s), " "))
		}
	}
	return tags
}
