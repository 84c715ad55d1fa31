package data

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/internal/data/schema"
)

// spellingKey is what all spellings of a class share: they differ in case and white space.
func spellingKey(label string) string { return strings.ToLower(tidy(label)) }

func tidy(label string) string { return strings.Join(strings.Fields(label), " ") }

// mergeSpellings gives each class one spelling: that in labels, or else the most common. What labels has stays as it is,
// so they can keep two classes apart.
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
			s[i].Labels, s[i].Absent = renameSet(x.Labels, renamed), renameSet(x.Absent, renamed)
		}
	}
	return merged
}

// renameSet renames labels, and returns them sorted and each once.
func renameSet(labels []string, renamed map[string]string) []string {
	for i, label := range labels {
		labels[i] = cmp.Or(renamed[label], label)
	}
	slices.Sort(labels)
	return slices.Compact(labels)
}

// chooseSpellings returns the name of each class by its spellingKey. counts has the examples of each spelling.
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

// Spelling is a label that was taken for a class of another spelling.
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
