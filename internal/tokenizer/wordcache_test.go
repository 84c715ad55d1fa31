package tokenizer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// byteModel has an id for each byte but x, and counts its calls.
type byteModel struct{ calls *int }

func (m byteModel) encode(word string, dst []int32) []int32 {
	*m.calls++
	for _, b := range []byte(strings.ReplaceAll(word, "x", "")) {
		dst = append(dst, int32(b))
	}
	return dst
}

func TestTheWordCacheGivesTheIDsOfTheModel(t *testing.T) {
	words := []string{"a", "a\x00", "x", "too many ids", strings.Repeat("x", 30) + "a", strings.Repeat("x", 31) + "a"}
	for i := range 2 * wordSlots {
		words = append(words, fmt.Sprint(i))
	}

	cache := newWordCache()
	for _, word := range words {
		calls := 0
		want := byteModel{calls: new(int)}.encode(word, []int32{9})

		for range 2 {
			if got := cache.encode(byteModel{calls: &calls}, word, []int32{9}); !slices.Equal(got, want) {
				t.Fatalf("%q has the ids %v, want %v", word, got, want)
			}
		}
		if calls != 1 {
			t.Fatalf("%q was encoded %d times", word, calls)
		}
	}
}
