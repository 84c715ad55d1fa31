package cli

import (
	"github.com/spf13/cobra"

	"carillon"
)

func pullCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pull NAME",
		Short: "Downloads a model or an adapter from the Hugging Face Hub",
		Long: `Downloads a model or an adapter from the Hugging Face Hub into the cache that Python's
libraries use, and prints its directory. The commands that use a model also take such a name, and download missing files automatically.

NAME is USER/NAME, or USER/NAME@REVISION for a branch, a tag or a commit. HF_ENDPOINT,
HF_TOKEN, HF_HOME and HF_HUB_OFFLINE mean what they do in Python.`,
		Example: `  carillon pull HuggingFaceTB/SmolLM2-135M-Instruct`,
		Args:    arguments(1, 1, "NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir, err := pull(cmd, args[0])
			if err != nil {
				return err
			}
			return printValue(cmd, "dir", dir)
		},
	}

	jsonFlag(cmd)
	return cmd
}

func pull(cmd *cobra.Command, name string) (dir string, err error) {
	env, v := envFlags{}.env(cmd)
	defer v.end()
	return carillon.Pull(cmd.Context(), env, name)
}
