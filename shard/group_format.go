package shard

import (
	"fmt"
	"math"
	"slices"
	"unicode/utf8"
)

// An example that is a group has no labels, so the file stores the group where the labels would be
// (shard/FORMAT.md#shard-version-2). It is encoded as these int32 values, called words:
//
//	Group.Class, number of rows
//	for each row: Row.Start, the float32 bits of Row.Target, number of tokens, tokens
//	the Unicode code points of Group.Record
const (
	groupHeaderWords = 2
	rowHeaderWords   = 3
	// sameAsExample is stored as the length of a row whose tokens equal Example.Tokens. Those tokens are then not
	// stored a second time.
	sameAsExample = -1
)

var errGroupSize = fmt.Errorf("expected a group of 1 to %d rows", maxGroupRows)

// storedLabels returns what the file stores as the example's labels: x.Labels, or the encoding of x.Group.
func (x *Example) storedLabels() []int32 {
	g := x.Group
	if g == nil {
		return x.Labels
	}

	words := make([]int32, 0, x.storedLabelsLen())
	words = append(words, g.Class, int32(len(g.Rows)))
	for _, r := range g.Rows {
		words = append(words, r.Start, int32(math.Float32bits(r.Target)))
		if slices.Equal(r.Tokens, x.Tokens) {
			words = append(words, sameAsExample)
			continue
		}
		words = append(words, int32(len(r.Tokens)))
		words = append(words, r.Tokens...)
	}
	return append(words, []rune(g.Record)...)
}

// storedLabelsLen returns the length of storedLabels, without allocating them.
func (x *Example) storedLabelsLen() int {
	g := x.Group
	if g == nil {
		return len(x.Labels)
	}

	n := groupHeaderWords + rowHeaderWords*len(g.Rows) + utf8.RuneCountInString(g.Record)
	for _, r := range g.Rows {
		if !slices.Equal(r.Tokens, x.Tokens) {
			n += len(r.Tokens)
		}
	}
	return n
}

// unpack decodes x.Group from x.Labels, where the file stores it, and clears x.Labels.
func (x *Example) unpack() error {
	g, err := unpackGroup(x.Tokens, x.Labels)
	if err != nil {
		return err
	}
	x.Group = g
	x.Labels = nil
	return nil
}

// unpackGroup decodes the words that storedLabels returned for a group. tokens is the example's Tokens field.
// The returned rows alias both slices.
func unpackGroup(tokens, words []int32) (*Group, error) {
	if len(words) < groupHeaderWords || words[1] < 1 || words[1] > maxGroupRows {
		return nil, errGroupSize
	}
	g := &Group{Class: words[0], Rows: make([]Row, words[1])}
	words = words[groupHeaderWords:]

	for i := range g.Rows {
		if len(words) < rowHeaderWords {
			return nil, fmt.Errorf("row %d is truncated", i)
		}
		row := Row{Tokens: tokens, Start: words[0], Target: math.Float32frombits(uint32(words[1]))}
		length := int(words[2])
		words = words[rowHeaderWords:]

		if length != sameAsExample {
			if length < 0 || length > min(len(words), len(tokens)) {
				return nil, fmt.Errorf("row %d is truncated, or longer than the longest", i)
			}
			row.Tokens = words[:length:length]
			words = words[length:]
		}
		g.Rows[i] = row
	}

	g.Record = string(words)
	return g, nil
}
