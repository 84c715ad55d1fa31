package cli

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"carillon/model/inspect"
	"carillon/run"
	"carillon/run/report"
)

func inspectCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "inspect DIR",
		Short: "Describes a directory: an adapter, a model or a run",
		Long: `Describes a directory: an adapter (of PEFT, AdapterHub or Carillon), a base model, a
classifier of method feature, or a run with its checkpoints. Prints the method, the base
model, the matching section of a recipe, the shapes of the weights (one line for all layers
of equal shape), the number of parameters, and the SHA-256 that identifies exports, base
models and init_from. If Carillon cannot use the directory, it prints what it can read, and
the problem.`,
		Example: `  carillon inspect out/demo/three/adapter`,
		Args:    arguments(1, 1, "DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := inspectDir(cmd, args[0])
			if err != nil {
				return err
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(r)
			}
			return r.Print(cmd.OutOrStdout())
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one JSON object, which lists every tensor")
	return cmd
}

// inspectDir describes a directory; of a run whose checkpoints are elsewhere, its result.
func inspectDir(cmd *cobra.Command, dir string) (inspect.Report, error) {
	if r, err := run.Open(dir); err == nil && r.NotReproducible {
		cmd.PrintErrln(report.NotReproducible)
	}
	if _, err := os.Stat(filepath.Join(dir, run.StoreDir)); err != nil {
		if err := locateResult(cmd, &dir); err != nil {
			return inspect.Report{}, err
		}
	}
	return inspect.Open(cmd.Context(), dir)
}
