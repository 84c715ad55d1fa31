package data

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"carillon/job"
)

// resolveLabelLists fills in the labels of multi_label and token_cls. Those that only validation examples have count
// too, because a split cannot keep every rare label for the training.
func (c *Corpus) resolveLabelLists(spec job.Spec) (job.Spec, error) {
	if spec.Balance != "" && spec.Balance != "none" || len(spec.ClassWeights) > 0 {
		return spec, fmt.Errorf("balance and class_weights are for %s; the data is for %s", job.SeqCls, spec.TaskType)
	}
	c.NameLabelLists(spec.Labels)
	found := c.replayedLabels(spec.Labels)
	maps.Copy(found, c.listedLabels())
	if len(spec.Labels) == 0 {
		spec.Labels = c.inFileOrder(sortedLabels(found))
	}
	for _, label := range sortedLabels(found) {
		if !slices.Contains(spec.Labels, label) {
			return spec, fmt.Errorf("labels: %s; expected %q too, a label of %s", quoteNames(spec.Labels), label, found[label])
		}
	}
	if len(spec.Labels) < 2 {
		return spec, errors.New("the examples have the labels " + quoteNames(spec.Labels) + ": expected two or more")
	}
	return spec, nil
}

// listedLabels returns the labels in the examples' lists, each with the file and line where it first occurs.
func (c *Corpus) listedLabels() map[string]string {
	found := map[string]string{}
	for _, x := range slices.Backward(c.examples) {
		for _, label := range slices.Concat(x.Labels, x.Absent) {
			found[label] = x.From
		}
	}
	return found
}

// NameLabelLists is NameClasses for multi_label and token_cls.
func (c *Corpus) NameLabelLists(names []string) bool {
	found := map[string]bool{}
	for label := range c.listedLabels() {
		found[label] = true
	}
	if !areNumbered(found, len(names)) || slices.ContainsFunc(names, isNumber) {
		return false
	}
	for _, x := range c.examples {
		for _, list := range [][]string{x.Labels, x.Absent} {
			for i, label := range list {
				number, _ := strconv.Atoi(label)
				list[i] = names[number]
			}
		}
	}
	return len(found) > 0
}

// labelListWarnings returns the Warnings about the labels of multi_label and token_cls.
func (r Report) labelListWarnings() (out []string) {
	var untrained []string
	for _, l := range r.Labels {
		if l.Train == 0 {
			untrained = append(untrained, l.Name)
		}
	}
	if r.Task.HasLabelLists() && untrained != nil {
		out = append(out, "no training example has the labels "+quoteNames(untrained)+": the model cannot learn them")
	}
	if r.Task.Output() == job.TokenClasses && !slices.ContainsFunc(r.Labels, func(l LabelCount) bool { return !isNumber(l.Name) }) {
		out = append(out, "the labels are numbers, so entities cannot be found or scored: name them in their order, as in labels: [O, B-PER, I-PER]")
	}
	return out
}
