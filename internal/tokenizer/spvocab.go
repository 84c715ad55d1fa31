package tokenizer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// unigram returns the pieces as a Unigram model. It appends extraTokens, with a score of 0.
func (m *spModel) unigram(extraTokens []string) object {
	vocab := make([][2]any, 0, len(m.pieces)+len(extraTokens))
	for _, p := range m.pieces {
		vocab = append(vocab, [2]any{p.text, float64(p.score)})
	}
	for _, name := range extraTokens {
		vocab = append(vocab, [2]any{name, 0.0})
	}
	return object{"type": "Unigram", "unk_id": m.trainer.unk, "vocab": vocab, "byte_fallback": false}
}

// bpe returns the pieces as a BPE model.
func (m *spModel) bpe() (object, error) {
	merges, err := m.merges()
	if err != nil {
		return nil, err
	}

	return object{
		"type":                      "BPE",
		"dropout":                   nil,
		"unk_token":                 m.pieces[m.trainer.unk].text,
		"continuing_subword_prefix": nil,
		"end_of_word_suffix":        nil,
		"fuse_unk":                  true,
		"byte_fallback":             true,
		"ignore_merges":             false,
		"vocab":                     m.vocab(),
		"merges":                    merges,
	}, nil
}

// vocab returns the pieces as JSON in the order of their ids. (A map would lose the order.)
func (m *spModel) vocab() json.RawMessage {
	var b strings.Builder
	for id, p := range m.pieces {
		fmt.Fprintf(&b, "%s%s:%d", comma(id), quote(p.text), id)
	}
	return json.RawMessage("{" + b.String() + "}")
}

// spMerge is a pair of pieces that together make another piece.
type spMerge struct {
	left, right           string
	leftID, rightID       int
	score                 float32 // the merged piece's score
	leftRunes, rightRunes int
}

// merges derives the list of merges that tokenizer.json needs. SentencePiece stores no such list, and instead always
// merges the pair whose result has the highest score. Each way to split a piece into two pieces is therefore a
// merge, and the merges are sorted by the score of the result.
//
// Scores can be equal, for example among special tokens. Ties go to the longer left side, then to the longer right
// side, then to the piece with the lower id.
func (m *spModel) merges() ([][2]string, error) {
	ids := make(map[string]int, len(m.pieces))
	for id, p := range m.pieces {
		ids[p.text] = id
	}

	var all []spMerge
	size := 0
	for _, p := range m.pieces {
		merges := p.merges(ids)
		size += len(merges) * len(p.text)
		if size > maxFile {
			return nil, fmt.Errorf("its pieces can be merged in too many ways: the list has more than %d MiB, the limit", maxFile>>20)
		}
		all = append(all, merges...)
	}

	slices.SortStableFunc(all, func(a, b spMerge) int {
		return cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(b.leftRunes, a.leftRunes), cmp.Compare(b.rightRunes, a.rightRunes))
	})

	names := make([][2]string, len(all))
	for i, merge := range all {
		names[i] = [2]string{merge.left, merge.right}
	}
	return names, nil
}

// merges returns the pairs of pieces that make this piece, sorted by their ids.
func (p spPiece) merges(ids map[string]int) []spMerge {
	var pairs []spMerge
	for at := range p.text {
		left := p.text[:at]
		right := p.text[at:]
		leftID, lok := ids[left]
		rightID, rok := ids[right]
		if lok && rok {
			pairs = append(pairs, spMerge{
				left:       left,
				right:      right,
				leftID:     leftID,
				rightID:    rightID,
				score:      p.score,
				leftRunes:  utf8.RuneCountInString(left),
				rightRunes: utf8.RuneCountInString(right),
			})
		}
	}

	slices.SortFunc(pairs, func(a, b spMerge) int {
		return cmp.Or(cmp.Compare(a.leftID, b.leftID), cmp.Compare(a.rightID, b.rightID))
	})
	return pairs
}

// quote returns a JSON string without HTML escapes.
func quote(s string) string {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(s) // Encoding a string cannot fail.
	return string(bytes.TrimSpace(b.Bytes()))
}

// comma returns the separator before element i of a JSON list.
func comma(i int) string {
	if i == 0 {
		return ""
	}
	return ","
}
