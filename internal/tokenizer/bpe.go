package tokenizer

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"
)

// byteBPE is byte-level BPE. It starts with one token for each byte of a word, and repeatedly merges the adjacent
// pair with the lowest rank in the list of merges.
//
// A vocabulary may lack tokens for some bytes (SmolLM lacks 21). Such a byte becomes the unknown token, or is
// dropped if the model has none. With fuse_unk, adjacent unknown bytes become a single unknown token.
type byteBPE struct {
	ids          map[string]int32 // token ids, keyed by the token's bytes
	bytes        [256]int32       // the id of each single byte, or none
	unknown      int32            // id of the unknown token, or none
	fuse         bool
	merges       *mergeTable
	ignoreMerges bool // ignore_merges: a word found in the vocabulary becomes that one token directly
}

// newByteBPE reads the vocabulary and the merges. It skips tokens that are not written in
// GPT-2's alphabet, which can only be added tokens.
func newByteBPE(f *fileModel) (*byteBPE, error) {
	switch {
	case valueOr(f.ContinuingSubwordPrefix, "") != "":
		return nil, fmt.Errorf(`model option "continuing_subword_prefix" %q is not supported with ByteLevel`, *f.ContinuingSubwordPrefix)
	case valueOr(f.EndOfWordSuffix, "") != "":
		return nil, fmt.Errorf(`model option "end_of_word_suffix" %q is not supported with ByteLevel`, *f.EndOfWordSuffix)
	}

	m := &byteBPE{
		ids:          make(map[string]int32, len(f.Vocab.ids)),
		ignoreMerges: f.IgnoreMerges,
		unknown:      none,
		fuse:         f.FuseUnk,
	}
	for name, id := range f.Vocab.ids {
		if text, err := fromAlphabet(name); err == nil {
			m.ids[text] = int32(id)
		}
	}

	for c := range 256 {
		m.bytes[c] = none
		if id, ok := m.ids[string([]byte{byte(c)})]; ok {
			m.bytes[c] = id
		}
	}

	if name := valueOr(f.UnkToken, ""); name != "" && slices.Contains(m.bytes[:], none) {
		id, ok := f.Vocab.ids[name]
		if !ok {
			return nil, fmt.Errorf("model.unk_token: %q is not in model.vocab, which lacks tokens for some bytes", name)
		}
		m.unknown = int32(id)
	}

	var err error
	m.merges, err = f.mergeTable()
	return m, err
}

// IndexDropped returns the position of the first character of a text that loses a byte in Encode, or -1. That happens only
// with a byte-level vocabulary that lacks both the byte and an unknown token. Normalizers are ignored.
func (t *Tokenizer) IndexDropped(text string) int {
	m, isByteLevel := t.model.(*byteBPE)
	if !isByteLevel || m.unknown != none {
		return -1
	}

	for at := range len(text) {
		if m.bytes[text[at]] == none {
			for at > 0 && !utf8.RuneStart(text[at]) {
				at--
			}
			return at
		}
	}
	return -1
}

// mergeTable builds the table of the model's merges. The second token of a pair loses its
// continuing_subword_prefix: "un" and "##able" merge into "unable".
func (f *fileModel) mergeTable() (*mergeTable, error) {
	table := newMergeTable(len(f.Merges))
	prefix := valueOr(f.ContinuingSubwordPrefix, "")
	for rank, names := range f.Merges {
		second, ok := strings.CutPrefix(names[1], prefix)
		if !ok {
			return nil, fmt.Errorf("model.merges: merge %d: %q does not start with continuing_subword_prefix %q", rank, names[1], prefix)
		}

		var ids [3]int32
		for i, name := range []string{names[0], names[1], names[0] + second} {
			id, ok := f.Vocab.ids[name]
			if !ok {
				return nil, fmt.Errorf("model.merges: merge %d needs token %q, which is not in model.vocab", rank, name)
			}
			ids[i] = int32(id)
		}

		table.put(pair{left: ids[0], right: ids[1]}, merge{rank: int32(rank), id: ids[2]})
	}

	return table, nil
}

// encode appends the ids of a word's tokens after all merges.
func (m *byteBPE) encode(word string, dst []int32) []int32 {
	if m.ignoreMerges {
		if id, ok := m.ids[word]; ok {
			return append(dst, id)
		}
	}

	w := newChain(m.merges)
	for i := range len(word) {
		if id := m.bytes[word[i]]; id != none {
			w.add(id)
			continue
		}

		fused := m.fuse && i > 0 && m.bytes[word[i-1]] == none
		if m.unknown != none && !fused {
			w.add(m.unknown)
		}
	}

	return w.mergeAll(dst)
}

// chain is a word during merging: a doubly linked list of tokens.
//
// A token's place is its index in links. A heap holds the pairs that can be merged, ordered by (rank, place), so
// merging a word of n bytes takes O(n log n). A merged token takes the place of the pair's left token. This makes
// the heap entries of the neighbouring pairs stale, and they are skipped when they are popped.
type chain struct {
	merges  *mergeTable
	links   []link
	waiting candidates
}

// chains is a pool that saves allocating new buffers for each word.
var chains = sync.Pool{New: func() any { return new(chain) }}

func newChain(merges *mergeTable) *chain {
	w := chains.Get().(*chain)
	*w = chain{merges: merges, links: w.links[:0], waiting: w.waiting[:0]}
	return w
}

// add appends a token.
func (w *chain) add(id int32) {
	n := int32(len(w.links))
	w.links = append(w.links, link{id: id, left: n - 1, right: n + 1})
}

// mergeAll applies all merges and appends the ids of the tokens to dst. The chain must not be used
// after that.
func (w *chain) mergeAll(dst []int32) []int32 {
	if len(w.links) == 0 {
		return dst
	}

	w.links[len(w.links)-1].right = -1
	for i := range w.links {
		w.offer(int32(i))
	}
	for len(w.waiting) > 0 {
		w.join(w.waiting.pop())
	}

	for i := int32(0); i >= 0; i = w.links[i].right {
		dst = append(dst, w.links[i].id)
	}

	if len(w.links) <= maxPooled {
		chains.Put(w)
	}
	return dst
}

// maxPooled is the length of the longest word whose buffers are kept for reuse.
const maxPooled = 1 << 16

// link is a token in a chain. left and right are the places of its neighbours, or -1 at the ends.
type link struct{ id, left, right int32 }

// candidate is a pair that can be merged into id: the token at place and its right neighbour.
type candidate struct {
	priority int64 // rank<<32 | place; the lowest is merged first
	pair     pair
	id       int32
}

func (c candidate) place() int32 { return int32(c.priority) }

// offer pushes the pair that starts at place onto the heap, if the pair can be merged.
func (w *chain) offer(place int32) {
	if place < 0 || w.links[place].right < 0 {
		return
	}

	p := pair{left: w.links[place].id, right: w.links[w.links[place].right].id}
	if m, ok := w.merges.get(p); ok {
		w.waiting.push(candidate{priority: int64(m.rank)<<32 | int64(place), pair: p, id: m.id})
	}
}

// join merges a candidate's two tokens. It does nothing if another merge has used one of them since it was pushed.
func (w *chain) join(c candidate) {
	place := c.place()
	l := &w.links[place]
	if l.id != c.pair.left || l.right < 0 || w.links[l.right].id != c.pair.right {
		return
	}

	right := &w.links[l.right]
	l.id = c.id
	l.right = right.right

	// The heap may still hold a pair that starts with the removed token. An invalid id makes it fail the check above.
	right.id = -1
	if l.right >= 0 {
		w.links[l.right].left = place
	}

	w.offer(l.left)
	w.offer(place)
}

// candidates is a min-heap. (container/heap would allocate memory for each candidate.)
type candidates []candidate

func (h *candidates) push(c candidate) {
	list := append(*h, c)
	i := len(list) - 1
	for i > 0 {
		parent := (i - 1) / 2
		if c.priority >= list[parent].priority {
			break
		}
		list[i] = list[parent]
		i = parent
	}

	list[i] = c
	*h = list
}

func (h *candidates) pop() candidate {
	list := *h
	first := list[0]
	last := list[len(list)-1]
	list = list[:len(list)-1]
	*h = list
	if len(list) == 0 {
		return first
	}

	// Sift down: starting at the vacant root, move the smaller child up until the last element fits into the gap.
	gap := 0
	for {
		child := 2*gap + 1
		if child+1 < len(list) && list[child+1].priority < list[child].priority {
			child++
		}
		if child >= len(list) || last.priority <= list[child].priority {
			break
		}

		list[gap] = list[child]
		gap = child
	}

	list[gap] = last
	return first
}
