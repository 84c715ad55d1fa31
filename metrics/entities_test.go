package metrics

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
)

func TestEntities(t *testing.T) {
	for tags, want := range map[string]string{
		"B-PER I-PER O B-LOC":       "[{PER 0 2} {LOC 3 4}]",
		"O I-PER I-PER B-PER I-LOC": "[{PER 1 3} {PER 3 4} {LOC 4 5}]",
		"S-A B-A E-A I-A E-A E-A":   "[{A 0 1} {A 1 3} {A 3 5} {A 5 6}]",
		"B I O I B-a-b I-a-b":       "[{_ 0 2} {_ 3 4} {a-b 4 6}]",
		"U-A B-A L-A art art O":     "[{A 0 1} {A 1 3} {art 3 5}]", // beyond seqeval
	} {
		if got := fmt.Sprint(Entities(strings.Fields(tags))); got != want {
			t.Errorf("%s: %s, want %s", tags, got, want)
		}
	}
}

func TestASpanIsRightOnlyWithItsTypeAndBothEnds(t *testing.T) {
	truth := [][]Span{{{"A", 0, 2}, {"B", 3, 4}}, {{"A", 0, 1}}}
	types, tallies := TallySpans(truth, [][]Span{{{"A", 0, 1}, {"C", 3, 4}}, {{"A", 0, 1}, {"A", 2, 3}}})
	if got := fmt.Sprint(types, tallies); got != "[A B C] [{1 3 2} {0 0 1} {0 1 0}]" {
		t.Error(got)
	}

	if micro, macro := tallies.Sum().Score().F1, append(tallies, Tally{}).MacroF1(); micro != 2.0/7 || math.Abs(macro-0.4/3) > 1e-12 {
		t.Errorf("micro F1 %v, macro F1 %v", micro, macro)
	}
}

func TestBestConstant(t *testing.T) {
	// the two common labels: 2·14 / (20 + 15)
	if got := (Tallies{{Support: 1}, {Support: 8}, {Support: 6}}).BestConstant(10); !slices.Equal(got, []int{1, 2}) {
		t.Error(got)
	}
}
