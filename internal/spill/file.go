package spill

import (
	"bytes"
	"errors"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"carillon/internal/diskcache"
	"carillon/internal/hostmemory"

	"github.com/edsrzf/mmap-go"
	"github.com/zeebo/xxh3"
)

// regionSize is how many bytes of the file are mapped at a time. It is a multiple of any page size.
const regionSize = 256 << 20

// file is the memory-mapped file that all Keepers share.
type file struct {
	mu      sync.Mutex // guards the fields below
	f       *os.File   // nil until the first value is stored
	size    int64      // file size in bytes, which is where the last region ends
	regions [][]byte
	free    []byte            // the unused tail of the last region
	values  map[uint64][]byte // stored values, by hash
}

var shared = file{values: map[uint64][]byte{}}

// written counts the bytes that this process has moved to disk.
var written atomic.Int64

// Written returns how many bytes this process has moved to disk.
func Written() int64 { return written.Load() }

// counter is a writer that discards its input, and adds the input's length to the total that Written returns.
type counter struct{}

func (counter) Write(b []byte) (int, error) {
	written.Add(int64(len(b)))
	return len(b), nil
}

// put stores b in the file, and returns the mapped copy, which is aligned to 4 bytes.
func (f *file) put(b []byte) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.contains(b) {
		return b, nil
	}
	hash := xxh3.Hash(b)
	if old := f.values[hash]; bytes.Equal(old, b) {
		return old, nil
	}

	room := (len(b) + 3) &^ 3 // len(b), rounded up to a multiple of 4
	if err := f.reserve(room); err != nil {
		return nil, err
	}

	// WriteAt returns an error if the disk is full, whereas a write through the mapping would crash the process.
	offset := f.size - int64(len(f.free))
	if _, err := f.f.WriteAt(b, offset); err != nil {
		return nil, err
	}

	written.Add(int64(room))
	f.values[hash] = f.free[:len(b):len(b)]
	f.free = f.free[room:]
	return f.values[hash], nil
}

// contains reports whether b already points into one of the mapped regions.
func (f *file) contains(b []byte) bool {
	address := func(b []byte) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(b))) }
	return slices.ContainsFunc(f.regions, func(region []byte) bool {
		start := address(region)
		return address(b) >= start && address(b) < start+uintptr(len(region))
	})
}

// reserve maps another region unless the last one has room for n bytes.
func (f *file) reserve(n int) (err error) {
	if n <= len(f.free) {
		return nil
	}

	if f.f == nil {
		if f.f, err = createNameless(); err != nil {
			return err
		}
		limitHeap()
	}

	length := (n + regionSize - 1) / regionSize * regionSize
	if err := f.f.Truncate(f.size + int64(length)); err != nil {
		return err
	}
	region, err := mmap.MapRegion(f.f, length, mmap.RDONLY, 0, f.size)
	if err != nil {
		return err
	}

	f.regions = append(f.regions, region)
	f.free = region
	f.size += int64(length)
	return nil
}

// limitHeap sets Go's soft memory limit to at most two thirds of the machine's memory, unless GOMEMLIMIT is set.
// Even when values are on disk, the structures that refer to them stay on the heap. By default the garbage collector
// lets the heap grow to twice its live size, which for a large dataset could exhaust the memory.
func limitHeap() {
	if total := hostmemory.Total(); total > 0 && os.Getenv("GOMEMLIMIT") == "" {
		currentLimit := debug.SetMemoryLimit(-1) // A negative argument only reads the limit.
		debug.SetMemoryLimit(min(total/3*2, currentLimit))
	}
}

// directory returns where the file is created. It prefers the user's cache directory, because the temporary
// directory is often a tmpfs, where the file would take up memory after all.
func directory() string {
	if cache, err := diskcache.Root(); err == nil {
		return cache
	}
	return os.TempDir()
}

// createNameless creates a file and unlinks it, so that it disappears with the process.
func createNameless() (*os.File, error) {
	if err := os.MkdirAll(directory(), 0o755); err != nil {
		return nil, err
	}

	f, err := os.CreateTemp(directory(), "spill-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// ReadAll reads r to its end. If there are more than OnHeap bytes, it keeps them in a mapped file of their own.
// data must not be changed, nor used after free is called.
func ReadAll(r io.Reader) (data []byte, free func() error, err error) {
	freeNothing := func() error { return nil }

	data, err = io.ReadAll(io.LimitReader(r, int64(OnHeap)+1))
	if err != nil {
		return data, freeNothing, err
	}
	if len(data) <= OnHeap {
		return data, freeNothing, nil
	}

	f, err := createNameless()
	if err != nil {
		return nil, nil, explain(err)
	}
	defer f.Close()

	whole := io.MultiReader(bytes.NewReader(data), r)
	if _, err = io.Copy(io.MultiWriter(f, counter{}), whole); err != nil {
		pathErr, isPathErr := errors.AsType[*os.PathError](err)
		writeFailed := isPathErr && pathErr.Path == f.Name()
		if writeFailed {
			return nil, nil, explain(err)
		}
		return nil, nil, err
	}

	mapped, err := mmap.Map(f, mmap.RDONLY, 0)
	return mapped, mapped.Unmap, err
}
