package offload

import (
	"sync"
	"unsafe"

	"github.com/gomlx/compute"
)

// staging is the host's memory that a device's results are copied to. It is reused, so that a step makes no garbage.
type staging struct {
	mu    sync.Mutex
	words []uint64
}

// Read copies a buffer of a Device to the host, and calls use with its elements, which are valid only until use returns.
// T must be the buffer's type. use may not call Read for the same device.
func Read[T any](b compute.Buffer, use func([]T)) error {
	ours := b.(*buffer)
	s := &ours.device.staging
	s.mu.Lock()
	defer s.mu.Unlock()
	if words := int(ours.size())/8 + 1; len(s.words) < words {
		s.words = make([]uint64, words)
	}
	values := unsafe.Slice((*T)(unsafe.Pointer(&s.words[0])), ours.shape.Size())
	if err := b.ToFlatData(values); err != nil {
		return err
	}
	use(values)
	return nil
}
