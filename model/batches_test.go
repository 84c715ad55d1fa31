package model

import (
	"slices"
	"testing"

	"carillon/shard"
)

func TestRowsArePaddedToFewLengths(t *testing.T) {
	for n, want := range map[int]int{1: 8, 8: 8, 9: 16, 17: 24, 25: 32, 33: 48, 49: 64, 100: 128, 400: 512} {
		if got := PaddedLength(n); got != want {
			t.Errorf("%d tokens are padded to %d, want %d", n, got, want)
		}
	}
}

func TestTheMaskNumbersTheTextsOfAPair(t *testing.T) {
	in := PadRows([]shard.Example{{Tokens: []int32{7, 8, 9}, Starts: []int32{1}}}, []int{0}, 2, 4)
	if want := []int32{1, 2, 2, 0, 0, 0, 0, 0}; !slices.Equal(in.Mask, want) {
		t.Errorf("mask %v, want %v", in.Mask, want)
	}
}
