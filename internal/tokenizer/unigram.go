package tokenizer

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"unicode/utf8"
)

// unigram is SentencePiece's Unigram model: it splits a word into the pieces with the highest
// sum of scores (Viterbi). A character that is not a piece is unknown and has a lower score
// than every piece. Adjacent unknown characters become one unknown token, or, with byte
// fallback, one token for each byte.
//
// As in the tokenizers library, scores are added from left to right in float64, and among equal sums the first
// one found wins. Both details matter when two splits score almost the same.
type unigram struct {
	pieces       *trie
	ids          map[string]int
	scores       []float64
	unknown      int32
	unknownScore float64 // an unknown character's score
	bytes        []int32 // id of each byte's token, such as "<0x0A>", or none; nil without byte fallback
	paths        sync.Pool
}

// unknownPenalty is the difference between the lowest score of a piece and the score of an
// unknown character.
const unknownPenalty = 10

func newUnigram(f *fileModel) (model, error) {
	m := &unigram{pieces: newTrie(f.Vocab.ids), ids: f.Vocab.ids, unknownScore: math.Inf(1)}
	if f.UnkID == nil {
		return nil, errors.New("model.unk_id is missing; it is the id of characters outside the vocabulary")
	}
	if id := *f.UnkID; id < 0 || id >= len(f.Vocab.pieces) {
		return nil, fmt.Errorf("model.unk_id %d: expected the index of a piece, 0 to %d", id, len(f.Vocab.pieces)-1)
	}

	m.unknown = int32(*f.UnkID)
	for _, p := range f.Vocab.pieces {
		m.scores = append(m.scores, p.score)
		m.unknownScore = min(m.unknownScore, p.score)
	}
	m.unknownScore -= unknownPenalty

	if f.ByteFallback {
		m.bytes = f.byteTokens()
	}
	return m, nil
}

// byteTokens returns the ids of the tokens "<0x00>" to "<0xFF>", none for missing ones.
func (f *fileModel) byteTokens() []int32 {
	ids := make([]int32, 256)
	for c := range ids {
		ids[c] = none
		if id, ok := f.Vocab.ids[byteToken(c)]; ok {
			ids[c] = int32(id)
		}
	}
	return ids
}

// byteToken returns the name of a byte's token.
func byteToken(c int) string { return fmt.Sprintf("<0x%02X>", c) }

// latticeNode belongs to a byte offset i of a word. It records the best path, or split into pieces, of word[:i].
type latticeNode struct {
	score float64
	from  int32 // start of the path's last piece; none: no path yet
	to    int32 // end of the next piece, set by backtrack
	id    int32 // id of the path's last piece
}

func (m *unigram) encode(word string, dst []int32) []int32 {
	path, _ := m.paths.Get().(*[]latticeNode)
	if path == nil {
		path = new([]latticeNode)
	}

	*path = slices.Grow((*path)[:0], len(word)+1)[:len(word)+1]
	m.search(word, *path)
	dst = m.backtrack(word, *path, dst)

	if len(*path) <= maxPooled {
		m.paths.Put(path)
	}
	return dst
}

// search finds the best path to each position in the word.
func (m *unigram) search(word string, path []latticeNode) {
	for i := range path {
		path[i].from = none
	}
	path[0].score = 0

	for at := 0; at < len(word); {
		_, size := utf8.DecodeRuneInString(word[at:])

		// Offer each piece that starts here, as word[at:end].
		charIsPiece := false
		node := int32(0)
		for end := at + 1; end <= len(word); end++ {
			node = m.pieces.step(node, word[end-1])
			if node < 0 {
				break
			}
			if id := m.pieces.id[node]; id >= 0 {
				charIsPiece = charIsPiece || end == at+size
				path[end].offer(path[at].score+m.scores[id], at, id)
			}
		}

		if !charIsPiece {
			path[at+size].offer(path[at].score+m.unknownScore, at, m.unknown)
		}
		at += size
	}
}

// offer replaces the path to the node if the new one has a higher score.
func (s *latticeNode) offer(score float64, from int, id int32) {
	if s.from < 0 || score > s.score {
		s.score = score
		s.from = int32(from)
		s.id = id
	}
}

// backtrack appends the ids on the best path to the end of the word.
func (m *unigram) backtrack(word string, path []latticeNode, dst []int32) []int32 {
	// search has linked each position to its predecessor. Add forward links, so that the ids can be read in order.
	for at := int32(len(word)); at > 0; at = path[at].from {
		path[path[at].from].to = at
	}

	for at := int32(0); int(at) < len(word); {
		end := path[at].to
		if path[end].id != m.unknown {
			dst = append(dst, path[end].id)
			at = end
			continue
		}

		// Extend the run over all unknown characters that follow.
		for int(end) < len(word) && path[path[end].to].id == m.unknown {
			end = path[end].to
		}
		dst = m.unknowns(word[at:end], dst)
		at = end
	}
	return dst
}

// unknowns appends the ids for text, a run of unknown characters: its byte tokens with byte fallback, or else one
// unknown token. As an exception, if the run as a whole is a piece of the vocabulary, that piece's id is used.
func (m *unigram) unknowns(text string, dst []int32) []int32 {
	if id, ok := m.ids[text]; ok {
		return append(dst, int32(id))
	}
	if m.bytes == nil {
		return append(dst, m.unknown)
	}

	from := len(dst)
	for i := range len(text) {
		id := m.bytes[text[i]]
		if id < 0 {
			return append(dst[:from], m.unknown)
		}
		dst = append(dst, id)
	}
	return dst
}
