package data

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"carillon/data/schema"
	"carillon/shard"
)

// unlabeled is the number with which many datasets, such as SNLI, mark examples without a label.
const unlabeled = "-1"

// dropUnlabeled removes the examples with the label -1, if -1 stands for a missing label rather than a class.
//
// If the recipe lists its labels, -1 is a class only if it is listed. Otherwise -1 counts as missing if the other classes
// are 0, 1, 2 and so on. The labels -1, 0 and 1 could also be negative, neutral and positive, so in that case nothing is
// removed, and inDoubt is true.
func (s *exampleSet) dropUnlabeled(labels []string) (removed int, inDoubt bool) {
	found := s.classes()
	if !found[unlabeled] || slices.Contains(labels, unlabeled) {
		return 0, false
	}

	if len(labels) == 0 {
		delete(found, unlabeled)
		if len(found) < 2 || !areNumbered(found, len(found)) {
			return 0, false
		}
		if len(found) == 2 {
			return 0, true
		}
	}

	removed = s.drop(func(e entry) bool { return e.Label == unlabeled })
	return removed, false
}

// classes returns the distinct labels of the examples.
func (s exampleSet) classes() map[string]bool {
	found := map[string]bool{}
	for _, x := range s {
		found[x.Label] = true
	}
	return found
}

// NameClasses renames the examples' classes to the given labels, and reports whether it renamed any. There are two cases:
//
//   - The classes are numbers from 0. Class i becomes labels[i].
//   - The file's metadata lists len(labels) class names, none of which is in labels. Its i-th name becomes labels[i].
func (c *Corpus) NameClasses(labels []string) bool {
	renamed := c.examples.renameClasses(c.fileClasses(), labels)
	named := c.examples.nameClasses(labels)
	return renamed || named
}

// nameClasses replaces each class number i by labels[i], and reports whether it did. It does nothing unless the classes
// are indexes into labels, including 0. It also does nothing if labels contains a number: with the labels "1" and "0",
// for example, the class 0 is already a name.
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

// renameClasses replaces each class oldNames[i] by labels[i], and reports whether it replaced any. It does nothing if the
// two lists differ in length or share a name.
func (s exampleSet) renameClasses(oldNames, labels []string) (renamed bool) {
	spellings := map[string]bool{}
	for _, label := range labels {
		spellings[spellingKey(label)] = true
	}

	isShared := func(name string) bool { return spellings[spellingKey(name)] }
	if len(oldNames) != len(labels) || slices.ContainsFunc(oldNames, isShared) {
		return false
	}

	numbers := positions(oldNames)
	for i, x := range s {
		if number, ok := numbers[x.Label]; ok {
			s[i].Label = labels[number]
			renamed = true
		}
	}
	return renamed
}

// positions returns the first index of each name.
func positions(names []string) map[string]int {
	indexes := make(map[string]int, len(names))
	for i, name := range slices.Backward(names) {
		indexes[name] = i
	}
	return indexes
}

// without returns the names that are not among others, in their order.
func without(names, others []string) []string {
	indexes := positions(others)

	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, isOther := indexes[name]
		return isOther
	})
}

// maxClasses limits the classes or labels of a job. docs/reference/datasets.md lists it. Only tests change it.
var maxClasses = 100_000

// chooseLabels returns a job's labels: those that the recipe lists, or else those found in the data, which are sorted.
func (c *Corpus) chooseLabels(listed, found []string) ([]string, error) {
	if n := max(len(listed), len(found)); n > maxClasses {
		return nil, fmt.Errorf("there are %d classes, and the limit is %d: they may be answers, ids or numbers; check output and type",
			n, maxClasses)
	}

	if len(listed) > 0 {
		return listed, nil
	}
	return c.inFileOrder(found), nil
}

// fileClasses returns the class names that the first dataset's file declares, indexed by class number, or nil.
func (c *Corpus) fileClasses() []string {
	if len(c.report.Sources) == 0 {
		return nil
	}
	return c.report.Sources[0].Classes
}

// inFileOrder returns the labels in the order in which the first dataset's file declares its classes. If the file does
// not declare all of them, it returns labels unchanged.
func (c *Corpus) inFileOrder(labels []string) []string {
	unused := without(c.fileClasses(), labels)
	ordered := without(c.fileClasses(), unused)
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
			if class == shard.Ignore {
				continue
			}

			if x.Validation {
				r.Labels[class].Validation++
			} else {
				r.Labels[class].Train++
			}
		}
	}
}

// labelsLine returns the report line with each label's count and its percentage of total, such as "spam 30 (15.0 %)".
func (r Report) labelsLine(total int) reportLine {
	var parts []string
	for _, l := range r.Labels {
		parts = append(parts, fmt.Sprintf("%s: %d (%s)", l.Name, l.Train, percent(l.Train, total)))
	}

	const maxLabels = 12
	if n := len(parts); n > maxLabels {
		parts = append(parts[:maxLabels], fmt.Sprintf("and %d more", n-maxLabels))
	}
	if r.WithoutLabels > 0 {
		parts = append(parts, plural(r.WithoutLabels, "example")+" without any")
	}
	return reportLine{name: "labels", text: strings.Join(parts, ", ")}
}

// UnlistedLabelError says that the data has a label which the recipe's labels lack.
type UnlistedLabelError struct {
	Listed []string
	Label  string
	Where  string // the examples that have it
}

func (e *UnlistedLabelError) Error() string {
	return fmt.Sprintf("labels: %s; expected %q too, %s", quoteNames(e.Listed), e.Label, e.Where)
}
