package data

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"carillon/data/schema"
)

// spellingKey normalizes case and white space, so that all spellings of a class have the same key.
func spellingKey(label string) string { return strings.ToLower(tidy(label)) }

func tidy(label string) string { return strings.Join(strings.Fields(label), " ") }

// mergeSpellings gives each class a single spelling: the one in labels, or else the most common one. A spelling that is
// listed in labels is never changed, so listing two spellings keeps them as separate classes.
func (s exampleSet) mergeSpellings(ctx context.Context, labels []string) (merged []Spelling, _ error) {
	counts := map[string]int{}
	for _, e := range s {
		if e.Type == schema.TypeClassification {
			counts[e.Label]++
		}
	}

	multiLabel := s.where(func(e entry) bool { return e.Type == schema.TypeMultiLabel })
	listed, err := scan(ctx, multiLabel, "counting the labels", nil, func(examples iter.Seq[schema.Example]) map[string]int {
		listed := map[string]int{}
		for x := range examples {
			for _, label := range x.Labels {
				listed[label]++
			}
		}
		return listed
	})
	if err != nil {
		return nil, err
	}
	for label, n := range listed {
		counts[label] += n
	}

	chosen := chooseSpellings(counts, labels)
	inRecipe := positions(labels)
	renamed := map[string]string{}
	for _, label := range slices.Sorted(maps.Keys(counts)) {
		_, isInRecipe := inRecipe[label]
		if to := chosen[spellingKey(label)]; to != label && !isInRecipe {
			renamed[label] = to
			merged = append(merged, Spelling{Label: label, Class: to, Examples: counts[label]})
		}
	}

	for i, e := range s {
		s[i].Label = cmp.Or(renamed[e.Label], e.Label)
	}
	multiLabel.renameLists(listRename{names: renamed, areSets: true})
	return merged, nil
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

// Spelling records that Label was merged into Class, from which it differs only in case or white space.
type Spelling struct {
	Label, Class string
	Examples     int
}

// spellingsNote returns one sentence about all Spellings, or "".
func (r ReadReport) spellingsNote() string {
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
