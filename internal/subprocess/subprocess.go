// Package subprocess starts, limits and kills child processes, and ends each of them with its parent.
//
// The parent holds the write end of the child's standard input. When the parent ends, even by SIGKILL, the
// system closes the pipe, and the child's Context is cancelled. A child that is busy with something that
// cannot be interrupted, such as a compilation, exits five seconds later anyway. A child that a user starts
// by hand also runs until its standard input ends.
//
// A program that does not cooperate in this way, such as a user's script, runs in a GuardedGroup: a process group
// whose members are all killed when the parent ends.
package subprocess

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

// exitTimeout is how long a child may take to return from main once its input has ended.
const exitTimeout = 5 * time.Second

// Context lets a child process end with its parent. It returns a copy of ctx that is cancelled when stdin is closed.
// The child then has exitTimeout to shut down and call the returned cancel function. Otherwise the process exits
// with status 1.
func Context(ctx context.Context, stdin io.Reader) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})

	// A read cannot be cancelled, so the goroutine may run until the process exits.
	go func() {
		_, _ = io.Copy(io.Discard, stdin)
		cancel()
		select {
		case <-ended:
		case <-time.After(exitTimeout):
			os.Exit(1)
		}
	}()

	return ctx, sync.OnceFunc(func() {
		cancel()
		close(ended)
	})
}

// RequireFlags returns an error that names the first of the given flags that is empty.
func RequireFlags(flags *flag.FlagSet, names ...string) error {
	for _, name := range names {
		if f := flags.Lookup(name); f.Value.String() == "" {
			return fmt.Errorf("%s: --%s is missing: %s", flags.Name(), name, f.Usage)
		}
	}
	return nil
}
