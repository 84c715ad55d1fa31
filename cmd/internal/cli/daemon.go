package cli

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"carillon/cluster/spot"
	"carillon/internal/diskcache"
	"carillon/internal/subprocess"
)

// This file holds the code shared by the long-running commands, `carillon node` and `carillon coordinator`.

// untilStdinEndsFlag adds the flag that ends a process together with the ssh connection
// that started it.
func untilStdinEndsFlag(cmd *cobra.Command, set *bool) {
	cmd.Flags().BoolVar(set, "until-stdin-ends", false,
		"leave when standard input ends, as it does when the ssh connection that started this process ends")
}

// spotFlag adds the flag that names the cloud of a spot machine.
func spotFlag(cmd *cobra.Command, cloud *string) {
	cmd.Flags().StringVar(cloud, "spot", "auto", "watch for this `cloud`'s preemption notice: "+spot.Names())
}

// orphanTimeout is the grace period for shutting down after the parent command, such as `carillon launch`, has
// exited. A coordinator waits up to this long for the nodes to save a checkpoint.
const orphanTimeout = 25 * time.Second

// inputEnded is the reason that notifyLeave reports at the end of standard input.
const inputEnded = "standard input has ended"

// notifyLeave returns a channel that receives a reason when this process should shut down gracefully: a signal or,
// if untilStdinEnds is set, the end of standard input. A second Ctrl-C kills the process and its children.
//
// Signals do not cancel the returned context, so the process can still finish its work. The context is cancelled
// orphanTimeout after standard input has ended.
func notifyLeave(cmd *cobra.Command, untilStdinEnds bool) (context.Context, <-chan string, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(cmd.Context()))
	leave := make(chan string, 2)

	subprocess.SurviveClosedOutput()
	subprocess.OnStop(func(s os.Signal) { leave <- s.String() }, nil)

	if untilStdinEnds {
		// A read cannot be cancelled, so this goroutine may live as long as the process.
		go func() {
			_, _ = io.Copy(io.Discard, cmd.InOrStdin())
			leave <- inputEnded
			time.AfterFunc(orphanTimeout, cancel)
		}()
	}
	return ctx, leave, cancel
}

// hostName returns the machine's name up to the first dot.
func hostName() (string, error) {
	host, err := os.Hostname()
	name, _, _ := strings.Cut(host, ".")
	return name, err
}

// stateDir returns the default --dir of `carillon node`.
func stateDir() string {
	if dir := diskcache.Home(); dir != "" {
		return filepath.Join(dir, "node")
	}
	return "carillon-node"
}
