package data

import (
	"fmt"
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

			if share < tt.want-0.05 || share > tt.want+0.05 || !isLong(sample.Largest) {
				t.Errorf("%.3f of the sample is long, and the largest row has %d tokens; want %v, and a long one",
					share, len(sample.Largest[0].Tokens), tt.want)
			}
		})
	}
}
