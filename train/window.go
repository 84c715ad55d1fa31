package train

import (
	"sync"
	"time"
)

const (
	// minRequests is the number of concurrent requests on a slow link. More would queue up, and delay the pings and
	// the transfer of the next gradient sum.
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

// run calls request from concurrent workers, and waits for them. Each call makes one request, and a worker ends
// when its call returns false.
//
// run starts minRequests workers, numbered from 0. isFirst is true in the first call of each of them. While round
// trips stay short, a worker starts extra workers, which share its number and end when the link is congested.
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

// observe records the round-trip time of a request. If the link has room, it grows the window by one worker, which
// the caller must start. Otherwise it reports whether the link is congested.
//
// The window grows while a round trip takes less than 1.5 times the fastest one, and the link counts as congested
// above 4 times. A growing window doubles in each round trip, which can double the round-trip time too. The two
// thresholds are more than a factor of two apart, so that this overshoot alone does not count as congestion.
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
