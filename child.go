package carillon

import (
	"context"
	"io"
	"os"

	"carillon/cluster/coordinator"
	"carillon/cluster/node"
	"carillon/internal/subprocess"
	"carillon/launch/isolate"
	"carillon/model/backend"
)

// children are the processes that Carillon starts, by their first argument.
var children = map[string]func(ctx context.Context, args []string, stdin io.Reader, stderr io.Writer) error{
	"trainer":    node.Command,        // a node
	"voter":      coordinator.Command, // a coordinator of a local run
	isolate.Verb: isolate.Command,     // of a Worker
	"probe": func(ctx context.Context, args []string, stdin io.Reader, stderr io.Writer) error { // tests a compute backend
		return backend.ProbeCommand(ctx, args, stdin, os.Stdout, stderr)
	},
}

// RunChild must be the first call of a program that trains, or uses a GPU or TPU; in tests, of TestMain. Carillon starts
// the program again as a node, with the first argument trainer, voter, worker or probe. In such a process RunChild does
// that work and never returns. Otherwise it returns at once.
func RunChild() {
	subprocess.AllowSelf()
	if len(os.Args) < 2 || children[os.Args[1]] == nil {
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	subprocess.OnStop(func(os.Signal) { stop() }, nil) // its parent ends it
	if err := children[os.Args[1]](ctx, os.Args[2:], os.Stdin, os.Stderr); err != nil {
		subprocess.PrintError(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}
