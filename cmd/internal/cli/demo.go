package cli

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/cmd/internal/demo"
)

func demoCommand() *cobra.Command {
	var f envFlags
	var o demo.Options
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Runs a demonstration on this machine, in a few minutes",
		Example: `  carillon demo
  carillon demo --quick`,
		Long: `Teaches SmolLM2, a small chat model, who it is and how to answer, in a few minutes on two
cores. The first run uses three nodes and three coordinators. Meanwhile a node and the
leading coordinator are killed, and a new node joins. Then the model answers questions that
are not in the data. The second run uses one node, without failures. Both adapters must have
the same SHA-256.

The model (272 MB) is fetched once. Without a network, a C compiler or enough memory, the demo
trains a small bundled model on Go code instead.`,
		Args: arguments(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error {
			v := newView(cmd.OutOrStdout())
			defer v.end()

			v.every = 10
			v.brief = !f.verbose
			return demo.Run(cmd.Context(), carillon.Env{Backend: f.backend, Offline: f.offline, OnEvent: v.show}, o)
		},
	}

	f.add(cmd)
	f.addVerbose(cmd)
	cmd.Flags().BoolVar(&o.Quick, "quick", false, "fewer steps")
	cmd.Flags().BoolVar(&o.Small, "small", false, "train the small bundled model")
	cmd.Flags().StringVarP(&o.Out, "out", "o", filepath.Join("out", "demo"), "output directory; replaces the results of an earlier demo")
	return cmd
}
