package tokenizer

import (
	"slices"
	"strings"
	"testing"
)

func TestTheWordCacheTellsAllWordsApart(t *testing.T) {
	words := map[string][]int32{
		"a": {1}, "a\x00": {2}, "dropped": nil, "many": {1, 2, 3, 4, 5, 6},
		strings.Repeat("x", 15): {3, 4}, strings.Repeat("x", 16): {5},
	}

	var c wordCache
	for word, ids := range words {
		if _, ok := c.appendIDs(nil, word); ok {
			t.Errorf("%q is there before it is added", word)
		}
		c.add(word, ids)
	}

	for word, ids := range words {
		if got, ok := c.appendIDs([]int32{9}, word); !ok || !slices.Equal(got, append([]int32{9}, ids...)) {
			t.Errorf("%q has the ids %v after 9, want %v", word, got, ids)
		}
	}
}
