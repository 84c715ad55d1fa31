package data

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"carillon/internal/data/schema"
	"carillon/job/rng"
)

// Split marks val_set_size of the examples for validation: a fraction if size is below 1, else
// a number of examples.
//
// It holds out whole groups until there are enough. Their order is drawn by a hash of
// seed and group name, so adding a record moves few others. Each class contributes proportionally, as far as the groups allow.
// A group is skipped if it has the last training examples of a class, or if it would dominate the validation set.
// It is an error if examples are held out already, by test_datasets.
func Split(examples []schema.Example, size float64, seed uint64) error {
	s, err := newSplitter(examples, size)
	if s == nil {
		return err
	}

	groups := s.withoutLargeGroups(shuffledGroups(s.members, seed))
	quotas := s.quotas()
	for _, stratified := range []bool{true, false} {
		for _, g := range groups {
			members := s.members[g]
			first := examples[members[0]]
			wanted := s.held < s.target && !first.Validation && (!stratified || quotas[first.Label] > 0)
			if wanted && !s.takesLastOfClass(members) {
				s.holdOut(members, quotas)
			}
		}
	}
	if s.held == 0 {
		return fmt.Errorf("val_set_size %v: each of the %d groups has the last examples of some class; add more examples",
			size, len(groups))
	}
	return nil
}

// splitByDate is Split for groups that are dates: it holds out the newest, and never the oldest.
func splitByDate(examples []schema.Example, size float64) error {
	s, err := newSplitter(examples, size)
	if s == nil {
		return err
	}
	for _, g := range slices.Backward(slices.Sorted(maps.Keys(s.members))[1:]) {
		if s.held < s.target {
			s.holdOut(s.members[g], map[string]int{})
		}
	}
	return nil
}

// splitter holds out groups of examples.
type splitter struct {
	examples     []schema.Example
	members      map[string][]int // the examples of each group
	remaining    map[string]int   // training examples, by class
	held, target int
}

// newSplitter returns nil if there is nothing to hold out.
func newSplitter(examples []schema.Example, size float64) (*splitter, error) {
	if size == 0 {
		return nil, nil
	}
	if n := countValidation(examples); n > 0 {
		return nil, fmt.Errorf("val_set_size %v: test_datasets already provide %s; expected only one of these keys",
			size, plural(n, "example"))
	}
	s := &splitter{examples: examples, members: map[string][]int{}, remaining: map[string]int{}, target: int(size)}
	if size < 1 {
		s.target = int(math.Ceil(size * float64(len(examples))))
	}
	if size < 0 || math.IsNaN(size) || s.target >= len(examples) {
		return nil, fmt.Errorf("val_set_size %v of %s: expected a fraction below 1 or a number of examples, with some left to train on",
			size, plural(len(examples), "example"))
	}
	names := groupNames(examples, contentOf)
	for i, x := range examples {
		group := names[i]
		s.members[group] = append(s.members[group], i)
		s.remaining[x.Label]++
	}
	if len(s.members) == 1 {
		return nil, fmt.Errorf("val_set_size %v: all %d examples are in one group, %s, which cannot be split",
			size, len(examples), cmp.Or(examples[0].Group, "that of their common input"))
	}
	return s, nil
}

// withoutLargeGroups removes the groups that are much larger than most, and would be over half of the validation set. It removes
// none if the others cannot fill half of that set.
func (s *splitter) withoutLargeGroups(groups []string) []string {
	const timesTheMedian = 10

	sizes := make([]int, len(groups))
	for i, g := range groups {
		sizes[i] = len(s.members[g])
	}
	slices.Sort(sizes)
	limit := max(s.target/2, timesTheMedian*sizes[len(sizes)/2])

	if slices.Max(sizes) <= limit {
		return groups
	}

	var small []string
	available := 0
	for _, g := range groups {
		if members := s.members[g]; len(members) <= limit && !s.takesLastOfClass(members) {
			small = append(small, g)
			available += len(members)
		}
	}

	if 2*available < s.target {
		return groups
	}
	return small
}

// quotas divides the target among the classes in proportion to their sizes, by the largest remainders.
func (s *splitter) quotas() map[string]int {
	quotas := map[string]int{}
	left := s.target
	n := len(s.examples)
	for class, size := range s.remaining {
		quotas[class] = s.target * size / n
		left -= quotas[class]
	}
	byRemainder := slices.SortedFunc(maps.Keys(quotas), func(a, b string) int {
		return cmp.Or(s.target*s.remaining[b]%n-s.target*s.remaining[a]%n, cmp.Compare(a, b))
	})
	for _, class := range byRemainder[:left] {
		quotas[class]++
	}
	return quotas
}

func (s *splitter) holdOut(members []int, quotas map[string]int) {
	for _, i := range members {
		x := &s.examples[i]
		x.Validation = true
		s.remaining[x.Label]--
		quotas[x.Label]--
	}
	s.held += len(members)
}

// takesLastOfClass reports whether holding out these members would leave some class
// without a training example. Data without classes counts as one class.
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

// shuffledGroups returns the groups in random order.
func shuffledGroups(members map[string][]int, seed uint64) []string {
	type draw struct {
		value uint32
		group string
	}
	var draws []draw
	for g := range members {
		draws = append(draws, draw{value: rng.NewKey(seed, rng.ForSplit, rng.HashName(g)).Uint32(0), group: g})
	}
	slices.SortFunc(draws, func(a, b draw) int {
		return cmp.Or(cmp.Compare(a.value, b.value), cmp.Compare(a.group, b.group))
	})
	groups := make([]string, len(draws))
	for i, d := range draws {
		groups[i] = d.group
	}
	return groups
}
