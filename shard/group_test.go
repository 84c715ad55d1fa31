package shard

import (
	"reflect"
	"slices"
	"testing"

	"carillon/internal/floatbytes"
	"carillon/job/tasks"
)

func FuzzGroup(f *testing.F) {
	g := Group{Class: 3, Record: `{"a":"é"}`, Rows: []Row{{Tokens: []int32{1, 2}, Start: 1, Target: 0.5},
		{Tokens: []int32{1, 2, 3}, Start: 2}}}
	x := g.Example()
	if got, err := x.Group(); err != nil || !reflect.DeepEqual(got, g) || len(x.Tokens) != 3 {
		f.Fatalf("%+v, %v; want %+v", got, err, g)
	}
	f.Add(floatbytes.Of(x.Labels))
	f.Fuzz(func(t *testing.T, words []byte) {
		x := Example{Tokens: x.Tokens, Labels: make([]int32, len(words)/4)}
		floatbytes.Get(x.Labels, words)
		for _, task := range tasks.All() {
			g, _ := x.Group()
			if task.HasGroups() && x.check(Info{Task: task, Vocab: 10}) == nil {
				if b := PadRows(task, g.Rows, len(g.Rows), []int{3}); slices.Max(b.Tokens) >= 10 {
					t.Errorf("%s: tokens %v", task, b.Tokens)
				}
			}
		}
	})
}
