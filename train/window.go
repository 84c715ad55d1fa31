package train

import (
	"sync"
	"time"
)

const (
	// minRequests is how many requests for data are in flight on a slow link. More would delay the pings and the next sum.
	minRequests = 8
	// maxRequests is enough to fill a link of 10 Gbit/s with a round trip of 80 ms.
	maxRequests = 256
	// maxRoundTrip is the longest round trip that is attributed to latency. A longer one means congestion.
	maxRoundTrip = time.Second
)

// requestWindow keeps enough requests in flight to hide a link's latency. Like TCP Vegas, it treats a rising
// round-trip time as a sign of congestion. The zero value is ready to use.
type requestWindow struct {
	mu      sync.Mutex    // guards the fields below
	fastest time.Duration // the shortest round trip so far
	extra   int           // the workers beyond minRequests
}

// run starts minRequests numbered workers, and more while the link has room. Each worker calls request, which
// makes one request, until it returns false. An extra worker inherits the number of the one that started it.
// isFirst is true in the first call of each of the initial workers.
func (w *requestWindow) run(request func(worker int, isFirst bool) (more bool)) {
	var workers sync.WaitGroup
	var work func(number int, isExtra bool)

	work = func(number int, isExtra bool) {
		if isExtra {
			defer w.shrink()
		}

		for isFirst := !isExtra; ; isFirst = false {
			began := time.Now()
			if !request(number, isFirst) {
				return
			}

			grown, congested := w.observe(time.Since(began))
			if grown {
				workers.Go(func() { work(number, true) })
			}
			if congested && isExtra {
				return
			}
		}
	}

	for number := range minRequests {
		workers.Go(func() { work(number, false) })
	}
	workers.Wait()
}

// observe takes the round trip of a request, and reports whether the window has grown by a worker, or is too large. The window
// doubles in each round trip, so the two thresholds are more than a factor of two apart.
func (w *requestWindow) observe(roundTrip time.Duration) (grown, congested bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.fastest == 0 || roundTrip < w.fastest {
		w.fastest = roundTrip
	}

	hasRoom := roundTrip < min(w.fastest*3/2, maxRoundTrip)
	if hasRoom && minRequests+w.extra < maxRequests {
		w.extra++
		return true, false
	}
	return false, roundTrip > min(4*w.fastest, maxRoundTrip)
}

func (w *requestWindow) shrink() {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.extra--
}
