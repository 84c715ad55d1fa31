package testtool

import (
	"os"
	"os/signal"
	"syscall"
)

// CatchHangup lets child processes get SIGHUP even under nohup. A child inherits that a signal is ignored, but not that
// it is caught. This process still does nothing about it.
func CatchHangup() {
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
}
