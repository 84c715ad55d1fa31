package data

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/agnivade/levenshtein"

	"carillon/data/schema"
)

// spellingKey normalizes case and white space, so that all spellings of a class have the same key.
func spellingKey(label string) string { return strings.ToLower(tidy(label)) }

func tidy(label string) string { return strings.Join(strings.Fields(label), " ") }

// mergeSpellings gives each class a single spelling: the one in labels, or else the most common one. A spelling that is
// listed in labels is never changed, so listing two spellings keeps them as separate classes.
func (s exampleSet) mergeSpellings(labels []string) (merged []Spelling) {
	counts := map[string]int{}
	for _, x := range s {
		if x.Type == schema.TypeClassification {
			counts[x.Label]++
		}
		if x.Type == schema.TypeMultiLabel {
			for _, label := range x.Labels {
				counts[label]++
			}
		}
	}

	chosen := chooseSpellings(counts, labels)
	renamed := map[string]string{}
	for _, label := range slices.Sorted(maps.Keys(counts)) {
		if to := chosen[spellingKey(label)]; to != label && !slices.Contains(labels, label) {
			renamed[label] = to
			merged = append(merged, Spelling{Label: label, Class: to, Examples: counts[label]})
		}
	}

	for i, x := range s {
		s[i].Label = cmp.Or(renamed[x.Label], x.Label)
		if x.Type == schema.TypeMultiLabel {
			s[i].Labels = renameSet(x.Labels, renamed)
			s[i].Absent = renameSet(x.Absent, renamed)
		}
	}
	return merged
}

// renameSet renames labels in place, and returns them sorted and without duplicates.
func renameSet(labels []string, renamed map[string]string) []string {
	for i, label := range labels {
		labels[i] = cmp.Or(renamed[label], label)
	}
	slices.Sort(labels)
	return slices.Compact(labels)
}

// chooseSpellings maps each spellingKey to the name of its class. counts holds the number of examples per spelling.
func chooseSpellings(counts map[string]int, labels []string) map[string]string {
	chosen := map[string]string{}
	for _, label := range labels {
		chosen[spellingKey(label)] = cmp.Or(chosen[spellingKey(label)], label)
	}

	mostCommonFirst := func(a, b string) int { return cmp.Or(counts[b]-counts[a], strings.Compare(a, b)) }
	for _, label := range slices.SortedFunc(maps.Keys(counts), mostCommonFirst) {
		chosen[spellingKey(label)] = cmp.Or(chosen[spellingKey(label)], tidy(label))
	}
	return chosen
}

// misspellingWarnings returns a warning for each rare class whose name is probably a typo of a common class. Such classes
// are not merged, because similar names can have different meanings.
func (r Report) misspellingWarnings() (warnings []string) {
	index := newLabelIndex(r.Labels)
	for _, label := range r.Labels {
		if intended, ok := index.intendedLabel(label); ok {
			warnings = append(warnings, fmt.Sprintf("the label %q (%s) looks like a misspelling of %q: if so, correct it in the data",
				label.Name, plural(label.total(), "example"), intended))
		}
	}
	return warnings
}

// labelIndex holds labels by their initials. A dataset can have thousands of labels, which is too many to compare all pairs.
type labelIndex map[string][]LabelCount

func newLabelIndex(labels []LabelCount) labelIndex {
	index := labelIndex{}
	for _, label := range labels {
		key := initials(label.Name)
		index[key] = append(index[key], label)
	}
	return index
}

// initials returns the numbers in a label, and the first letters of its words. Labels that differ in them are distinct
// classes, such as "level 1" and "level 10", or "typical" and "atypical".
func initials(label string) string {
	words := labelWords.FindAllString(spellingKey(label), -1)
	for i, word := range words {
		if first, _ := utf8.DecodeRuneInString(word); unicode.IsLetter(first) {
			words[i] = string(first)
		}
	}
	return strings.Join(words, " ")
}

// intendedLabel returns the name of a much more common class of which label is probably a misspelling.
func (index labelIndex) intendedLabel(label LabelCount) (intended string, ok bool) {
	const minRatio = 5 // how many times more examples the common class must have

	for _, common := range index[initials(label.Name)] {
		isRare := label.total() > 0 && minRatio*label.total() <= common.total()
		if isRare && isTypo(spellingKey(label.Name), spellingKey(common.Name)) {
			return common.Name, true
		}
	}
	return "", false
}

// isTypo reports whether two labels with the same initials differ in one word, by one letter or by two swapped letters.
// Short words must be equal, because they distinguish real classes such as "stage ii" and "stage iv".
func isTypo(a, b string) bool {
	const minLetters = 4

	edits := levenshtein.ComputeDistance(a, b)
	if edits > 2 {
		return false
	}

	wordsOfA := labelWords.FindAllString(a, -1)
	wordsOfB := labelWords.FindAllString(b, -1)

	for i := range wordsOfA {
		x := []rune(wordsOfA[i])
		y := []rune(wordsOfB[i])
		if slices.Equal(x, y) {
			continue
		}

		if min(len(x), len(y)) < minLetters {
			return false
		}

		hasSameLetters := slices.Equal(slices.Sorted(slices.Values(x)), slices.Sorted(slices.Values(y)))
		return hasSameLetters || edits == 1
	}
	return false
}

// labelWords matches the words and the numbers in a label.
var labelWords = regexp.MustCompile(`\pL+|\pN+`)

// Spelling records that Label was merged into Class, from which it differs only in case or white space.
type Spelling struct {
	Label, Class string
	Examples     int
}

// spellingsNote returns one sentence about all Spellings, or "".
func (r Report) spellingsNote() string {
	const maxShown = 6

	var parts []string
	n := 0
	for i, s := range r.Spellings {
		n += s.Examples
		if i < maxShown {
			parts = append(parts, fmt.Sprintf("%q as %q (%d)", s.Label, s.Class, s.Examples))
		}
	}

	if more := len(r.Spellings) - maxShown; more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return countedIfAny(n, "label", "read in another spelling: "+strings.Join(parts, ", "))
}
