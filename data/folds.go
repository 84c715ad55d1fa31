package data

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// holdOutFold divides the examples into settings.NumFolds folds for cross-validation, and marks fold settings.Fold as the
// validation set. Examples with the same split key (their split_by value, or else their input) stay in one fold.
//
// If the keys are dates, the folds follow each other in time, after an initial period that is only trained on. Examples
// newer than the validation fold are then removed, because a model must not learn from the future.
func (v *ValidationSplit) holdOutFold(examples *exampleSet, settings ReadSettings) error {
	index := examples.indexByKey()
	parts := settings.NumFolds
	if v.byDate {
		parts++
	}
	if len(index.members) < parts {
		return fmt.Errorf("num_folds: %d; the examples are in %s, but %d are needed: use fewer folds",
			settings.NumFolds, plural(len(index.members), "group"), parts)
	}

	var foldOf map[string]int
	if v.byDate {
		foldOf = foldsInTime(index, settings.NumFolds)
	} else {
		foldOf = stratifiedFolds(index, settings.NumFolds, settings.Seed)
	}

	for i, key := range index.keys {
		(*examples)[i].Validation = foldOf[key] == settings.Fold
	}
	v.Later = examples.drop(func(x entry) bool { return v.byDate && foldOf[x.SplitKey] > settings.Fold })

	v.describe(*examples, settings.SplitBy)
	v.How = strings.TrimSuffix(fmt.Sprintf("fold %d of %d, %s", settings.Fold, settings.NumFolds, v.How), ", ")
	return nil
}

// keyIndex indexes examples by their split key.
type keyIndex struct {
	examples exampleSet
	keys     []string         // split key of each example
	members  map[string][]int // indexes of the training examples, by split key
}

func (s exampleSet) indexByKey() keyIndex {
	index := keyIndex{examples: s, keys: splitKeys(s, entry.input), members: map[string][]int{}}
	for i, x := range s {
		if !x.Validation {
			index.members[index.keys[i]] = append(index.members[index.keys[i]], i)
		}
	}
	return index
}

// classes counts the examples of each class that have the given split key. Data without classes counts as one class.
func (index keyIndex) classes(key string) map[string]int {
	counts := map[string]int{}
	for _, i := range index.members[key] {
		counts[index.examples[i].Label]++
	}
	return counts
}

// sizes returns the number of training examples per class, and in total.
func (index keyIndex) sizes() (byClass map[string]int, all int) {
	byClass = map[string]int{}
	for _, members := range index.members {
		for _, i := range members {
			byClass[index.examples[i].Label]++
		}
		all += len(members)
	}
	return byClass, all
}

// stratifiedFolds assigns each split key to a fold, numbered from 1, like scikit-learn's StratifiedGroupKFold. The keys with
// the most examples are placed first. Each key goes to the fold in which the classes of its examples are least represented.
func stratifiedFolds(index keyIndex, numFolds int, seed uint64) map[string]int {
	order := shuffledKeys(index.members, seed)
	slices.SortStableFunc(order, func(a, b string) int { return len(index.members[b]) - len(index.members[a]) })

	sizes, _ := index.sizes()
	folds := make([]*foldSize, numFolds)
	for i := range folds {
		folds[i] = &foldSize{number: i + 1, classes: map[string]int{}}
	}

	foldOf := map[string]int{}
	for _, key := range order {
		classes := index.classes(key)
		f := slices.MinFunc(folds, func(a, b *foldSize) int {
			return cmp.Or(cmp.Compare(a.crowding(classes, sizes), b.crowding(classes, sizes)), a.size-b.size)
		})

		f.add(classes)
		foldOf[key] = f.number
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

// crowding measures how well the classes of some new examples are already represented in the fold. added holds the number
// of new examples per class, and sizes the number per class in the whole dataset.
//
// The classes are spread evenly if the sum of (f.classes[c] / sizes[c])², over all folds f and classes c, is minimal. The
// result is proportional to the part of that sum's increase that depends on which fold receives the new examples:
// the sum over c of added[c] * f.classes[c] / sizes[c]².
func (f *foldSize) crowding(added, sizes map[string]int) (sum float64) {
	for _, class := range slices.Sorted(maps.Keys(added)) {
		sum += float64(added[class]*f.classes[class]) / float64(sizes[class]*sizes[class])
	}
	return sum
}

// foldsInTime assigns each date to a fold. The oldest dates get fold 0, which is never held out. The folds are about
// equally large and have at least one date each, like scikit-learn's TimeSeriesSplit applied to whole dates.
func foldsInTime(index keyIndex, numFolds int) map[string]int {
	dates := slices.Sorted(maps.Keys(index.members))
	foldOf := map[string]int{}
	_, total := index.sizes()

	fold := 0
	assigned := 0
	for i, date := range dates {
		foldIsFull := assigned*(numFolds+1) >= (fold+1)*total
		oneDatePerFoldRemains := len(dates)-i == numFolds-fold
		if foldIsFull || oneDatePerFoldRemains {
			fold++
		}

		foldOf[date] = fold
		assigned += len(index.members[date])
	}
	return foldOf
}

// keepFraction subsamples the training set to the fraction train_share, for a learning curve. A share of 0 keeps everything.
//
// Examples with the same split key are kept or removed together. The keys are visited in a random order that does not
// depend on share. A key is kept if, for one of its classes, the keys before it hold less than that share of the class's
// examples. A smaller subset is thus contained in every larger one, and no class is lost.
func (s *exampleSet) keepFraction(share float64, seed uint64) (removed int) {
	if share == 0 || share == 1 {
		return 0
	}

	index := s.indexByKey()
	kept := map[string]bool{}
	earlier := map[string]int{}
	sizes, _ := index.sizes()

	// The inverted seed gives a different order from that of the validation split.
	for _, key := range shuffledKeys(index.members, ^seed) {
		for class, n := range index.classes(key) {
			quota := math.Ceil(share * float64(sizes[class]))
			if float64(earlier[class]) < quota {
				kept[key] = true
			}
			earlier[class] += n
		}
	}

	subset := (*s)[:0]
	for i, x := range *s {
		if x.Validation || kept[index.keys[i]] {
			subset = append(subset, x)
		}
	}

	removed = len(*s) - len(subset)
	*s = subset
	return removed
}
