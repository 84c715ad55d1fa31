package subprocess

import (
	"errors"
	"os"
	"sync/atomic"
)

var runsChildren atomic.Bool

// AllowSelf says that this program's main function runs the commands of its child processes.
func AllowSelf() { runsChildren.Store(true) }

// Self returns this program's executable, to start children with. It fails unless AllowSelf was called, because
// each child would run the user's main function again.
func Self() (string, error) {
	if !runsChildren.Load() {
		return "", errors.New("this program cannot start nodes: call carillon.RunChild first in its main function")
	}
	return os.Executable()
}
