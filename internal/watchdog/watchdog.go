// Package watchdog puts a time limit on calls to a device, such as a GPU, so that a hung call does not block forever.
//
// Each call runs in its own goroutine, while the caller counts seconds. It counts the ticks of a timer, so no time
// passes while the process is paused or the machine sleeps. After the first full step, the limit is 20 times the
// slowest call so far, and at least a minute. Until then it is derived from the step time of other nodes, or is an
// hour if that is unknown. Compile time does not count towards the limit, but a call that compiles for an hour fails too.
//
// A call that exceeds its limit returns ErrHung, and so does every later one. The goroutine is abandoned, because a
// call into a device's driver cannot be interrupted, so the process must exit. The leader decides whether the
// device is used again (cluster/PROTOCOL.md#a-node-watches-its-own-devices).
package watchdog

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"carillon/internal/errcode"
)

// ErrHung means that a call has exceeded its time limit.
var ErrHung = errcode.New(errcode.DeviceHung, "a device hangs")

const (
	tick     = time.Second
	minLimit = time.Minute

	// minFirstLimit is the lowest limit in the first step, which may still have to read the weights from disk.
	minFirstLimit = 3 * time.Minute
	// firstLimit applies while nothing is known about the job's speed.
	firstLimit = time.Hour
	// slack is the factor by which a call may exceed the slowest one so far.
	slack = 20
)

// Watchdog monitors the calls of one process. It is safe for concurrent use, and its zero value is ready.
type Watchdog struct {
	Compiling func() bool // reports whether a program is being compiled; may be nil
	Waiting   func()      // called each second for each call that is within its limit; may be nil

	mu          sync.Mutex // guards the fields below
	running     int        // number of calls in progress
	peak        load       // the maximum of each field over all calls that have returned
	calibrated  bool
	knownLength int           // longest row, in tokens, as of the last Calibrate
	stepTime    time.Duration // duration of a step on other nodes
	err         error
}

// load holds the duration of a call, and the quantities that it depends on.
type load struct {
	length  int           // row length in tokens; 0 if the call has no batch
	running int           // number of concurrent calls, which may share the cores
	took    time.Duration // duration without compile time
}

// Calibrate must be called after each training step. It tells the watchdog that it has timed all the calls of a
// step, so that it can derive the limit from the slowest one instead of using an estimate.
func (w *Watchdog) Calibrate() {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.calibrated = true
	w.knownLength = w.peak.length
}

// Expect sets the duration of a step on other nodes, or 0 if it is unknown. It determines the limit until the
// first Calibrate.
func (w *Watchdog) Expect(stepTime time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.stepTime = stepTime
}

// Run runs call, and returns its error, or ErrHung if it exceeds the limit. length is the row length of the call's
// batch in tokens, or 0 without a batch. A call of unpredictable duration, such as sampling, can call progress to
// restart its limit.
func (w *Watchdog) Run(length int, call func(progress func()) error) error {
	if err := w.begin(); err != nil {
		return err
	}

	var progressed atomic.Bool
	done := make(chan error, 1)
	go func() { done <- call(func() { progressed.Store(true) }) }()

	ticker := time.NewTicker(tick)
	defer ticker.Stop()

	current := load{length: length}
	var lastProgress time.Duration // value of current.took when call last reported progress

	for waited := tick; ; waited += tick {
		select {
		case err := <-done:
			w.end(current)
			return err
		case <-ticker.C:
		}

		if w.Compiling == nil || !w.Compiling() {
			current.took += tick
		}
		if progressed.Swap(false) {
			lastProgress = current.took
			waited = 0
		}

		if err := w.check(&current, lastProgress, waited); err != nil {
			return err
		}
		if w.Waiting != nil {
			w.Waiting()
		}
	}
}

func (w *Watchdog) begin() error {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.running++
	return w.err
}

func (w *Watchdog) end(l load) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.peak = load{
		length:  max(w.peak.length, l.length),
		running: max(w.peak.running, l.running, w.running),
		took:    max(w.peak.took, l.took),
	}
	w.running--
}

// check updates l.running, and tests whether the call has exceeded its limit. If so, it records the error for all
// later calls, and returns it. waited is the time since the call's last progress, including compile time.
func (w *Watchdog) check(l *load, lastProgress, waited time.Duration) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	l.running = max(l.running, w.running)
	limit := w.limit(*l)
	computesTooLong := l.took-lastProgress >= limit
	waitsTooLong := waited >= max(firstLimit, limit)
	if !computesTooLong && !waitsTooLong {
		return nil
	}

	w.err = fmt.Errorf("%w: a call has not returned for %v", ErrHung, waited)
	return w.err
}

// limit returns how long a call may take, not counting compile time. w.mu must be held.
func (w *Watchdog) limit(l load) time.Duration {
	switch {
	case !w.calibrated && w.stepTime == 0:
		return firstLimit
	case !w.calibrated:
		return max(minFirstLimit, slack*w.stepTime)
	}

	// Allow more time if the rows are longer, or more calls run at once, than ever before. The ratio of the lengths
	// is squared, because the cost of attention is quadratic in the length.
	baseLimit := slack * (w.peak.took + tick)
	lengthRatio := max(1, float64(l.length)/float64(max(1, w.knownLength)))
	concurrencyRatio := max(1, float64(l.running)/float64(max(1, w.peak.running)))
	scaledLimit := float64(baseLimit) * lengthRatio * lengthRatio * concurrencyRatio

	ceiling := float64(max(firstLimit, baseLimit))
	return max(minLimit, time.Duration(min(scaledLimit, ceiling)))
}
