package model

import (
	"slices"
	"testing"

	"carillon/shard"
)

func TestTheMaskNumbersTheTextsOfAPair(t *testing.T) {
	in := PadRows([]shard.Example{{Tokens: []int32{7, 8, 9}, Starts: []int32{1}}}, []int{0}, 2, 4)
	if want := []int32{1, 2, 2, 0, 0, 0, 0, 0}; !slices.Equal(in.Mask, want) {
		t.Errorf("mask %v, want %v", in.Mask, want)
	}
}
