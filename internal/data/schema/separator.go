package schema

import (
	"regexp"
	"slices"
	"strings"

	"carillon/internal/data/records"
)

// Separator is the string between the labels in a cell. If it is "", the whole cell is one label.
type Separator string

// commonSeparators are the usual separators. The later ones are more common inside labels.
var commonSeparators = []Separator{"|", ";", ","}

// angles is the Separator of Stack Overflow's tags: <a><b>.
const angles Separator = "><"

var inAngles = regexp.MustCompile(`^(<[^<>]+>)+$`)

// SeparatorOf detects the separator of a column, given how often each cell occurs. It returns the first of |, ;, the
// comma and angle brackets that is more than a twentieth as frequent as the most frequent of them. If none occurs,
// it returns a space if the words also occur as cells of their own, and otherwise "".
func SeparatorOf(cells map[string]int) Separator {
	texts := map[string]int{}
	for cell, n := range cells {
		if _, isList := ListIn(cell); !isList && !records.Missing(cell) {
			texts[cell] = n
		}
	}

	candidates := append(slices.Clone(commonSeparators), angles)
	counts := map[Separator]int{}
	most := 0
	for text, n := range texts {
		for _, s := range candidates {
			if s.occursIn(text) {
				counts[s] += n
				most = max(most, counts[s])
			}
		}
	}

	for _, s := range candidates {
		if 20*counts[s] > most {
			return s
		}
	}

	if wordsStandAlone(texts) {
		return " "
	}
	return ""
}

func (s Separator) occursIn(text string) bool {
	if s == angles {
		return inAngles.MatchString(text)
	}
	return strings.Contains(text, string(s))
}

// wordsStandAlone reports whether most words of the multi-word cells also occur as whole cells. This tells two
// labels, such as "news sport", from one label, such as "very good".
func wordsStandAlone(cells map[string]int) bool {
	all := 0
	alone := 0
	for cell, n := range cells {
		for word := range strings.FieldsSeq(cell) {
			if word == cell {
				continue
			}

			all += n
			if cells[word] > 0 {
				alone += n
			}
		}
	}

	return all > 0 && 4*alone >= 3*all
}

// findSeparator detects the separator of a field that is known to hold several labels. It needs less evidence for a
// space than SeparatorOf does: it is enough that there are more distinct cells than distinct words.
func findSeparator(field string, all []records.Record) Separator {
	cells := map[string]int{}
	for _, r := range all {
		value, _ := records.LookUp(r.Fields, field)
		if _, isList := ListIn(value); !isList && !records.Missing(value) {
			cells[strings.TrimSpace(records.Text(value))]++
		}
	}

	words := map[string]bool{}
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

// forKnown corrects the separator for one cell with the help of known labels, because a few records may not be
// enough to detect it. A known label is never split, and known labels between spaces are.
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
	for _, s := range commonSeparators {
		n := strings.Count(text, string(s))
		isInEveryGap := n == len(tags)-1 && !slices.Contains(tags, string(s))
		if n > 0 && (len(tags) == 1 || isInEveryGap) {
			return strings.Fields(strings.ReplaceAll(text, string(s), " "))
		}
	}
	return tags
}
