package shard

import (
	"slices"
	"strings"
	"testing"

	"carillon/job/tasks"
)

func TestBatchesOfSeveralLabelsAndOfTokenLabels(t *testing.T) {
	const no = Ignore
	p := Sampler{Lanes: 1, MicroBatch: 3, Buckets: []int{3}}

	sets := buildAs(t, Info{Task: tasks.MultiLabel, Vocab: 9, Classes: 3, Blank: -1}, []Example{
		{Tokens: []int32{1}, Labels: []int32{0, 2}}, {Tokens: []int32{2, 3}},
	})
	if b := inFileOrder(t, sets, p); !slices.Equal(b.Targets, []int32{1, 0, 1, 0, 0, 0}) || b.Predicted() != 2 {
		t.Errorf("targets %v, of which %d rows have a loss", b.Targets, b.Predicted())
	}

	tagged := buildAs(t, Info{Task: tasks.TokenCls, Vocab: 9, Classes: 3, Blank: -1}, []Example{
		{Tokens: []int32{4, 5, 6}, Labels: []int32{2, no, 0}},
	})
	var b Batch
	tagged.Batch(&b, p, 0, 0)
	if !slices.Equal(b.Tokens[:3], []int32{4, 5, 6}) || !slices.Equal(b.Labels[:3], []int32{2, no, 0}) || b.Predicted() != 2*int64(b.Real) {
		t.Errorf("tokens %v with labels %v, of which %d have a loss", b.Tokens, b.Labels, b.Predicted())
	}
}

func TestBadListsOfLabelsAreRefused(t *testing.T) {
	for _, tt := range []struct {
		task   tasks.Task
		labels []int32
		want   string
	}{
		{tasks.MultiLabel, []int32{1, 1}, "label 1 is class 1, expected ascending"},
		{tasks.MultiLabel, []int32{-1}, "label 0 is class -1"},
		{tasks.MultiLabel, []int32{3}, "from 0 to 2"},
		{tasks.TokenCls, []int32{1}, "1 labels for 2 tokens"},
		{tasks.TokenCls, []int32{1, 3}, "label 1 is class 3"},
		{tasks.TokenCls, []int32{Ignore, Ignore}, "no token has a class"},
	} {
		x := Example{Tokens: []int32{1, 2}, Labels: tt.labels}
		if err := x.check(Info{Task: tt.task, Vocab: 9, Classes: 3}); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%v %v: error %v, want %q", tt.task, tt.labels, err, tt.want)
		}
	}
}
