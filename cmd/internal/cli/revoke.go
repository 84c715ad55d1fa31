package cli

import (
	"os"

	"github.com/spf13/cobra"

	"carillon/cluster/client"
)

func revokeCommand() *cobra.Command {
	var tokenFile string
	cmd := clusterVerb("revoke ROLE/NAME", "Revokes access to a cluster",
		`Revokes a coordinator's, a node's or a user's access to the cluster, permanently. Its connections
are closed, and no certificate with that name is accepted any more. To admit the machine
again, give it another name. A user's open jobs are held. It needs an administrator's certificate.

With --token-file, no machine can join with that token any more. Those that have joined stay.`, nil,
		func(cmd *cobra.Command, c *client.Client, args []string) error {
			if tokenFile == "" {
				return c.Revoke(cmd.Context(), args[0])
			}

			token, err := os.ReadFile(tokenFile)
			if err != nil {
				return err
			}
			return c.RevokeToken(cmd.Context(), string(token))
		})

	cmd.Example = `  carillon cluster revoke user/bob
  carillon cluster revoke --token-file token`
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if tokenFile != "" {
			return arguments(0, 0, "")(cmd, args)
		}
		return arguments(1, 1, "ROLE/NAME, such as node/n1")(cmd, args)
	}
	cmd.Flags().StringVar(&tokenFile, "token-file", "", "`file` with the join token to revoke")
	return cmd
}
