package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"carillon/cluster/api"
	"carillon/cluster/client"
)

func cancelCommand() *cobra.Command {
	var discard bool
	var owner string
	cmd := clusterVerb("cancel [JOB]", "Ends a job",
		`A running job drops its current step or evaluation, and saves the last finished
step, from which "carillon submit --resume" can continue. A queued job ends at once. Without JOB it
is your only open job. Only an administrator may cancel the jobs of others, as NAME@OWNER.

While the store is down the job waits for it, and "carillon jobs status" says so. --force ends it
without that checkpoint.`, arguments(0, 1, "JOB"),
		func(cmd *cobra.Command, c *client.Client, args []string) error {
			if cmd.Flags().Changed("owner") {
				if len(args) > 0 {
					return usage(cmd, "expected JOB or --owner, not both")
				}
				return cancelOwned(cmd, c, owner, discard)
			}

			id, err := resolveJob(cmd, c, strings.Join(args, ""))
			if err != nil {
				return err
			}
			if id == "" {
				return errors.New("you have no job; carillon jobs list shows all jobs")
			}

			status, err := c.Status(cmd.Context(), id)
			if err != nil {
				return err
			}
			if status.End != nil {
				return fmt.Errorf("job %s has already ended; carillon jobs remove %s removes it from the list", id, id)
			}

			err = c.Stop(cmd.Context(), api.StopRequest{Job: id, Discard: discard})
			return printDone(cmd, err, "cancelled %s", id)
		})

	cmd.Example = `  carillon jobs cancel mails
  carillon jobs cancel --owner bob`
	cmd.Flags().BoolVar(&discard, "force", false, "end the job at once, and lose the steps since its last checkpoint")
	cmd.Flags().StringVar(&owner, "owner", "", "end all open jobs of this `user`")
	return cmd
}

func cancelOwned(cmd *cobra.Command, c *client.Client, owner string, discard bool) error {
	// Some jobs may have been stopped even if there is an error.
	stopped, err := c.StopOwned(cmd.Context(), owner, discard)
	for _, id := range stopped {
		fmt.Fprintln(cmd.OutOrStdout(), "cancelled", id)
	}
	if err != nil {
		return err
	}

	if len(stopped) == 0 {
		return fmt.Errorf("%q has no open job; carillon jobs list shows the owners", owner)
	}
	return nil
}
