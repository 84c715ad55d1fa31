// Package watchdog ends the wait for a call to a device that does not return.
//
// # How
//
// Each call runs in a goroutine of its own, while its caller counts seconds. The seconds are ticks of a timer, which stands
// still while the process is paused or the machine sleeps. Once the caller has run a whole step, the limit is 20 times the
// slowest call so far, and at least a minute. Before, it follows from the steps of other nodes, or else is an hour. Compiling
// counts only towards that hour.
//
// # Failure
//
// A call that exceeds its limit returns ErrHung, and so does every later one. The goroutine is abandoned, because a call
// into a device's driver cannot be interrupted. The process must exit.
//
// # Who decides
//
// The leader decides whether the device is used again (cluster/PROTOCOL.md#a-node-watches-its-own-devices).
package watchdog

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"carillon/internal/errcode"
)

// ErrHung is in the chain of the error of a call that has exceeded its limit.
var ErrHung = errcode.New(errcode.DeviceHung, "a device hangs")

const (
	tick          = time.Second
	minLimit      = time.Minute
	minFirstLimit = 3 * time.Minute // in the first step, the weights may still have to come from the disk
	firstLimit    = time.Hour       // while nothing is known of the job's times
	slack         = 20              // how many times slower than the slowest one a call may be
)

// Watchdog watches the calls of one process. It is safe for concurrent use, and its zero value is ready.
type Watchdog struct {
	Compiling func() bool // reports whether a program is being compiled; may be nil
	Waiting   func()      // called each second for each call that is within its limit; may be nil

	mu          sync.Mutex // guards the fields below
	running     int        // calls
	most        load       // the maxima of all calls that have returned
	calibrated  bool
	knownLength int           // most.length at the last Calibrate: all calls of a batch that long have returned
	stepTime    time.Duration // see Expect
	err         error
}

// load is what the time of a call depends on, and that time.
type load struct {
	length  int           // of the batch's rows, in tokens; 0: it has no batch
	running int           // calls at the same time, which may share the cores
	took    time.Duration // without compiling
}

// Calibrate says that the calls so far are typical, so that the limit can follow from them. Call it after each step.
func (w *Watchdog) Calibrate() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calibrated = true
	w.knownLength = w.most.length
}

// Expect says how long a whole step takes on other nodes; 0 if that is not known. It sets the limit until Calibrate.
func (w *Watchdog) Expect(stepTime time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stepTime = stepTime
}

// Run returns the error of call, or ErrHung. length is that of the rows of its batch in tokens, or 0 without a batch. A call whose
// time is not known, such as that of sampling, calls progress to start its limit anew.
func (w *Watchdog) Run(length int, call func(progress func()) error) error {
	if err := w.begin(); err != nil {
		return err
	}

	var progressed atomic.Bool
	done := make(chan error, 1)
	go func() { done <- call(func() { progressed.Store(true) }) }()

	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	own, since := load{length: length}, time.Duration(0) // since is own.took at the last progress
	for waited := tick; ; waited += tick {
		select {
		case err := <-done:
			w.end(own)
			return err
		case <-ticker.C:
		}
		if w.Compiling == nil || !w.Compiling() {
			own.took += tick
		}
		if progressed.Swap(false) {
			since = own.took
			waited = 0
		}
		if err := w.check(&own, since, waited); err != nil {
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
	w.most = load{length: max(w.most.length, l.length), running: max(w.most.running, l.running, w.running), took: max(w.most.took, l.took)}
	w.running--
}

// check returns an error if a call has exceeded its limit. waited includes the time for compiling.
func (w *Watchdog) check(l *load, since, waited time.Duration) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	l.running = max(l.running, w.running)
	limit := w.limit(*l)
	if l.took-since < limit && waited < max(firstLimit, limit) {
		return nil
	}
	w.err = fmt.Errorf("%w: a call has not returned for %v", ErrHung, waited)
	return w.err
}

// limit returns how long a call may take, without compiling. w.mu is held.
func (w *Watchdog) limit(l load) time.Duration {
	switch {
	case !w.calibrated && w.stepTime == 0:
		return firstLimit
	case !w.calibrated:
		return max(minFirstLimit, slack*w.stepTime)
	}
	// The load may be beyond any so far. Attention is quadratic in the length.
	usual := slack * (w.most.took + tick)
	longer := max(1, float64(l.length)/float64(max(1, w.knownLength)))
	more := max(1, float64(l.running)/float64(max(1, w.most.running)))
	return max(minLimit, time.Duration(min(float64(usual)*longer*longer*more, float64(max(firstLimit, usual)))))
}
