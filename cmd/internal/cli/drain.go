package cli

import (
	"github.com/spf13/cobra"

	"carillon/cluster/agent"
)

func drainCommand() *cobra.Command {
	var f clusterFlags
	var dir string
	cmd := &cobra.Command{
		Use:     "drain [MACHINE]",
		Short:   "Makes a machine leave the cluster, without losing a step",
		Example: `  carillon cluster nodes drain gpu2`,
		Long: `Makes a machine leave the cluster: after the current step the other nodes take over its lanes,
and its process ends. The last machine saves the job first. The command returns when the machine
has left, however long that takes. It needs an administrator's certificate.

Without a name it is this machine, found by --dir; that needs no certificate. Use it in
shutdown hooks, such as Kubernetes' preStop.`,
		Args: arguments(0, 1, "MACHINE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				err := agent.Drain(cmd.Context(), dir)
				return printDone(cmd, err, "this machine has left")
			}

			c, err := f.dial(cmd)
			if err != nil {
				return err
			}
			defer c.Close()

			err = c.Drain(cmd.Context(), args[0])
			return printDone(cmd, err, "%s has left", args[0])
		},
	}

	f.add(cmd)
	cmd.Flags().StringVar(&dir, "dir", stateDir(), "without MACHINE: the --dir of this machine's carillon node")
	return cmd
}
