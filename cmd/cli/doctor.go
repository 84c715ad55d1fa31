package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"carillon/cmd/cli/doctor"
)

func doctorCommand() *cobra.Command {
	var f envFlags
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Checks that this machine's GPU, TPU or CPU can train",
		Long: `Run this first on a machine with a GPU or a TPU. It prints the driver and the plugin, runs the
device test, and trains a small model with random weights twice: both runs must give the same
bits. It needs no model and no data. --backend cuda or tpu installs the plugin if it is missing.

The exit status is 1 if a check fails. Paste the output into a bug report.`,
		Args: arguments(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := printVersion(cmd.OutOrStdout()); err != nil {
				return err
			}
			env, v := f.env(cmd)
			defer v.end()
			return doctor.Run(cmd.Context(), env, func(l doctor.Line) {
				v.end()
				fmt.Fprintln(cmd.OutOrStdout(), l)
			})
		},
	}
	f.add(cmd)
	return cmd
}
