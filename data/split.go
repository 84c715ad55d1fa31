package data

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"carillon/data/schema"
	"carillon/job"
)

// Split marks val_set_size of the examples as held out: a share if size is below 1, else
// a number of examples.
//
// It holds out whole groups until there are enough. Their order is drawn by a hash of
// seed and group name, so adding a record moves few others. A group is skipped if it has
// the last training examples of a class. It is an error if examples are held out already,
// by test_datasets.
func Split(examples []schema.Example, size float64, seed uint64) error {
	if size == 0 {
		return nil
	}
	if n := countHeldOut(examples); n > 0 {
		return fmt.Errorf("val_set_size %v: test_datasets already hold out %s; want only one of these keys", size, plural(n, "example"))
	}
	target := int(size)
	if size < 1 {
		target = int(math.Ceil(size * float64(len(examples))))
	}
	if size < 0 || math.IsNaN(size) || target >= len(examples) {
		return fmt.Errorf("val_set_size %v of %s: want a share below 1 or a number of examples, with some left to train on", size, plural(len(examples), "example"))
	}
	members, remaining := map[string][]int{}, map[string]int{}
	for i, x := range examples {
		group := groupName(x)
		members[group] = append(members[group], i)
		remaining[x.Label]++
	}
	groups := shuffledGroups(members, seed)
	held := 0
	for _, g := range groups {
		if held >= target {
			break
		}
		if takesLastOfClass(examples, members[g], remaining) {
			continue
		}
		for _, i := range members[g] {
			examples[i].HeldOut = true
			remaining[examples[i].Label]--
		}
		held += len(members[g])
	}
	if held == 0 && len(groups) == 1 {
		return fmt.Errorf("val_set_size %v: all %d examples are in one group, %s, which cannot be split", size, len(examples), groups[0])
	}
	if held == 0 {
		return fmt.Errorf("val_set_size %v: each of the %d groups has the last examples of some class; want more examples", size, len(groups))
	}
	return nil
}

// takesLastOfClass reports whether holding out these members would leave some class
// without a training example. Data without classes counts as one class.
func takesLastOfClass(examples []schema.Example, members []int, remaining map[string]int) bool {
	taken := map[string]int{}
	for _, i := range members {
		label := examples[i].Label
		if taken[label]++; taken[label] == remaining[label] {
			return true
		}
	}
	return false
}

// groupName returns the example's group. Without one, all equal examples are a group,
// wherever they come from.
func groupName(x schema.Example) string {
	if x.Group != "" {
		return x.Group
	}
	return contentOf(x).String()
}

// shuffledGroups returns the groups in random order.
func shuffledGroups(members map[string][]int, seed uint64) []string {
	type draw struct {
		value uint32
		group string
	}
	var draws []draw
	for g := range members {
		draws = append(draws, draw{job.NewRandomKey(seed, job.ForSplit, job.HashName(g)).Uint32(0), g})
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
