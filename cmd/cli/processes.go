package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"carillon/cluster/coordinator"
	"carillon/cluster/node"
	"carillon/model/backend"
)

// The hidden verbs below are the processes that the programs start, with their own
// executable. Packages node, coordinator and backend parse their flags.

// trainerCommand trains on one device.
func trainerCommand() *cobra.Command { return processCommand("trainer", "A trainer", node.Command) }

// voterCommand is a coordinator of one local run, without TLS.
func voterCommand() *cobra.Command {
	return processCommand("voter", "A coordinator of one job", coordinator.Command)
}

// probeCommand tests a compute backend.
func probeCommand() *cobra.Command {
	cmd := processCommand("probe", "Try a compute backend", nil)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return backend.ProbeCommand(cmd.Context(), args, cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr())
	}
	return cmd
}

func processCommand(name, short string, run func(ctx context.Context, args []string, stdin io.Reader, stderr io.Writer) error) *cobra.Command {
	return &cobra.Command{
		Use: name, Short: short, Hidden: true, DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			handlesSignals.Store(true) // its parent ends it
			return run(cmd.Context(), args, cmd.InOrStdin(), cmd.ErrOrStderr())
		},
	}
}
