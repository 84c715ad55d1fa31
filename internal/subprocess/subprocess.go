// Package subprocess starts the processes of a job and ends each of them with its parent.
//
// # How
//
// The parent holds the write end of the child's standard input. When the parent ends,
// even by SIGKILL, the system closes the pipe, and the child's context is cancelled.
//
// # Failure
//
// A child that is busy with something that cannot be interrupted, such as a compilation,
// exits five seconds later anyway.
//
// A process that a user starts by hand also runs until its standard input ends.
//
// # Who decides
//
// The parent decides when to start and stop a child: see package launch.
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

// Context returns a context that is also cancelled when stdin ends. If the returned
// function is not called within exitTimeout after that, the process exits with status 1.
func Context(ctx context.Context, stdin io.Reader) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() { // a read cannot be cancelled, so this may run until the process exits
		_, _ = io.Copy(io.Discard, stdin)
		cancel()
		select {
		case <-ended:
		case <-time.After(exitTimeout):
			os.Exit(1)
		}
	}()
	return ctx, sync.OnceFunc(func() { cancel(); close(ended) })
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
