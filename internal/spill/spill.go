// Package spill moves texts and token ids from the heap to a file that is mapped into memory, so that data may be larger than
// memory. They stay ordinary strings and slices: the system reads a page when it is used, and drops it when memory is short.
//
// A process has one such file, in the user's cache directory. The file is unlinked, so it disappears however the
// process ends. Values are never removed earlier, because they may still be in use. Equal values are stored
// once, so reading the same data again takes no more space.
//
// If the disk is full, a value stays on the heap, and Keeper.Err says so.
package spill

import (
	"bytes"
	"fmt"
	"unsafe"

	"carillon/internal/floatbytes"
)

// OnHeap is how many bytes a Keeper leaves on the heap. Only tests change it.
var OnHeap = 128 << 20

// minSize is the size in bytes of the smallest value worth spilling. For a smaller value, its entry in the map of
// stored values would take as much heap as spilling saves.
const minSize = 64

// Keeper stores a collection of values, such as the texts of a dataset. The first OnHeap bytes stay on the heap,
// and later values go to the file. The zero value is ready for use by one goroutine.
type Keeper struct {
	size int // total size of the values so far, in bytes
	err  error
}

// String returns a string that equals s, and may be backed by the file.
func (k *Keeper) String(s string) string {
	b := k.keep(unsafe.Slice(unsafe.StringData(s), len(s)))
	return unsafe.String(unsafe.SliceData(b), len(b))
}

// Ints returns a slice that equals v, and may be backed by the file. Neither slice may be changed afterwards.
func (k *Keeper) Ints(v []int32) []int32 {
	kept := k.keep(floatbytes.Of(v))
	return floatbytes.Numbers[int32](kept)
}

// Err returns the first error in writing to the file. After an error, values are still correct, but stay on the heap.
func (k *Keeper) Err() error { return k.err }

func (k *Keeper) keep(b []byte) []byte {
	k.size += len(b)
	if k.size <= OnHeap || k.err != nil {
		return b
	}
	if len(b) < minSize {
		// b may be a small slice of a large array. Copy it, so that the array can be garbage collected.
		return bytes.Clone(b)
	}

	kept, err := shared.put(b)
	if err != nil {
		k.err = explain(err)
		return b
	}
	return kept
}

func explain(err error) error {
	return fmt.Errorf(
		"the data is too large for memory, and cannot be kept on disk: %w; free space in %s, or set XDG_CACHE_HOME to another directory",
		err, directory())
}
