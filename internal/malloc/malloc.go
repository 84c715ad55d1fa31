// Package malloc controls the C library's allocator, from which XLA takes its buffers on a CPU.
package malloc

import "time"

// slow is how long a computation must take for trimming, and the page faults after it, to be negligible.
const slow = 500 * time.Millisecond

// TrimIfSlow returns free memory to the system after a long computation. glibc otherwise keeps freed buffers of up to 32 MiB, so
// that a process stays as large as its largest computation has made it. Without glibc or cgo, it does nothing.
func TrimIfSlow(began time.Time) {
	if time.Since(began) >= slow {
		trim()
	}
}
