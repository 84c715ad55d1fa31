package data

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strconv"

	"carillon/data/schema"
	"carillon/job/recipe"
)

// prepareLabelLists finds the labels of a task whose examples have lists of labels. It includes labels that occur only
// in validation examples, because a split cannot keep every rare label in the training set.
func prepareLabelLists(ctx context.Context, c *Corpus, settings taskSettings, facts *recipe.Data) error {
	found := map[string]string{}
	for _, set := range []exampleSet{c.replayed, c.examples} {
		if _, err := set.nameLabelLists(ctx, settings.Labels); err != nil {
			return err
		}

		listed, err := set.listedLabels(ctx)
		if err != nil {
			return err
		}
		maps.Copy(found, listed)
	}

	names := sortedLabels(found)
	labels, err := c.chooseLabels(settings.Labels, names)
	if err != nil {
		return err
	}

	facts.Labels = labels
	if unlisted := without(names, labels); len(unlisted) > 0 {
		return &UnlistedLabelError{Listed: labels, Label: unlisted[0], Where: "a label of " + found[unlisted[0]]}
	}
	if len(facts.Labels) < 2 {
		return errors.New("the examples have the labels " + quoteNames(facts.Labels) + ": expected two or more")
	}
	return nil
}

// listedLabels returns the labels in the examples' lists, each with the file and line where it first occurs.
func (s exampleSet) listedLabels(ctx context.Context) (map[string]string, error) {
	withLists := s.where(func(e entry) bool { return e.Type == schema.TypeMultiLabel || e.Type == schema.TypeTokenCls })

	return scan(ctx, withLists, "looking for the labels", nil, func(examples iter.Seq[schema.Example]) map[string]string {
		found := map[string]string{}
		for x := range examples {
			for _, label := range slices.Concat(x.Labels, x.Absent) {
				if _, isKnown := found[label]; !isKnown {
					found[label] = x.From
				}
			}
		}
		return found
	})
}

// NameLabelLists replaces label numbers by names in the examples' label lists, provided that every label is an index
// into names. It reports whether it replaced any.
func (c *Corpus) NameLabelLists(ctx context.Context, names []string) (bool, error) {
	return c.examples.nameLabelLists(ctx, names)
}

func (s exampleSet) nameLabelLists(ctx context.Context, names []string) (bool, error) {
	found, err := s.listedLabels(ctx)
	if err != nil {
		return false, err
	}
	if len(found) == 0 || !areNumbered(found, len(names)) || slices.ContainsFunc(names, isNumber) {
		return false, nil
	}

	byNumber := map[string]string{}
	for i, name := range names {
		byNumber[strconv.Itoa(i)] = name
	}

	s.renameLists(listRename{names: byNumber})
	return true, nil
}

// listRename renames the labels in the lists of an example. The lists are not in memory, so this happens whenever it is read.
type listRename struct {
	names   map[string]string // the new names, by the old ones
	areSets bool              // the lists are then sorted, and duplicates are removed
}

// renameLists applies a rename to all examples of the set's datasets.
func (s exampleSet) renameLists(rename listRename) {
	for _, o := range s.origins() {
		o.listRenames = append(o.listRenames, rename)
	}
}

func (r listRename) apply(x *schema.Example) {
	for _, list := range []*[]string{&x.Labels, &x.Absent} {
		labels := slices.Clone(*list)
		for i, label := range labels {
			labels[i] = cmp.Or(r.names[label], label)
		}

		if r.areSets {
			slices.Sort(labels)
			labels = slices.Compact(labels)
		}
		*list = labels
	}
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
