package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/job"
)

func cancelCommand() *cobra.Command {
	var discard bool
	cmd := jobVerb("cancel [JOB]", "Ends a job", `Ends a job. A running job drops its current step or evaluation, and saves the last finished
step, from which "carillon submit --resume" can continue. A queued job ends at once. Without JOB it
is your only open job. Only an administrator may cancel the jobs of others, as NAME@OWNER.

While the store is down the job waits for it, and "carillon status" says so. --discard ends it
without that checkpoint.`,
		func(cmd *cobra.Command, c *client.Client, id job.ID) error {
			if id == "" {
				return errors.New("you have no job; carillon jobs lists all jobs")
			}
			before, err := c.Status(cmd.Context(), id)
			if err != nil {
				return err
			}
			if before.End != nil {
				return fmt.Errorf("job %s has already ended; carillon jobs remove %s removes it from the list", id, id)
			}
			return c.Stop(cmd.Context(), api.StopRequest{Job: id, Discard: discard})
		})
	cmd.Flags().BoolVar(&discard, "discard", false, "end the job at once, and lose the steps since its last checkpoint")
	return cmd
}
