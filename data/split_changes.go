package data

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"carillon/job"
)

// This file writes and applies a fork's job.SplitChanges, so that its spec gives its examples without the parent.

func encodeChanges(cuts []place, moved []int) job.SplitChanges {
	var places, differences []int

	previous := 0
	for _, cut := range cuts {
		places = append(places, cut.example-previous, cut.offset)
		previous = cut.example
	}

	previous = 0
	for _, position := range moved {
		differences = append(differences, position-previous)
		previous = position
	}
	return job.SplitChanges{Cuts: encodeNumbers(places), Moved: encodeNumbers(differences)}
}

// changeSplit cuts and moves the examples.
func (c *Corpus) changeSplit(ctx context.Context, changes job.SplitChanges) error {
	places, ok := decodeNumbers(changes.Cuts)
	if !ok || len(places)%2 != 0 {
		return errors.New("the spec's fork.cuts is not a list of places")
	}
	differences, ok := decodeNumbers(changes.Moved)
	if !ok {
		return errors.New("the spec's fork.moved is not a list of positions")
	}

	var cuts []place
	position := 0
	for pair := range slices.Chunk(places, 2) {
		position += pair[0]
		cuts = append(cuts, place{example: position, offset: pair[1]})
	}
	if err := c.examples.cut(ctx, cuts); err != nil {
		return err
	}

	var moved []int
	position = 0
	for _, difference := range differences {
		position += difference
		moved = append(moved, position)
	}
	c.report.Split.Moved = c.examples.changeSides(moved)
	return nil
}

// changeSides moves some examples to the other side of the split, and returns their number. Positions after the last example are
// ignored: the data has changed, which its hash shows.
func (s exampleSet) changeSides(positions []int) (count int) {
	for _, position := range positions {
		if position < len(s) {
			s[position].Validation = !s[position].Validation
			count++
		}
	}
	return count
}

func encodeNumbers(numbers []int) string {
	var encoded []byte
	for _, n := range numbers {
		encoded = binary.AppendUvarint(encoded, uint64(n))
	}
	return base64.StdEncoding.EncodeToString(encoded)
}

func decodeNumbers(text string) (numbers []int, ok bool) {
	encoded, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, false
	}

	for len(encoded) > 0 {
		n, size := binary.Uvarint(encoded)
		if size <= 0 || n > math.MaxInt32 {
			return nil, false
		}
		numbers = append(numbers, int(n))
		encoded = encoded[size:]
	}
	return numbers, true
}
