package data

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"carillon/internal/data/schema"
)

// holdOutFold holds out one of num_folds folds. No group is divided. With dates, the folds follow each other in time,
// after a first part that is only trained on, and the examples after the fold are removed: a model must not learn from
// the future.
func (v *ValidationSplit) holdOutFold(examples *exampleSet, settings ReadSettings) error {
	groups := examples.trainingGroups()
	parts := settings.NumFolds
	if v.byDate {
		parts++
	}
	if len(groups.members) < parts {
		return fmt.Errorf("num_folds: %d; the examples are in %s, but %d are needed: use fewer folds",
			settings.NumFolds, plural(len(groups.members), "group"), parts)
	}

	var foldOf map[string]int
	if v.byDate {
		foldOf = foldsInTime(groups, settings.NumFolds)
	} else {
		foldOf = stratifiedFolds(groups, settings.NumFolds, settings.Seed)
	}

	for i, name := range groups.names {
		(*examples)[i].Validation = foldOf[name] == settings.Fold
	}
	v.Later = examples.countAndDrop(true, func(x schema.Example) bool { return v.byDate && foldOf[x.Group] > settings.Fold })
	v.describe(*examples, settings.SplitBy)
	v.How = strings.TrimSuffix(fmt.Sprintf("fold %d of %d, %s", settings.Fold, settings.NumFolds, v.How), ", ")
	return nil
}

// grouping says which examples stay together.
type grouping struct {
	examples []schema.Example
	names    []string         // of each example's group
	members  map[string][]int // indexes of the training examples, by the name of their group
}

func (s exampleSet) trainingGroups() grouping {
	g := grouping{examples: s, names: groupNames(s, inputOf), members: map[string][]int{}}
	for i, x := range s {
		if !x.Validation {
			g.members[g.names[i]] = append(g.members[g.names[i]], i)
		}
	}
	return g
}

// classes counts the examples of each class in a group. Data without classes has one.
func (g grouping) classes(name string) map[string]int {
	counts := map[string]int{}
	for _, i := range g.members[name] {
		counts[g.examples[i].Label]++
	}
	return counts
}

// sizes counts the examples of each class in all groups, and in all classes.
func (g grouping) sizes() (byClass map[string]int, all int) {
	byClass = map[string]int{}
	for _, members := range g.members {
		for _, i := range members {
			byClass[g.examples[i].Label]++
		}
		all += len(members)
	}
	return byClass, all
}

// stratifiedFolds returns the fold of each group, from 1. Each group, the largest first, joins the fold that has the
// smallest fraction of its classes so far, as in scikit-learn's StratifiedGroupKFold.
func stratifiedFolds(g grouping, numFolds int, seed uint64) map[string]int {
	order := shuffledGroups(g.members, seed)
	foldOf := map[string]int{}
	slices.SortStableFunc(order, func(a, b string) int { return len(g.members[b]) - len(g.members[a]) })
	sizes, _ := g.sizes()
	folds := make([]*foldSize, numFolds)
	for i := range folds {
		folds[i] = &foldSize{number: i + 1, classes: map[string]int{}}
	}
	for _, name := range order {
		classes := g.classes(name)
		f := slices.MinFunc(folds, func(a, b *foldSize) int {
			return cmp.Or(cmp.Compare(a.crowding(classes, sizes), b.crowding(classes, sizes)), a.size-b.size)
		})
		f.add(classes)
		foldOf[name] = f.number
	}
	return foldOf
}

// foldSize counts the examples of a fold.
type foldSize struct {
	number, size int
	classes      map[string]int
}

func (f *foldSize) add(classes map[string]int) {
	for class, n := range classes {
		f.classes[class] += n
		f.size += n
	}
}

// crowding returns what a group would add to the sum of the fold's squared fractions of the classes, apart from what is
// equal for all folds.
func (f *foldSize) crowding(group, sizes map[string]int) (sum float64) {
	for _, class := range slices.Sorted(maps.Keys(group)) {
		sum += float64(group[class]*f.classes[class]) / float64(sizes[class]*sizes[class])
	}
	return sum
}

// foldsInTime returns the fold of each date. The oldest have 0. All folds have about as many examples, and at least one
// date (scikit-learn's TimeSeriesSplit, for whole dates).
func foldsInTime(g grouping, numFolds int) map[string]int {
	dates := slices.Sorted(maps.Keys(g.members))
	foldOf := map[string]int{}
	_, all := g.sizes()
	fold := 0
	before := 0
	for i, date := range dates {
		isDue := before*(numFolds+1) >= (fold+1)*all
		isNeeded := len(dates)-i == numFolds-fold
		if isDue || isNeeded {
			fold++
		}
		foldOf[date] = fold
		before += len(g.members[date])
	}
	return foldOf
}

// keepFraction removes the training examples beyond train_share. It takes groups in a random order, for as long as one of
// their classes lacks its fraction, so a smaller subset is part of each larger one, and no class is lost.
func (s *exampleSet) keepFraction(share float64, seed uint64) (removed int) {
	if share == 0 || share == 1 {
		return 0
	}
	g := s.trainingGroups()
	kept := map[string]bool{}
	earlier := map[string]int{}
	sizes, _ := g.sizes()
	for _, name := range shuffledGroups(g.members, ^seed) { // another order than that of the split
		for class, n := range g.classes(name) {
			kept[name] = kept[name] || float64(earlier[class]) < math.Ceil(share*float64(sizes[class]))
			earlier[class] += n
		}
	}

	subset := (*s)[:0]
	for i, x := range *s {
		if x.Validation || kept[g.names[i]] {
			subset = append(subset, x)
		}
	}

	removed = len(*s) - len(subset)
	*s = subset
	return removed
}
