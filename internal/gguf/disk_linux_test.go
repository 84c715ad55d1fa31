package gguf

import (
	"errors"
	"path/filepath"
	"testing"

	"carillon/internal/diskspace"
	"carillon/objstore/storetest"
)

// Weights of four bits grow sevenfold when they become float32.
func TestWeightsThatDoNotFitAreNotUnpacked(t *testing.T) {
	storetest.OnSmallDisk(t, "1m", func(t *testing.T, dir string) {
		path := writeHead(t, 2, 2, []listed{{"token_embd.weight", []uint64{1 << 10, 1 << 9}, 2, 0}}, 300_000)
		if _, err := Unpack(path, filepath.Join(dir, "out")); !errors.Is(err, diskspace.ErrNoRoom) {
			t.Errorf("%v; want %v", err, diskspace.ErrNoRoom)
		}
	})
}
