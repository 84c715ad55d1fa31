package data

import (
	"slices"
	"testing"

	"carillon/shard"
)

func TestRepeatedAnswers(t *testing.T) {
	const prompt = shard.Ignore
	for name, tt := range map[string]struct {
		labels [][]int32
		want   float64
	}{
		"labels":            {[][]int32{{prompt, 1}, {prompt, prompt, 1}, {prompt, 1}, {prompt, 2}}, 0.75},
		"the same opening":  {[][]int32{{1, 2, 3, 4}, {1, 2, 5, 4}}, 0.5},
		"two turns":         {[][]int32{{prompt, 1, 2, prompt, 1, 2}}, 1},
		"within one answer": {[][]int32{{1, 1, 1, 1, 1, 1}}, 0},
		"plain text":        {[][]int32{nil}, 0},
	} {
		var rows []shard.Example
		for i, labels := range tt.labels {
			rows = append(rows, shard.Example{Tokens: []int32{int32(i)}, Labels: labels})
		}

		if got := repeatedAnswers(slices.Repeat(rows, 3)); got != tt.want {
			t.Errorf("%s: %g, want %g", name, got, tt.want)
		}
	}
}
