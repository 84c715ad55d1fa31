package subprocess

import (
	"errors"
	"os"
	"sync/atomic"
)

var runsChildren atomic.Bool

// AllowSelf declares that this program may be started as its own child process: its main function recognizes the
// command line of a child, such as a node, and runs that child instead of its usual work. carillon.RunChild does
// this dispatching, and calls AllowSelf.
func AllowSelf() { runsChildren.Store(true) }

// Self returns the path of this program, for starting child processes. It fails unless AllowSelf was called: in a
// program that does not dispatch the child commands, each child would run the user's main function again.
func Self() (string, error) {
	if !runsChildren.Load() {
		return "", errors.New("this program cannot start nodes: call carillon.RunChild first in its main function")
	}
	return os.Executable()
}
