package data

import (
	"slices"
	"strconv"

	"carillon/data/schema"
)

// unlabelled is the number with which many datasets, such as SNLI, mark examples without a label.
const unlabelled = "-1"

// dropUnlabelled removes examples with the label -1, if that means that they have none: labels lacks it, or the others
// are the numbers 0, 1, 2 and so on. With 0 and 1 alone, -1 may as well be a class, such as a negative opinion.
func (c *Corpus) dropUnlabelled(labels []string) {
	found := map[string]bool{}
	for _, x := range c.examples {
		found[x.Label] = true
	}
	if !found[unlabelled] || slices.Contains(labels, unlabelled) {
		return
	}
	delete(found, unlabelled)
	switch numbered := areNumbered(found, len(found)); {
	case len(labels) == 0 && numbered && len(found) == 2:
		c.report.MaybeUnlabelled = true
		return
	case len(labels) == 0 && (!numbered || len(found) < 3):
		return
	}
	n := len(c.examples)
	c.examples = slices.DeleteFunc(c.examples, func(x schema.Example) bool { return x.Label == unlabelled })
	c.report.Unlabelled = n - len(c.examples)
}

// NameClasses replaces the numbers of classes in the data by their names, if the recipe's labels are names and the data
// has only numbers, from 0. Labels also replace a file's own names, by number, if they are as many and all differ.
// It reports whether it has replaced any.
func (c *Corpus) NameClasses(labels []string) bool {
	renamed := c.renameFileClasses(labels)
	found := map[string]bool{}
	for _, x := range c.examples {
		found[x.Label] = true
	}
	if !found["0"] || !areNumbered(found, len(labels)) || slices.ContainsFunc(labels, func(name string) bool { return found[name] || isNumber(name) }) {
		return renamed
	}
	for i, x := range c.examples {
		number, _ := strconv.Atoi(x.Label)
		c.examples[i].Label = labels[number]
	}
	return true
}

func (c *Corpus) renameFileClasses(labels []string) (renamed bool) {
	own := c.fileClasses()
	isShared := func(name string) bool {
		return slices.ContainsFunc(labels, func(label string) bool { return spellingKey(label) == spellingKey(name) })
	}
	if len(own) != len(labels) || slices.ContainsFunc(own, isShared) {
		return false
	}
	for i, x := range c.examples {
		if number := slices.Index(own, x.Label); number >= 0 {
			c.examples[i].Label, renamed = labels[number], true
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

// inFileOrder sorts labels by their numbers in the file, if it has a number for each.
func (c *Corpus) inFileOrder(labels []string) []string {
	ordered := slices.DeleteFunc(slices.Clone(c.fileClasses()), func(name string) bool { return !slices.Contains(labels, name) })
	if !slices.Equal(slices.Sorted(slices.Values(ordered)), slices.Sorted(slices.Values(labels))) {
		return labels
	}
	return ordered
}

// areNumbered reports whether all labels are among the numbers from 0 to n-1.
func areNumbered(found map[string]bool, n int) bool {
	for label := range found {
		number, err := strconv.Atoi(label)
		if err != nil || number < 0 || number >= n || strconv.Itoa(number) != label {
			return false
		}
	}
	return true
}
