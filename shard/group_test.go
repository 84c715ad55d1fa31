package shard

import (
	"reflect"
	"slices"
	"testing"

	"carillon/internal/floatbytes"
	"carillon/job/tasks"
)

func FuzzGroup(f *testing.F) {
	g := Group{
		Class:  3,
		Record: `{"a":"é"}`,
		Rows: []Row{
			{Tokens: []int32{1, 2}, Start: 1, Target: 0.5},
			{Tokens: []int32{1, 2, 3}, Start: 2},
		},
	}
	x := g.Example()

	stored := x.storedLabels()
	want := []int32{3, 2, 1, 0x3f000000, 2, 1, 2, 2, 0, -1, '{', '"', 'a', '"', ':', '"', 'é', '"', '}'}
	if !slices.Equal(stored, want) || x.storedLabelsLen() != len(want) {
		f.Fatalf("stored as %v, counted as %d words; want %v", stored, x.storedLabelsLen(), want)
	}
	if got, err := unpackGroup(x.Tokens, stored); err != nil || !reflect.DeepEqual(*got, g) || len(x.Tokens) != 3 {
		f.Fatalf("%+v, %v; want %+v", got, err, g)
	}

	f.Add(floatbytes.Of(stored))
	f.Fuzz(func(t *testing.T, words []byte) {
		x := Example{Tokens: x.Tokens, Labels: make([]int32, len(words)/4)}
		floatbytes.Get(x.Labels, words)
		if x.unpack() != nil {
			return
		}

		g := x.Group
		for _, task := range tasks.All() {
			if task.HasGroups() && x.check(Info{Task: task, Vocab: 10}) == nil {
				if b := PadRows(task, g.Rows); slices.Max(b.Tokens) >= 10 {
					t.Errorf("%s: tokens %v", task, b.Tokens)
				}
			}
		}
	})
}
