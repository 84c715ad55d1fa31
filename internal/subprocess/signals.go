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

// hangupIgnored records whether SIGHUP was ignored at startup, as under nohup. It cannot be queried later, because
// signal.Notify resets that state.
var hangupIgnored = signal.Ignored(syscall.SIGHUP)

// duplicateSignalWindow is the time in which a second signal counts as a duplicate of the first, and not as a second
// Ctrl-C. timeout(1) and some supervisors signal a process and then its process group, so the signal arrives twice.
const duplicateSignalWindow = 250 * time.Millisecond

// OnStop calls stop at the first Ctrl-C, SIGTERM or SIGHUP. It calls force, which may be nil, at each later Ctrl-C.
// A repeated SIGTERM or SIGHUP is ignored, because programs repeat them without meaning to force an exit.
func OnStop(stop func(os.Signal), force func(os.Signal)) {
	signals := make(chan os.Signal, 2)
	notifyStop(signals)

	// The goroutine runs until the process exits.
	go func() {
		s := <-signals
		began := time.Now()
		stop(s)

		for s := range signals {
			isAnotherCtrlC := s == os.Interrupt && time.Since(began) > duplicateSignalWindow
			if isAnotherCtrlC && force != nil {
				force(s)
			}
		}
	}()
}

// SurviveClosedOutput lets the process continue if nobody reads its output any more, as when an ssh
// connection without a terminal breaks. Otherwise its next write would kill it with SIGPIPE.
func SurviveClosedOutput() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// OnHangup calls do when the terminal closes, also after another signal. Under nohup it never does.
func OnHangup(do func()) {
	if hangupIgnored {
		return
	}

	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP)

	// The goroutine may run until the process exits.
	go func() {
		<-signals
		do()
	}()
}
