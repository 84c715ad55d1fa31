package data

import (
	"math"
	"slices"
	"testing"

	"carillon/job/tasks"
	"carillon/shard"
)

func TestHeadBias(t *testing.T) {
	skewed := [][]int32{{0}, {0}, {0}, {0}, {0}, {1}}
	for _, tt := range []struct {
		name    string
		task    tasks.Task
		labels  [][]int32
		weights []float64
		pools   []shard.Pool // one for each class
		want    []float32
	}{
		{name: "classes", task: tasks.SeqCls, labels: skewed, want: []float32{0.405, -0.693}}, // ln 6/4, ln 2/4
		{name: "balanced weights", task: tasks.SeqCls, labels: skewed, weights: []float64{0.6, 3}},
		{name: "other weights", task: tasks.SeqCls, labels: skewed, weights: []float64{1, 25}, want: []float32{-0.693, 0.405}},
		{name: "sampling", task: tasks.SeqCls, labels: skewed, pools: []shard.Pool{{Examples: 5, Draws: 3}, {Examples: 1, Draws: 3}}},
		{name: "words", task: tasks.TokenCls, labels: [][]int32{{shard.Ignore, 0, 0, 1}, {0, 0, 0}}, want: []float32{0.405, -0.693}},
		{name: "label sets", task: tasks.MultiLabel, labels: [][]int32{{0}, {0}, {}}, want: []float32{0.405, -1.386}}, // ln 3/2, ln 1/4
	} {
		counts := labelCounts{Labels: make([]float64, 2)}
		counts.add(shard.Example{Labels: []int32{1}, Validation: true}, tt.pools)
		for _, labels := range tt.labels {
			row := shard.Example{Labels: labels}
			if tt.pools != nil {
				row.Pool = int(labels[0])
			}
			counts.add(row, tt.pools)
		}

		if got := counts.bias(tt.task, tt.weights); !slices.Equal(got, tt.want) {
			t.Errorf("%s: the bias is %v, want %v", tt.name, got, tt.want)
		}
	}
}

func TestPortableLog(t *testing.T) {
	for x := 1e-12; x < 1e12; x *= 1.37 {
		if got := portableLog(x); math.Abs(got-math.Log(x)) > 1e-13 {
			t.Errorf("the logarithm of %v is %v, want %v", x, got, math.Log(x))
		}
	}
}
