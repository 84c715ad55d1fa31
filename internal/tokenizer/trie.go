package tokenizer

import (
	"maps"
	"slices"
	"sort"
)

// trie finds the tokens at the start of a text, byte by byte and without allocations. Its nodes
// are in breadth-first order, so a node's children are adjacent and sorted by their bytes.
type trie struct {
	first []int32    // the children of node n are first[n] to first[n+1]-1
	label []byte     // the byte from a node's parent to the node
	id    []int32    // the token that ends at a node, or none
	roots [256]int32 // the root's child for each byte, or none
}

// none means that there is no token or no node.
const none = -1

// newTrie returns a trie of a vocabulary's tokens. It never finds an empty token.
func newTrie(ids map[string]int) *trie {
	names := slices.Sorted(maps.Keys(ids))
	t := &trie{label: []byte{0}, id: []int32{none}}

	// Each node stands for a prefix, and under[n] is the range of the sorted names that start with node n's prefix.
	// The slice is also the queue of the breadth-first walk: visiting a node appends its children.
	under := []span{{to: len(names)}}
	for n := 0; n < len(under); n++ {
		t.first = append(t.first, int32(len(t.label)))

		s := under[n]
		if s.from < s.to && len(names[s.from]) == s.depth {
			t.id[n] = int32(ids[names[s.from]])
			s.from++
		}

		for s.from < s.to {
			child := s.child(names)
			t.label = append(t.label, names[s.from][s.depth])
			t.id = append(t.id, none)
			under = append(under, child)
			s.from = child.to
		}
	}
	t.first = append(t.first, int32(len(t.label)))

	for c := range t.roots {
		t.roots[c] = t.search(0, byte(c))
	}
	return t
}

// span is the range [from, to) of the sorted token names that share a prefix. depth is the prefix's length in bytes.
type span struct{ from, to, depth int }

// child returns the span of the first child of s: the leading names that also agree in the byte after the shared
// prefix. All names of s must be longer than s.depth.
func (s span) child(names []string) span {
	own := names[s.from:s.to]
	label := own[0][s.depth]
	n := sort.Search(len(own), func(i int) bool { return own[i][s.depth] > label })
	return span{from: s.from, to: s.from + n, depth: s.depth + 1}
}

// step returns the child of node n for the byte c, or none. The root is node 0.
func (t *trie) step(n int32, c byte) int32 {
	if n == 0 {
		return t.roots[c]
	}
	return t.search(n, c)
}

// search returns the child of node n for the byte c, or none. It bisects the children until a few are left, and
// then scans those.
func (t *trie) search(n int32, c byte) int32 {
	from := t.first[n]
	to := t.first[n+1]
	for to-from > 8 {
		if mid := (from + to) / 2; t.label[mid] <= c {
			from = mid
		} else {
			to = mid
		}
	}

	for ; from < to; from++ {
		if t.label[from] == c {
			return from
		}
	}
	return none
}

// longest returns the longest token at the start of text, and its length.
func (t *trie) longest(text string) (id int32, size int) {
	id = none
	n := int32(0)
	for i := range len(text) {
		n = t.step(n, text[i])
		if n < 0 {
			break
		}
		if t.id[n] >= 0 {
			id = t.id[n]
			size = i + 1
		}
	}
	return id, size
}
