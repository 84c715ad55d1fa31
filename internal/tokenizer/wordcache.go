package tokenizer

import (
	"slices"
	"strings"
	"sync"
)

// maxWords is the number of words at which the cache is emptied. It is far more than the number of different words
// that recur in natural text or source code.
const maxWords = 1 << 18

// longWord is the length of the longest cached word: longer ones rarely repeat.
const longWord = 256

// wordCache has the ids of words. It is safe for concurrent use, and its zero value is empty.
//
// A lookup mostly waits for memory. So the short words with few ids, which are nearly all, are stored without pointers.
type wordCache struct {
	mu    sync.RWMutex // guards the fields below
	short map[shortWord]fewIDs
	long  map[string][]int32
}

type shortWord struct {
	bytes  [15]byte
	length uint8
}

type fewIDs struct {
	ids   [5]int32
	count int32
}

func asShort(word string) (w shortWord, fits bool) {
	w.length = uint8(copy(w.bytes[:], word))
	return w, int(w.length) == len(word)
}

// appendIDs appends the ids of a word to dst, if the cache has them.
func (c *wordCache) appendIDs(dst []int32, word string) (_ []int32, ok bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()

	if key, fits := asShort(word); fits {
		if few, ok := c.short[key]; ok {
			return append(dst, few.ids[:few.count]...), true
		}
	}

	ids, ok := c.long[word]
	return append(dst, ids...), ok
}

// add stores a copy of a word and its ids.
func (c *wordCache) add(word string, ids []int32) {
	if len(word) > longWord {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.short == nil || len(c.short)+len(c.long) >= maxWords {
		c.short = map[shortWord]fewIDs{}
		c.long = map[string][]int32{}
	}

	var few fewIDs
	few.count = int32(copy(few.ids[:], ids))

	if key, fits := asShort(word); fits && int(few.count) == len(ids) {
		c.short[key] = few
	} else {
		c.long[strings.Clone(word)] = slices.Clone(ids)
	}
}
