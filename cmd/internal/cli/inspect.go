package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"carillon/export/inspect"
	"carillon/run"
	"carillon/run/report"
)

func inspectCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "inspect MODEL",
		Short: "Describes a run, an adapter or a model",
		Long: `Describes a directory: an adapter (of PEFT, AdapterHub or Carillon), a base model, a
classifier of method feature, or a run with its checkpoints. Prints the method, the base
model, the matching section of a recipe, the shapes of the weights (one line for all layers
of equal shape), the number of parameters, and the SHA-256 that identifies exports, base
models and init_from. If Carillon cannot use the directory, it prints what it can read, and
the problem.`,
		Example: `  carillon inspect runs/mails`,
		Args:    arguments(1, 1, "MODEL"),
		RunE:    func(cmd *cobra.Command, args []string) error { return printInspection(cmd, args[0]) },
	}

	jsonFlag(cmd)
	return cmd
}

// inspection is the result of the inspect command.
type inspection struct {
	inspect.Report
	Run *run.Run `json:"run,omitempty"`
}

func printInspection(cmd *cobra.Command, name string) (err error) {
	var found inspection
	found.Report, err = inspectDir(cmd, name)
	if errors.Is(err, run.ErrNoResult) {
		found.Report = inspect.Report{Kind: inspect.Run, Dir: name}
	} else if err != nil {
		return err
	}

	var text strings.Builder
	if err := found.Print(&text); err != nil {
		return err
	}

	if run.Is(name) {
		if found.Run, err = run.Open(name); err != nil {
			return err
		}
		if found.Run.NotReproducible {
			cmd.PrintErrln(report.NotReproducible)
		}
		fmt.Fprintf(&text, "\n%s\n", report.State(found.Run))
	}
	return printResult(cmd, found, text.String())
}

// inspectDir describes a directory or a model on the Hugging Face Hub. If the directory is a run whose checkpoints are
// stored elsewhere, it describes the adapter or model that the run has exported.
func inspectDir(cmd *cobra.Command, name string) (inspect.Report, error) {
	_, err := os.Stat(filepath.Join(name, run.StoreDir))
	if hasCheckpoints := err == nil; hasCheckpoints {
		return inspect.Open(cmd.Context(), name)
	}

	model, err := run.ResultIn(name)
	if err != nil {
		return inspect.Report{}, err
	}
	dir, err := pull(cmd, model)
	if err != nil {
		return inspect.Report{}, err
	}
	return inspect.Open(cmd.Context(), dir)
}
