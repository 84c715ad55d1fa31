package data

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"carillon/job/recipe"
)

// prepareLabelLists finds the labels of a task whose examples have lists of labels. It includes labels that occur only
// in validation examples, because a split cannot keep every rare label in the training set.
func prepareLabelLists(c *Corpus, settings taskSettings, facts *recipe.Data) error {
	c.NameLabelLists(settings.Labels)
	c.replayed.nameLabelLists(settings.Labels)
	found := c.replayed.listedLabels()
	maps.Copy(found, c.examples.listedLabels())

	facts.Labels = settings.Labels
	if len(facts.Labels) == 0 {
		facts.Labels = c.inFileOrder(sortedLabels(found))
	}

	for _, label := range sortedLabels(found) {
		if !slices.Contains(facts.Labels, label) {
			return fmt.Errorf("labels: %s; expected %q too, a label of %s", quoteNames(facts.Labels), label, found[label])
		}
	}
	if len(facts.Labels) < 2 {
		return errors.New("the examples have the labels " + quoteNames(facts.Labels) + ": expected two or more")
	}
	return nil
}

// listedLabels returns the labels in the examples' lists, each with the file and line where it first occurs.
func (s exampleSet) listedLabels() map[string]string {
	found := map[string]string{}
	for _, x := range slices.Backward(s) {
		for _, label := range slices.Concat(x.Labels, x.Absent) {
			found[label] = x.From
		}
	}
	return found
}

// NameLabelLists replaces label numbers by names in the examples' label lists, provided that every label is an index
// into names. It reports whether it replaced any.
func (c *Corpus) NameLabelLists(names []string) bool { return c.examples.nameLabelLists(names) }

func (s exampleSet) nameLabelLists(names []string) bool {
	found := s.listedLabels()
	if !areNumbered(found, len(names)) || slices.ContainsFunc(names, isNumber) {
		return false
	}

	for _, x := range s {
		for _, list := range [][]string{x.Labels, x.Absent} {
			for i, label := range list {
				number, _ := strconv.Atoi(label)
				list[i] = names[number]
			}
		}
	}
	return len(found) > 0
}

// untrainedLabelWarnings warns of the labels that no training example has.
func untrainedLabelWarnings(r Report) []string {
	var untrained []string
	for _, l := range r.Labels {
		if l.Train == 0 {
			untrained = append(untrained, l.Name)
		}
	}

	if untrained == nil {
		return nil
	}
	return []string{"no training example has the labels " + quoteNames(untrained) + ": the model cannot learn them"}
}
