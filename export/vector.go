package export

import (
	"fmt"
	"os"
	"unsafe"

	"github.com/edsrzf/mmap-go"

	"carillon/internal/diskspace"
)

// vector holds the trained weights of an export. Those of a full model may exceed the memory of the machine that submitted the job.
type vector struct {
	values []float32
	mapped mmap.MMap // nil if values is on the heap
}

// newVector returns n zeros. If they take more than maxBytes, which is 0 if unknown, they are in a file without a name in dir, so
// that the operating system can page them out.
func newVector(n int, maxBytes int64, dir string) (v vector, err error) {
	size := 4 * int64(n)
	if size <= maxBytes || maxBytes == 0 {
		return vector{values: make([]float32, n)}, nil
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return v, err
	}
	if err := diskspace.Check(dir, size); err != nil {
		return v, fmt.Errorf("the trained weights do not fit into memory, and need a temporary file: %w", err)
	}

	f, err := os.CreateTemp(dir, ".weights-")
	if err != nil {
		return v, err
	}
	defer f.Close()

	if err := os.Remove(f.Name()); err != nil {
		return v, err
	}
	if err := f.Truncate(size); err != nil {
		return v, err
	}
	if v.mapped, err = mmap.Map(f, mmap.RDWR, 0); err != nil {
		return v, err
	}

	v.values = unsafe.Slice((*float32)(unsafe.Pointer(&v.mapped[0])), n)
	return v, nil
}

// free releases the values. It may be called again.
func (v *vector) free() {
	if v.mapped != nil {
		_ = v.mapped.Unmap() // It fails only for memory that is not mapped.
	}
	*v = vector{}
}
