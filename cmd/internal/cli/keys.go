package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"carillon/serve/keys"
)

func keysCommand() *cobra.Command {
	var file keys.File
	var role string

	create := &cobra.Command{
		Use:     "create NAME",
		Short:   "Creates a key, and prints it once",
		Args:    arguments(1, 1, "NAME"),
		Example: `  carillon serve keys create alice --role train`,
		RunE: func(cmd *cobra.Command, args []string) error {
			secret, err := file.Create(args[0], keys.Role(role))
			if err != nil {
				return err
			}
			return printValue(cmd, "key", secret)
		},
	}
	create.Flags().StringVar(&role, "role", string(keys.Look),
		"look (view runs, query models), train (also upload files, start jobs) or admin (also change the jobs of other keys)")
	jsonFlag(create)

	revoke := &cobra.Command{
		Use:     "revoke NAME",
		Short:   "Revokes a key, even on a running server",
		Args:    arguments(1, 1, "NAME"),
		Example: `  carillon serve keys revoke alice`,
		RunE: func(cmd *cobra.Command, args []string) error {
			err := file.Revoke(args[0])
			return printDone(cmd, err, "revoked the key of %s", args[0])
		},
	}

	list := &cobra.Command{
		Use:     "list",
		Short:   "Lists the keys",
		Args:    arguments(0, 0, ""),
		Example: `  carillon serve keys list`,
		RunE:    func(cmd *cobra.Command, _ []string) error { return listKeys(cmd, file) },
	}
	jsonFlag(list)

	cmd := parentCommand("keys", "Manages the server's API keys")
	for _, verb := range []*cobra.Command{create, list, revoke} {
		serverDirFlag(verb, &file.Dir)
		cmd.AddCommand(verb)
	}
	return cmd
}

func listKeys(cmd *cobra.Command, file keys.File) error {
	all, err := file.List()
	if err != nil {
		return err
	}

	var text strings.Builder
	for _, k := range all {
		line := fmt.Sprintf("%s\t%s\tcreated %s", k.Name, k.Role, k.Created.Format(time.DateOnly))
		if k.Revoked {
			line += "\trevoked"
		}
		fmt.Fprintln(&text, line)
	}
	return printResult(cmd, all, text.String())
}
