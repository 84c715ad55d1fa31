package subprocess

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// notifyStop relays to c the signals that ask a process to save and end: Ctrl-C, SIGTERM, and
// SIGHUP, which comes when a terminal closes. Under nohup SIGHUP stays ignored.
func notifyStop(c chan<- os.Signal) {
	signal.Notify(c, os.Interrupt, syscall.SIGTERM)
	if !hangupIgnored {
		signal.Notify(c, syscall.SIGHUP)
	}
}

// hangupIgnored is read at the start, because Notify changes it.
var hangupIgnored = signal.Ignored(syscall.SIGHUP)

// echoTime is how long after a signal another one is the same request: timeout(1) and some
// supervisors signal a process, and then its group.
const echoTime = 250 * time.Millisecond

// OnStop calls first at the first signal of notifyStop, and second when a person insists with Ctrl-C.
// Programs repeat SIGTERM and SIGHUP without that meaning. second may be nil.
func OnStop(first func(os.Signal), second func(os.Signal)) {
	signals := make(chan os.Signal, 2)
	notifyStop(signals)
	go func() { // ends with the process
		s := <-signals
		began := time.Now()
		first(s)
		for s := range signals {
			if s == os.Interrupt && time.Since(began) > echoTime && second != nil {
				second(s)
			}
		}
	}()
}

// SurviveClosedOutput lets the process continue if nobody reads its output any more, as when an ssh
// connection without a terminal breaks. Otherwise its next message would kill it.
func SurviveClosedOutput() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }
