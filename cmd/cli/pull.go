package cli

import (
	"fmt"

	"github.com/spf13/cobra"
)

func pullCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "pull NAME",
		Short: "Downloads a model or an adapter from the Hugging Face Hub",
		Long: `Downloads a model or an adapter from the Hugging Face Hub into the cache that Python's
libraries use, and prints its folder. A recipe's base_model, --base, --adapter and init_from
also take such a name, and download missing files automatically.

NAME is USER/NAME, or USER/NAME@REVISION for a branch, a tag or a commit. HF_ENDPOINT,
HF_TOKEN, HF_HOME and HF_HUB_OFFLINE mean what they do in Python.`,
		Example: `  carillon pull HuggingFaceTB/SmolLM2-135M-Instruct`,
		Args:    arguments(1, 1, "NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := locate(cmd, &args[0]); err != nil {
				return err
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), args[0])
			return err
		},
	}
}
