package data

import (
	"slices"

	"carillon/data/schema"
)

// exampleSet is a list of examples in the order of the data. Methods that remove or change examples return counts
// for the Report.
type exampleSet []schema.Example

// countAndDrop counts the matching examples, and removes them if drop is set.
func (s *exampleSet) countAndDrop(drop bool, matches func(schema.Example) bool) (count int) {
	*s = slices.DeleteFunc(*s, func(x schema.Example) bool {
		match := matches(x)
		if match {
			count++
		}
		return match && drop
	})
	return count
}

// drop removes the matching examples, and returns their number.
func (s *exampleSet) drop(matches func(schema.Example) bool) int {
	oldLen := len(*s)
	*s = slices.DeleteFunc(*s, matches)
	return oldLen - len(*s)
}

// where returns a copy with only the matching examples.
func (s exampleSet) where(matches func(schema.Example) bool) exampleSet {
	return slices.DeleteFunc(slices.Clone(s), func(x schema.Example) bool { return !matches(x) })
}

// all reports whether every example matches. It returns false for an empty set.
func (s exampleSet) all(matches func(schema.Example) bool) bool {
	return len(s) > 0 && !slices.ContainsFunc(s, func(x schema.Example) bool { return !matches(x) })
}

func countValidation(examples []schema.Example) (n int) {
	for _, x := range examples {
		if x.Validation {
			n++
		}
	}
	return n
}

func isChat(x schema.Example) bool { return len(x.Messages) > 0 }
