package carillon

import (
	"context"
	"io"
	"os"

	"carillon/backend"
	"carillon/cluster/coordinator"
	"carillon/cluster/daemon"
	"carillon/cluster/node"
	"carillon/internal/subprocess"
	"carillon/launch/isolate"
)

// children maps the first argument of each child process to the function that the process runs.
var children = map[string]func(ctx context.Context, args []string, stdin io.Reader, stderr io.Writer) error{
	node.Verb:    node.Command,        // a training node
	"voter":      coordinator.Command, // a coordinator of a local run
	isolate.Verb: runWorker,           // the server's process for untrusted data
	daemon.Verb:  runDaemon,           // what Hosts leaves on each host
	"probe":      probeBackend,        // a test of a compute backend
}

func runWorker(ctx context.Context, _ []string, stdin io.Reader, stderr io.Writer) error {
	export := func(ctx context.Context, env Env, runDir, format, out string) error {
		_, err := Export(ctx, env, runDir, ExportOptions{Format: ExportFormat(format), Out: out, NoReference: true})
		return err
	}
	return isolate.Command(ctx, export, stdin, stderr)
}

func runDaemon(ctx context.Context, args []string, stdin io.Reader, stderr io.Writer) error {
	return daemon.Command(ctx, args, stdin, os.Stdout, stderr)
}

func probeBackend(ctx context.Context, args []string, stdin io.Reader, stderr io.Writer) error {
	return backend.ProbeCommand(ctx, args, stdin, os.Stdout, stderr)
}

// RunChild lets Carillon start your program as a child process. Call it first in main, or in TestMain, if the
// program trains or uses a GPU or TPU:
//
//	func main() {
//		carillon.RunChild()
//		// Your own code follows.
//	}
//
// In a child process, whose first argument is trainer, voter, worker, probe or launch-daemon, RunChild does the child's
// work and exits. In any other process it returns at once.
func RunChild() {
	subprocess.AllowSelf()
	if len(os.Args) < 2 || children[os.Args[1]] == nil {
		return
	}

	// A signal only cancels the context. The parent decides when to kill the process.
	ctx, stop := context.WithCancel(context.Background())
	subprocess.OnStop(func(os.Signal) { stop() }, nil)

	if err := children[os.Args[1]](ctx, os.Args[2:], os.Stdin, os.Stderr); err != nil {
		subprocess.PrintError(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}
