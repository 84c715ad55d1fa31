// Package malloc controls the C library's allocator, from which XLA takes its buffers on a CPU.
package malloc

import "time"

// minDuration is the shortest computation after which memory is trimmed. Trimming and the page faults that it causes
// take negligible time in comparison.
const minDuration = 500 * time.Millisecond

// TrimIfSlow returns free memory to the system after a long computation. glibc otherwise keeps freed buffers of up to 32 MiB, so
// that a process stays as large as its largest computation has made it. Without glibc or cgo, it does nothing.
func TrimIfSlow(began time.Time) {
	if time.Since(began) >= minDuration {
		trim()
	}
}
