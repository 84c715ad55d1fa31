package cli

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"carillon/cluster/api"
	"carillon/cluster/client"
)

const tokenRevoked = "revoked the token; the machines that have joined with it stay"

func revokeCommand() *cobra.Command {
	var tokenFile string
	var force bool
	cmd := clusterVerb("revoke ROLE/NAME", "Revokes access to a cluster",
		`Revokes a coordinator's, a node's or a user's access to the cluster, permanently. Its connections
are closed, and no certificate with that name is accepted any more. To admit the machine
again, give it another name. A user's open jobs are held, and a coordinator is removed from the
voters first. It needs an administrator's certificate.

With token/ID or --token-file, no machine can join with that token any more. Those that have
joined stay.`, nil,
		func(cmd *cobra.Command, c *client.Client, args []string) error {
			if tokenFile == "" {
				held, err := c.Revoke(cmd.Context(), args[0], force)
				for _, id := range held {
					fmt.Fprintln(cmd.OutOrStdout(), "held job", id)
				}
				if strings.HasPrefix(args[0], api.TokenPrefix) {
					return printDone(cmd, err, tokenRevoked)
				}
				return printDone(cmd, err, "revoked %s, and closed its connections", args[0])
			}

			token, err := os.ReadFile(tokenFile)
			if err != nil {
				return err
			}
			err = c.RevokeToken(cmd.Context(), string(token), force)
			return printDone(cmd, err, tokenRevoked)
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
	cmd.Flags().BoolVar(&force, "force", false, "revoke a name that the cluster has no record of, or a token of another CA")
	return cmd
}
