package train

import (
	"maps"
	"slices"
	"testing"

	"carillon/internal/testtool"
	"carillon/train/roster"
)

// fakeMemo has one value for each example, which is 0 while it is unknown.
type fakeMemo map[int]float32

func (fakeMemo) Begin(uint64) {}

func (m fakeMemo) Tell(examples []int) (told []float32) {
	for _, example := range examples {
		told = append(told, m[example])
	}
	return told
}

func (m fakeMemo) Learn(examples []int, told []float32) {
	for i, example := range examples {
		if told[i] != 0 {
			m[example] = told[i]
		}
	}
}

// Each member knows every third example. The job's 12 steps draw all 50 more than once.
func TestMembersLearnWhatOthersKnowOfRepeatedExamples(t *testing.T) {
	want := oneNodeOutcome(t)

	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)

		all := fakeMemo{}
		memos := []fakeMemo{{}, {}, {}}
		for example := range 50 {
			all[example] = float32(example + 1)
			memos[example%3][example] = all[example]
		}

		var members []*member
		for i, name := range []string{"n1", "n2", "n3"} {
			members = append(members, s.start(name, func(c *Config) { c.Model.Memo = memos[i] }))
		}
		s.offer(s.roster(roster.Forced, members...))
		s.checkOutcome(want)

		for i, memo := range memos {
			if !maps.Equal(memo, all) {
				t.Errorf("%s knows the examples %v; want all 50, with their values", members[i].name, slices.Sorted(maps.Keys(memo)))
			}
		}
	})
}
