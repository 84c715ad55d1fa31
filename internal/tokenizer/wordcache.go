package tokenizer

import (
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/zeebo/xxh3"
)

// longWord is the length of the longest cached word: longer ones rarely repeat.
const longWord = 256

const (
	wordSlots    = 1 << 16 // more than the different words that recur often in natural text or source code
	maxLongWords = 1 << 15 // the number of long words at which they are forgotten
)

// wordCache has the ids of recent words. It is not safe for concurrent use.
//
// A lookup mostly waits for memory. So each word has one slot, which fills one line of the processor's cache, and which another word
// may take over.
type wordCache struct {
	slots *[wordSlots]wordSlot
	long  map[string][]int32 // the words that have too many bytes or ids for a slot
}

type wordSlot struct {
	word   [31]byte
	length uint8
	count  int32
	ids    [7]int32
}

func newWordCache() *wordCache {
	return &wordCache{slots: new([wordSlots]wordSlot), long: map[string][]int32{}}
}

// encode appends the ids of a word that is not empty. It asks m unless it has them.
func (w *wordCache) encode(m model, word string, dst []int32) []int32 {
	slot := &w.slots[xxh3.HashString(word)%wordSlots]
	if string(slot.word[:slot.length]) == word {
		return append(dst, slot.ids[:slot.count]...)
	}
	if ids, ok := w.long[word]; ok {
		return append(dst, ids...)
	}

	from := len(dst)
	dst = m.encode(word, dst)
	ids := dst[from:]

	switch {
	case len(word) <= len(slot.word) && len(ids) <= len(slot.ids):
		slot.length = uint8(copy(slot.word[:], word))
		slot.count = int32(copy(slot.ids[:], ids))
	case len(word) <= longWord:
		if len(w.long) >= maxLongWords {
			clear(w.long)
		}
		w.long[strings.Clone(word)] = slices.Clone(ids)
	}
	return dst
}

// wordCaches lends a cache to each text that is being encoded, so that a word needs no lock. A sync.Pool would lose them in each
// garbage collection.
type wordCaches struct {
	mu   sync.Mutex // guards idle
	idle []*wordCache
}

func (c *wordCaches) take() *wordCache {
	c.mu.Lock()
	defer c.mu.Unlock()

	last := len(c.idle) - 1
	if last < 0 {
		return newWordCache()
	}

	cache := c.idle[last]
	c.idle = c.idle[:last]
	return cache
}

func (c *wordCaches) giveBack(cache *wordCache) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// A server may encode far more texts at once than it has cores.
	if len(c.idle) < runtime.GOMAXPROCS(0) {
		c.idle = append(c.idle, cache)
	}
}
