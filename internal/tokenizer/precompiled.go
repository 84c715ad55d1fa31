package tokenizer

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/rivo/uniseg"
)

// charsmap is SentencePiece's table of replacements (https://github.com/google/sentencepiece, normalizer.cc). A
// double-array trie in the format of darts-clone maps a byte sequence to the offset of its replacement in texts.
// Each replacement ends with a zero byte.
//
// A node of the trie, called a unit, has 32 bits. In a leaf, bit 31 is set, and the other bits are the offset in
// texts. An inner node consists of:
//
//	bits 0-7    the byte that leads to the node
//	bit 8       set if one of its children is a leaf
//	bit 9       set if the following offset must be multiplied by 256
//	bits 10-30  the offset of its children
type charsmap struct {
	units   []uint32
	texts   []byte
	ascii   [utf8.RuneSelf]string // replacement of each ASCII character
	changed [utf8.RuneSelf]bool   // whether the replacement differs from the character
}

// These masks select the fields of a unit of a charsmap's trie.
const (
	unitLabel   = 0xff
	unitHasLeaf = 1 << 8
	unitIsLeaf  = 1 << 31
)

// newPrecompiled returns a normalizer that replaces text with a charsmap. Like the tokenizers
// library, it splits the text into grapheme clusters. For a cluster of less than six bytes it
// looks up the shortest prefix in the trie, which then replaces the whole cluster; otherwise
// it looks up each character. (SentencePiece itself uses the longest match.)
func newPrecompiled(p *component) (normalizer, error) {
	var o struct {
		Charsmap string `json:"precompiled_charsmap"`
	}
	if err := p.read(&o); err != nil {
		return nil, err
	}

	data, err := base64.StdEncoding.DecodeString(o.Charsmap)
	if err != nil {
		return nil, p.wrapError(fmt.Errorf("option \"precompiled_charsmap\": %w", err))
	}
	if len(data) == 0 {
		return anywhere(func(text string) string { return text }), nil
	}

	m, err := newCharsmap(data)
	if err != nil {
		return nil, p.wrapError(fmt.Errorf("option \"precompiled_charsmap\": %w", err))
	}
	return anywhere(m.normalize), nil
}

// newCharsmap parses a table: the trie's length in bytes, the trie, and the texts.
func newCharsmap(data []byte) (*charsmap, error) {
	if len(data) < 4 {
		return nil, fmt.Errorf("%d bytes: truncated", len(data))
	}

	size := int64(binary.LittleEndian.Uint32(data))
	data = data[4:]
	if size%4 != 0 || size == 0 || size > int64(len(data)) {
		return nil, fmt.Errorf("damaged: a trie of %d bytes in %d bytes", size, len(data))
	}

	m := &charsmap{units: make([]uint32, size/4), texts: data[size:]}
	for i := range m.units {
		m.units[i] = binary.LittleEndian.Uint32(data[4*i:])
	}
	if !bytes.HasSuffix(m.texts, []byte{0}) || !utf8.Valid(m.texts) {
		return nil, errors.New("damaged: the replacements are not valid UTF-8 with a zero byte at the end")
	}

	for c := range m.ascii {
		m.ascii[c] = string(rune(c))
		if to, ok := m.find(m.ascii[c]); ok {
			m.changed[c] = to != m.ascii[c]
			m.ascii[c] = to
		}
	}

	return m, nil
}

// find returns the replacement of the shortest prefix of text that has one.
func (m *charsmap) find(text string) (string, bool) {
	base := m.children(0, m.units[0])
	for i := range len(text) {
		child := base ^ uint32(text[i])
		if int(child) >= len(m.units) {
			return "", false
		}

		u := m.units[child]
		if u&(unitIsLeaf|unitLabel) != uint32(text[i]) {
			// The node has no child for this byte: the unit at the child's index is a leaf, or has a different label.
			return "", false
		}

		base = m.children(child, u)
		if u&unitHasLeaf != 0 {
			return m.text(base)
		}
	}

	return "", false
}

// children returns the base index of the children of unit, whose own index is at. The child for a byte c has the
// index base XOR c, and the leaf, if there is one, is at the base itself.
func (m *charsmap) children(at, unit uint32) uint32 {
	shift := (unit & (1 << 9)) >> 6 // 8 if bit 9 is set, else 0
	return at ^ ((unit >> 10) << shift)
}

// text returns the replacement for the leaf at offset at.
func (m *charsmap) text(at uint32) (string, bool) {
	if int(at) >= len(m.units) {
		return "", false
	}

	place := int(m.units[at] &^ unitIsLeaf)
	if place >= len(m.texts) || !utf8.RuneStart(m.texts[place]) {
		return "", false
	}

	text := m.texts[place:]
	return string(text[:bytes.IndexByte(text, 0)]), true
}

func (m *charsmap) normalize(text string) string {
	n := m.unchanged(text)
	if n == len(text) {
		return text
	}

	out := make([]byte, n, len(text)+len(text)/8)
	copy(out, text)

	const noState = -1
	state := noState // what uniseg remembers from one cluster to the next
	for at := n; at < len(text); {
		if m.alone(text, at) {
			out = append(out, m.ascii[text[at]]...)
			at++
			state = noState
			continue
		}

		var cluster string
		cluster, _, _, state = uniseg.FirstGraphemeClusterInString(text[at:], state)
		at += len(cluster)
		out = m.appendCluster(out, cluster)
		checkGrowth(len(text), len(out))
	}

	return string(out)
}

// unchanged returns how many bytes at the start of text need no change.
func (m *charsmap) unchanged(text string) int {
	n := 0
	for n < len(text) && m.alone(text, n) && !m.changed[text[n]] {
		n++
	}
	return n
}

// alone reports whether text[i] is an ASCII character and a grapheme cluster by itself.
func (m *charsmap) alone(text string, i int) bool {
	if text[i] >= utf8.RuneSelf {
		return false
	}
	if i+1 == len(text) {
		return true
	}
	return text[i+1] < utf8.RuneSelf && text[i] != '\r'
}

func (m *charsmap) appendCluster(out []byte, cluster string) []byte {
	if len(cluster) < 6 {
		if to, ok := m.find(cluster); ok {
			return append(out, to...)
		}
	}

	for i := range cluster {
		_, size := utf8.DecodeRuneInString(cluster[i:]) // An invalid byte has the size 1.
		c := cluster[i : i+size]
		if to, ok := m.find(c); ok {
			c = to
		}
		out = append(out, c...)
	}
	return out
}
