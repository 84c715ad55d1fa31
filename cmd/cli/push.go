package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"carillon/internal/hub"
	"carillon/run"
	"carillon/run/report"
)

func pushCommand() *cobra.Command {
	var public bool
	cmd := &cobra.Command{
		Use:   "push DIR USER/NAME",
		Short: "Publishes an adapter or a model on the Hugging Face Hub",
		Long: `Publishes an adapter or a model on the Hugging Face Hub, in a repository that only you can
see, unless you add --public. Without --public, a repository that is public already is refused.

DIR is its directory, or the output directory of a run. Only weights, configuration, tokenizer,
README.md and LICENSE are sent; the command lists them, and the files that it leaves out. If
there is no README.md, one is generated from the run: base model, task, scores and settings, but not
where the data is. Set HF_TOKEN to a token with write access, or run hf auth login once.`,
		Example: `  carillon push runs/mails me/mails`,
		Args:    arguments(2, 2, "DIR USER/NAME"),
		RunE:    func(cmd *cobra.Command, args []string) error { return push(cmd, args[0], args[1], public) },
	}
	cmd.Flags().BoolVar(&public, "public", false, "make a new repository public, and allow pushing to a public one")
	return cmd
}

func push(cmd *cobra.Command, dir, name string, public bool) error {
	repo, ok := hub.ParseName(hub.Model, name)
	if !ok {
		return usage(cmd, "%s: expected the name of a repository, USER/NAME", name)
	}
	dir, err := run.ResultIn(dir)
	if err != nil {
		return err
	}
	more := map[string]string{}
	if !report.HasCard(dir) {
		card, err := report.Card(cmd.Context(), repo.ID, dir)
		if err != nil {
			return err
		}
		more[report.CardFile] = card
	}
	address, err := hub.New(cmd.ErrOrStderr()).Push(cmd.Context(), repo, dir, more, !public, "Upload by Carillon")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), address)
	return err
}
