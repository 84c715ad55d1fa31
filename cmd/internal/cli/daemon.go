package cli

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"carillon/cluster/spot"
	"carillon/internal/diskcache"
	"carillon/internal/subprocess"
)

// This file holds the code shared by the long-running commands, `carillon node` and `carillon coordinator`.

// spotFlag adds the flag that names the cloud of a spot machine.
func spotFlag(cmd *cobra.Command, cloud *string) {
	cmd.Flags().StringVar(cloud, "spot", "auto", "watch for this `cloud`'s preemption notice: "+spot.Names())
}

// notifyLeave returns a channel that receives the first signal that asks this process to shut down gracefully. A second Ctrl-C kills
// the process and its children. Signals do not cancel the returned context, so the process can still finish its work.
func notifyLeave(cmd *cobra.Command) (context.Context, <-chan string) {
	leave := make(chan string, 1)

	subprocess.SurviveClosedOutput()
	subprocess.OnStop(func(s os.Signal) { leave <- s.String() }, nil)
	return context.WithoutCancel(cmd.Context()), leave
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
