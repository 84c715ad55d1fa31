package cli

import (
	"os"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/export/inspect"
)

func pushCommand() *cobra.Command {
	var public bool
	cmd := &cobra.Command{
		Use:   "push MODEL USER/NAME",
		Short: "Publishes an adapter or a model on the Hugging Face Hub",
		Long: `Publishes an adapter or a model on the Hugging Face Hub, in a repository that only you can
see, unless you add --public. Without --public, a repository that is public already is refused.

MODEL is its directory, or the output directory of a run. Only weights, configuration, tokenizer,
README.md and LICENSE are sent; the command lists them, and the files that it leaves out. If
there is no README.md, one is generated from the run: base model, task, scores and settings, but not
where the data is. Set HF_TOKEN to a token with write access, or run hf auth login once.`,
		Example: `  carillon push runs/mails me/mails`,
		Args:    arguments(2, 2, "MODEL USER/NAME"),
		RunE:    func(cmd *cobra.Command, args []string) error { return push(cmd, args[0], args[1], public) },
	}

	cmd.Flags().BoolVar(&public, "public", false, "make a new repository public, and allow pushing to a public one")
	jsonFlag(cmd)
	return cmd
}

func push(cmd *cobra.Command, dir, name string, public bool) error {
	_, statErr := os.Stat(dir)
	argumentsAreSwapped := statErr != nil && inspect.KindOf(name) != ""
	if argumentsAreSwapped {
		return usage(cmd, "the model comes first: carillon push %s", quoteOperands(name, dir))
	}

	env, v := envFlags{}.env(cmd)
	url, err := carillon.Push(cmd.Context(), env, dir, name, public)
	v.end()
	if err != nil {
		return err
	}
	return printValue(cmd, "url", url)
}
