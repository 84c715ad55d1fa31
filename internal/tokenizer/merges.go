package tokenizer

import "math/bits"

// pair is two adjacent tokens.
type pair struct{ left, right int32 }

// merge is the token that a pair becomes, and its rank: the lowest rank is merged first.
type merge struct{ rank, id int32 }

// mergeTable is a hash table from pairs to merges, with linear probing. BPE spends most of its time in lookups,
// and most of them miss. The table is therefore at most half full, so that a lookup usually reads one cache line.
type mergeTable struct {
	slots []mergeSlot // the length is a power of two
	shift int         // right shift that turns a 64-bit hash into a slot index
}

// mergeSlot is free if pair.left is none.
type mergeSlot struct {
	pair  pair
	merge merge
}

// newMergeTable returns a table for up to n merges.
func newMergeTable(n int) *mergeTable {
	log := bits.Len(uint(2 * n))
	t := &mergeTable{slots: make([]mergeSlot, 1<<log), shift: 64 - log}
	for i := range t.slots {
		t.slots[i].pair.left = none
	}
	return t
}

// slot returns the pair's slot, or the free slot for it.
func (t *mergeTable) slot(p pair) *mergeSlot {
	// The multiplier is 2⁶⁴ divided by the golden ratio (Fibonacci hashing).
	hash := (uint64(uint32(p.left))<<32 | uint64(uint32(p.right))) * 0x9E3779B97F4A7C15
	for i := int(hash >> t.shift); ; i++ {
		if s := &t.slots[i&(len(t.slots)-1)]; s.pair == p || s.pair.left < 0 {
			return s
		}
	}
}

// put sets the merge of a pair.
func (t *mergeTable) put(p pair, m merge) { *t.slot(p) = mergeSlot{pair: p, merge: m} }

// get returns the merge of a pair.
func (t *mergeTable) get(p pair) (merge, bool) {
	s := t.slot(p)
	return s.merge, s.pair.left >= 0
}
