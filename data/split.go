package data

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"carillon/data/schema"
	"carillon/job/rng"
)

// splitAtRandom marks val_set_size of the examples for validation: a fraction if size is below 1, else
// a number of examples.
//
// Related examples share a split key, such as their split_by value or their prompt, and are held out together, one key at
// a time. The keys are ordered by hash(seed, key), so adding a record to the data barely changes the split. The split is
// stratified by class, as far as whole keys allow. A key's examples stay in the training set if they include the last
// training examples of a class, or if they are so many that they would dominate the validation set.
//
// It is an error if test_datasets have already provided validation examples.
func splitAtRandom(examples exampleSet, size float64, seed uint64) error {
	if size == 0 {
		return nil
	}

	s, err := newSplitter(examples, size)
	if err != nil {
		return err
	}

	keys := s.withoutLargeKeys(shuffledKeys(s.members, seed))
	quotas := s.quotas()

	// The first pass respects the class quotas, and the second fills any remaining room.
	for _, stratified := range []bool{true, false} {
		for _, key := range keys {
			members := s.members[key]
			first := examples[members[0]]
			isHeldOut := first.Validation
			fitsQuota := !stratified || quotas[first.Label] > 0
			hasRoom := s.held < s.target && fitsQuota
			if isHeldOut || !hasRoom || s.takesLastOfClass(members) {
				continue
			}

			s.holdOut(members)
			for _, i := range members {
				quotas[examples[i].Label]--
			}
		}
	}

	if s.held == 0 {
		return fmt.Errorf("val_set_size %v: each of the %d groups has the last examples of some class; add more examples",
			size, len(keys))
	}
	return nil
}

// splitByDate holds out the newest examples, whose split keys must be dates. The oldest date is always kept for training.
func splitByDate(examples exampleSet, size float64) error {
	if size == 0 {
		return nil
	}

	s, err := newSplitter(examples, size)
	if err != nil {
		return err
	}

	dates := slices.Sorted(maps.Keys(s.members))
	for _, date := range slices.Backward(dates[1:]) {
		if s.held < s.target {
			s.holdOut(s.members[date])
		}
	}
	return nil
}

// splitter holds out examples, one split key at a time.
type splitter struct {
	examples  exampleSet
	members   map[string][]int // indexes of the examples, by split key
	remaining map[string]int   // training examples, by class
	held      int              // examples held out so far
	target    int              // examples to hold out
}

// newSplitter indexes the examples by split key. size is val_set_size. It returns an error if no such split is possible.
func newSplitter(examples exampleSet, size float64) (*splitter, error) {
	if n := examples.countValidation(); n > 0 {
		return nil, fmt.Errorf("val_set_size %v: test_datasets already provide %s; expected only one of these keys",
			size, plural(n, "example"))
	}

	s := &splitter{
		examples:  examples,
		members:   map[string][]int{},
		remaining: map[string]int{},
		target:    int(size),
	}
	if size < 1 {
		s.target = int(math.Ceil(size * float64(len(examples))))
	}
	if len(examples) == 1 && examples[0].Type == schema.TypeText {
		return nil, fmt.Errorf("val_set_size %v: the text is too short to be divided, or has no line breaks: "+
			"move a part of it to another file, and name that in test_datasets", size)
	}
	if size < 0 || math.IsNaN(size) || s.target >= len(examples) {
		return nil, fmt.Errorf("val_set_size %v of %s: expected a fraction below 1 or a number of examples, with some left to train on",
			size, plural(len(examples), "example"))
	}

	for i, key := range splitKeys(examples, entry.content) {
		s.members[key] = append(s.members[key], i)
		s.remaining[examples[i].Label]++
	}

	if len(s.members) == 1 {
		return nil, fmt.Errorf("val_set_size %v: all %d examples are in one group, %s, which cannot be split",
			size, len(examples), cmp.Or(examples[0].SplitKey, "that of their common input"))
	}
	return s, nil
}

// withoutLargeKeys filters out the split keys that would dominate the validation set. A key is too large if it has over ten
// times the median number of examples, and would fill over half of that set. If the remaining keys could not fill half of
// the validation set, all keys are returned.
func (s *splitter) withoutLargeKeys(keys []string) []string {
	const timesTheMedian = 10

	sizes := make([]int, len(keys))
	for i, key := range keys {
		sizes[i] = len(s.members[key])
	}
	slices.Sort(sizes)
	limit := max(s.target/2, timesTheMedian*sizes[len(sizes)/2])

	if slices.Max(sizes) <= limit {
		return keys
	}

	var small []string
	available := 0
	for _, key := range keys {
		if members := s.members[key]; len(members) <= limit && !s.takesLastOfClass(members) {
			small = append(small, key)
			available += len(members)
		}
	}

	if 2*available < s.target {
		return keys
	}
	return small
}

// quotas returns the number of validation examples for each class, in proportion to the class sizes. It rounds by the
// largest remainder method, so the quotas add up to s.target.
func (s *splitter) quotas() map[string]int {
	quotas := map[string]int{}
	unassigned := s.target
	n := len(s.examples)
	for class, size := range s.remaining {
		quotas[class] = s.target * size / n
		unassigned -= quotas[class]
	}

	remainder := func(class string) int { return s.target * s.remaining[class] % n }
	byRemainder := slices.SortedFunc(maps.Keys(quotas), func(a, b string) int {
		return cmp.Or(remainder(b)-remainder(a), cmp.Compare(a, b))
	})
	for _, class := range byRemainder[:unassigned] {
		quotas[class]++
	}
	return quotas
}

// holdOut marks the examples at these indexes for validation.
func (s *splitter) holdOut(members []int) {
	for _, i := range members {
		x := &s.examples[i]
		x.Validation = true
		s.remaining[x.Label]--
	}
	s.held += len(members)
}

// takesLastOfClass reports whether holding out the examples at these indexes would leave some class without a training
// example. Data without classes counts as one class.
func (s *splitter) takesLastOfClass(members []int) bool {
	taken := map[string]int{}
	for _, i := range members {
		label := s.examples[i].Label
		taken[label]++
		if taken[label] == s.remaining[label] {
			return true
		}
	}
	return false
}

// shuffledKeys returns the split keys in a random order that depends only on the seed and the keys.
func shuffledKeys(members map[string][]int, seed uint64) []string {
	type draw struct {
		value uint32
		key   string
	}

	var draws []draw
	for key := range members {
		value := rng.NewKey(seed, rng.ForSplit, rng.HashName(key)).Uint32(0)
		draws = append(draws, draw{value: value, key: key})
	}

	slices.SortFunc(draws, func(a, b draw) int {
		return cmp.Or(cmp.Compare(a.value, b.value), cmp.Compare(a.key, b.key))
	})

	keys := make([]string, len(draws))
	for i, d := range draws {
		keys[i] = d.key
	}
	return keys
}
