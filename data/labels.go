package data

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"carillon/internal/data/schema"
	"carillon/shard"
)

// unlabeled is the number with which many datasets, such as SNLI, mark examples without a label.
const unlabeled = "-1"

// dropUnlabeled removes the examples with the label -1, if that marks a missing label. This is assumed if labels is set
// and lacks -1, or if the other classes are 0, 1, 2 and so on. Next to only 0 and 1, -1 may well be a class, such as
// negative sentiment: then the examples are kept, and inDoubt is true.
func (s *exampleSet) dropUnlabeled(labels []string) (removed int, inDoubt bool) {
	found := s.classes()
	if !found[unlabeled] || slices.Contains(labels, unlabeled) {
		return 0, false
	}

	delete(found, unlabeled)
	switch numbered := areNumbered(found, len(found)); {
	case len(labels) == 0 && numbered && len(found) == 2:
		return 0, true
	case len(labels) == 0 && (!numbered || len(found) < 3):
		return 0, false
	}
	return s.countAndDrop(true, func(x schema.Example) bool { return x.Label == unlabeled }), false
}

// classes returns the distinct labels of the examples.
func (s exampleSet) classes() map[string]bool {
	found := map[string]bool{}
	for _, x := range s {
		found[x.Label] = true
	}
	return found
}

// NameClasses replaces class numbers by the names in labels, if the data has only numbers that start at 0. If the file
// has its own class names, as many as labels and none in common with it, they are replaced by position. NameClasses
// reports whether it replaced anything.
func (c *Corpus) NameClasses(labels []string) bool {
	renamed := c.examples.renameClasses(c.fileClasses(), labels)
	named := c.examples.nameClasses(labels)
	return renamed || named
}

// nameClasses replaces numbers by labels, as NameClasses describes.
func (s exampleSet) nameClasses(labels []string) bool {
	found := s.classes()
	isTakenOrNumber := func(name string) bool { return found[name] || isNumber(name) }
	if !found["0"] || !areNumbered(found, len(labels)) || slices.ContainsFunc(labels, isTakenOrNumber) {
		return false
	}

	for i, x := range s {
		number, _ := strconv.Atoi(x.Label)
		s[i].Label = labels[number]
	}
	return true
}

// renameClasses replaces a file's own names by labels, as NameClasses describes.
func (s exampleSet) renameClasses(own, labels []string) (renamed bool) {
	isShared := func(name string) bool {
		return slices.ContainsFunc(labels, func(label string) bool { return spellingKey(label) == spellingKey(name) })
	}
	if len(own) != len(labels) || slices.ContainsFunc(own, isShared) {
		return false
	}

	for i, x := range s {
		if number := slices.Index(own, x.Label); number >= 0 {
			s[i].Label = labels[number]
			renamed = true
		}
	}
	return renamed
}

// fileClasses returns the names that the first dataset's file has for its classes, by number, or nil.
func (c *Corpus) fileClasses() []string {
	if len(c.report.Sources) == 0 {
		return nil
	}
	return c.report.Sources[0].Classes
}

// inFileOrder sorts labels by their class numbers in the file. It returns them unchanged unless the file numbers them all.
func (c *Corpus) inFileOrder(labels []string) []string {
	ordered := slices.DeleteFunc(slices.Clone(c.fileClasses()), func(name string) bool { return !slices.Contains(labels, name) })
	if !slices.Equal(slices.Sorted(slices.Values(ordered)), slices.Sorted(slices.Values(labels))) {
		return labels
	}
	return ordered
}

// areNumbered reports whether all labels are among the numbers from 0 to n-1.
func areNumbered[V any](found map[string]V, n int) bool {
	for label := range found {
		number, err := strconv.Atoi(label)
		if err != nil {
			return false
		}
		if number < 0 || number >= n || strconv.Itoa(number) != label {
			return false
		}
	}
	return true
}

// sortedLabels returns the labels in the order of their ids: by value if all are numbers,
// else alphabetically.
func sortedLabels[V any](labels map[string]V) []string {
	names := slices.Sorted(maps.Keys(labels))
	if !slices.ContainsFunc(names, func(name string) bool { return !isNumber(name) }) {
		slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(parseNumber(a), parseNumber(b)) })
	}
	return names
}

func isNumber(s string) bool {
	f, err := strconv.ParseFloat(s, 64)
	return err == nil && !math.IsNaN(f)
}

func parseNumber(s string) float64 {
	f, _ := strconv.ParseFloat(s, 64) // The caller has checked s with isNumber.
	return f
}

// quoteNames formats names for an error message, and abbreviates a long list.
func quoteNames(names []string) string {
	const maxNames = 12
	if n := len(names); n > maxNames {
		return fmt.Sprintf("%q and %d more", names[:maxNames], n-maxNames)
	}
	return fmt.Sprintf("%q", names)
}

// countClasses counts the labels of an example's rows.
func countClasses(r *Report, x schema.Example, tokenized tokenizedExample) {
	for _, row := range tokenized.rows {
		if len(row.Labels) == 0 && !x.Validation {
			r.WithoutLabels++
		}

		for _, class := range row.Labels {
			switch {
			case class == shard.Ignore:
			case x.Validation:
				r.Labels[class].Validation++
			default:
				r.Labels[class].Train++
			}
		}
	}
}

// labelsLine returns the line about the labels, with their fractions of all examples or words.
func (r Report) labelsLine(all int) [2]string {
	var parts []string
	for _, l := range r.Labels {
		parts = append(parts, fmt.Sprintf("%s %d (%s)", l.Name, l.Train, percent(l.Train, all)))
	}

	const maxLabels = 12
	if n := len(parts); n > maxLabels {
		parts = append(parts[:maxLabels], fmt.Sprintf("and %d more", n-maxLabels))
	}
	if r.WithoutLabels > 0 {
		parts = append(parts, plural(r.WithoutLabels, "example")+" without any")
	}
	return [2]string{"labels", strings.Join(parts, ", ")}
}
