package schema

import (
	"regexp"
	"slices"
	"strings"

	"carillon/data/records"
)

// Separator is the string between the labels in a cell. If it is "", the whole cell is one label.
type Separator string

// commonSeparators are the usual separators, in order of preference. The comma is last, because it often occurs inside
// a label.
var commonSeparators = []Separator{"|", ";", ","}

// angles is the Separator of Stack Overflow's tags: <a><b>.
const angles Separator = "><"

var inAngles = regexp.MustCompile(`^(<[^<>]+>)+$`)

// SeparatorOf detects the separator of a column, given how often each cell occurs.
//
// It tries "|", ";", "," and angle brackets in that order, and skips a candidate that occurs at most 5% as often as
// the most frequent one. If no candidate occurs, it returns a space if the words of cells such as "news sport" also
// occur alone. Otherwise it returns "".
func SeparatorOf(cells map[string]int) Separator {
	texts := map[string]int{}
	for cell, n := range cells {
		if _, isList := ListIn(cell); !isList && !records.Missing(cell) {
			texts[cell] = n
		}
	}

	candidates := append(slices.Clone(commonSeparators), angles)
	counts := map[Separator]int{}
	maxCount := 0
	for text, n := range texts {
		for _, s := range candidates {
			if s.occursIn(text) {
				counts[s] += n
				maxCount = max(maxCount, counts[s])
			}
		}
	}

	for _, s := range candidates {
		if 20*counts[s] > maxCount {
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

// findSeparator detects the separator of a field that is known to hold several labels. If SeparatorOf finds none,
// findSeparator still chooses the space if there are more distinct cells than distinct words, which suggests that
// the cells are combinations of one-word labels.
func findSeparator(field string, all []records.Record) Separator {
	cells := map[string]int{}
	for _, r := range all {
		value, _ := records.LookUp(r.Fields, field)
		if _, isList := ListIn(value); !isList && !records.Missing(value) {
			cells[strings.TrimSpace(records.Text(value))]++
		}
	}

	if s := SeparatorOf(cells); s != "" {
		return s
	}

	words := map[string]bool{}
	for cell := range cells {
		for word := range strings.FieldsSeq(cell) {
			words[word] = true
		}
	}
	if len(cells) > len(words) {
		return " "
	}
	return ""
}

// forKnown corrects the separator for one cell with the help of known labels, because detection is unreliable with
// few records. A cell that equals a known label is not split. If no separator was detected, a cell whose words are
// all known labels is split at spaces.
func (s Separator) forKnown(labels map[string]bool, cell any) Separator {
	text := strings.TrimSpace(records.Text(cell))
	isUnknown := func(label string) bool { return !labels[label] }

	switch {
	case labels[text]:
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
		return strings.Split(text[1:len(text)-1], string(angles))
	case s == "":
		return []string{text}
	}
	return strings.Split(text, string(s))
}

// SplitTags splits a text with one tag per word: "O B-PER", "O,B-PER" or "O, B-PER". A comma that stands alone, as in
// the part-of-speech tags "NN , VB", is itself a tag.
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
