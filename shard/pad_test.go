package shard

import (
	"slices"
	"testing"
)

func TestTheMaskNumbersTheTextsOfAPair(t *testing.T) {
	in := PadInputs([]Example{{Tokens: []int32{7, 8, 9}, Starts: []int32{1}}}, 2, 4)
	if want := []int32{1, 2, 2, 0, 0, 0, 0, 0}; !slices.Equal(in.Mask, want) {
		t.Errorf("mask %v, want %v", in.Mask, want)
	}
}
