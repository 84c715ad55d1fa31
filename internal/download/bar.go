package download

import (
	"io"
	"sync"
)

// Bar returns a progress function for Files, for size bytes in all. It tells a writer that has a method Progress how
// many megabytes have arrived. Other writers get nothing.
func Bar(w io.Writer, size int64) func(n int64) {
	listener, ok := w.(interface{ Progress(string, int, int) })
	var mu sync.Mutex // guards done
	var done int64
	return func(n int64) {
		mu.Lock()
		defer mu.Unlock()
		done += n
		if ok && done/1e6 > (done-n)/1e6 {
			listener.Progress("downloading, MB", int(done/1e6), int(size/1e6))
		}
	}
}
