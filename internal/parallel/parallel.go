// Package parallel spreads loops over the machine's cores.
package parallel

import (
	"cmp"
	"runtime"
	"sync"
	"sync/atomic"
)

// Chunks divides [0, n) into chunks of the given size, of which the last may be shorter. It calls do(from, to) for
// each chunk, on all cores, and waits for the calls. A core takes the next chunk as soon as it is free, which
// balances the load if some chunks take longer than others.
func Chunks(n, size int, do func(from, to int)) {
	var next atomic.Int64
	workers := min(runtime.GOMAXPROCS(0), (n+size-1)/size)

	onWorkers(workers, func() {
		for {
			from := int(next.Add(int64(size))) - size
			if from >= n {
				return
			}
			do(from, min(from+size, n))
		}
	})
}

// Each calls do(i) for each i in [0, n), and waits for the calls. The indices are handed out in increasing order, and
// the argument workers limits how many calls run at once. After an error no more calls begin. Each returns the error
// of the lowest index, which is the one that a sequential loop would have returned.
func Each(n, workers int, do func(i int) error) error {
	errs := make([]error, n)
	var failed atomic.Bool
	var next atomic.Int64

	onWorkers(min(workers, n), func() {
		for !failed.Load() {
			i := int(next.Add(1)) - 1
			if i >= n {
				return
			}

			errs[i] = do(i)
			if errs[i] != nil {
				failed.Store(true)
			}
		}
	})

	return cmp.Or(errs...)
}

// onWorkers runs work on this goroutine and n-1 others, and waits for them.
func onWorkers(n int, work func()) {
	var others sync.WaitGroup
	for range n - 1 {
		others.Go(work)
	}
	work()
	others.Wait()
}
