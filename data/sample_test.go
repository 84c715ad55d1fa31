package data

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"carillon/job/layout"
)

const longText = 100 // tokens, at least

func isLong(x layout.Example) bool { return len(x[0].Tokens) >= longText }

func TestTheSampleHasEachRowAsOftenAsTheJobDrawsIt(t *testing.T) {
	long := strings.Repeat("x", longText)
	shortPairs := file(t, "short.jsonl", lines("", `{"prompt":"q%d","completion":"a"}`, 2000))
	longPairs := file(t, "long.jsonl", lines("", `{"prompt":"%d`+long+`","completion":"a"}`, 10))
	classes := file(t, "classes.csv", lines("text,label\n", "t%d,common", 2000)+lines("", "%d"+long+",rare", 10))

	for name, tt := range map[string]struct {
		keys []string
		want float64 // the share of long rows
	}{
		"no weights": {[]string{fmt.Sprintf("datasets=[{path: %s}, {path: %s}]", shortPairs, longPairs)}, 0.005},
		"a weight":   {[]string{fmt.Sprintf("datasets=[{path: %s}, {path: %s, weight: 0.5}]", shortPairs, longPairs)}, 0.5},
		"replay":     {[]string{fmt.Sprintf("datasets=[{path: %s}, {path: %s, weight: 0.3, replay: true}]", shortPairs, longPairs)}, 0.3},
		"balance":    {[]string{fmt.Sprintf("datasets=[{path: %s}]", classes), "task_type=seq_cls", "balance=sampling"}, 0.5},
	} {
		t.Run(name, func(t *testing.T) {
			j := mustMix(t, recipeFor(t, "x", ""), append(tt.keys, "val_set_size=0", "sequence_len=128")...)
			sample, err := j.Sample(t.Context(), j.spec)
			if err != nil {
				t.Fatal(err)
			}

			share := 0.0
			for _, x := range sample.Examples {
				if isLong(x) {
					share += 1 / float64(len(sample.Examples))
				}
			}

			if share < tt.want-0.05 || share > tt.want+0.05 || !slices.ContainsFunc(sample.Largest, isLong) {
				t.Errorf("%.3f of the sample is long, and the largest rows are %v; want %v, and a long one", share, sample.Largest, tt.want)
			}
		})
	}
}

func TestTheLargestRowsIncludeThePairThatSharesLeast(t *testing.T) {
	const pair = `{"prompt":"%s","chosen":"%s","rejected":"%s"}` + "\n"
	longPrompt := fmt.Sprintf(pair, strings.Repeat("p", 100), "a", "b")
	longAnswers := fmt.Sprintf(pair, "q", strings.Repeat("a", 80), strings.Repeat("b", 80))
	pairs := file(t, "pairs.jsonl", longPrompt+longAnswers+lines("", `{"prompt":"q%d","chosen":"a","rejected":"b"}`, 20))

	datasets := fmt.Sprintf("datasets=[{path: %s}]", pairs)
	j := mustMix(t, recipeFor(t, "x", ""), datasets, "task_type=dpo", "val_set_size=0", "sequence_len=128")
	sample, err := j.Sample(t.Context(), j.spec)
	if err != nil {
		t.Fatal(err)
	}

	for limit, want := range map[int]int{0: 200, 128: 160} {
		if !slices.ContainsFunc(sample.Largest, func(x layout.Example) bool { return layout.LoadOf(x, limit).Tokens >= want }) {
			t.Errorf("if up to %d tokens are shared, no row of %v has %d", limit, sample.Largest, want)
		}
	}
}
