package download

import (
	"io"
	"sync"
)

// Bar returns a progress function for Files, for a total of size bytes. If w has a method Progress, the function
// calls it whenever another megabyte has arrived. Otherwise the function reports nothing.
func Bar(w io.Writer, size int64) func(n int64) {
	listener, hasListener := w.(interface{ Progress(string, int, int) })
	var mu sync.Mutex // guards done
	var done int64

	return func(n int64) {
		mu.Lock()
		defer mu.Unlock()

		before := done
		done += n
		if hasListener && done/1e6 > before/1e6 {
			listener.Progress("downloading, MB", int(done/1e6), int(size/1e6))
		}
	}
}
