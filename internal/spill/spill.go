// Package spill moves texts and token ids from the heap to a file that is mapped into memory, so that data may be larger than
// memory. They stay ordinary strings and slices: the system reads a page when it is used, and drops it when memory is short.
//
// # How
//
// A process has one such file, in the user's cache folder. It has no name, so it is gone when the process ends, however it
// ends. Nothing is removed before, because nobody knows who still has a string. But equal values are stored once, so reading the
// same data again takes no more room.
//
// # Failure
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

// minSize is the size in bytes below which finding a value in the file would take as much memory as the value.
const minSize = 64

// Keeper takes the values of one task, such as the texts of a dataset. Those beyond OnHeap bytes go to the file. The zero value
// is ready for use by one goroutine.
type Keeper struct {
	size int // of all values so far, in bytes
	err  error
}

// String returns a string that equals s.
func (k *Keeper) String(s string) string {
	b := k.keep(unsafe.Slice(unsafe.StringData(s), len(s)))
	return unsafe.String(unsafe.SliceData(b), len(b))
}

// Ints returns a slice that equals v. Neither may be changed afterwards.
func (k *Keeper) Ints(v []int32) []int32 { return floatbytes.Numbers[int32](k.keep(floatbytes.Of(v))) }

// Err returns the first error. The values are still correct, but they fill the heap.
func (k *Keeper) Err() error { return k.err }

func (k *Keeper) keep(b []byte) []byte {
	k.size += len(b)
	if k.size <= OnHeap || k.err != nil {
		return b
	}
	if len(b) < minSize {
		return bytes.Clone(b) // it may be the end of a long array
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
		"the data is too large for memory, and cannot be kept on disk: %w; free space in %s, or set XDG_CACHE_HOME to another folder",
		err, folder())
}
