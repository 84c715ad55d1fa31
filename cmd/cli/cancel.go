package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"carillon/cluster/coordinator"
	"carillon/cluster/leader"
	"carillon/cluster/wire"
	"carillon/job"
)

func cancelCommand() *cobra.Command {
	return clusterVerb("cancel JOB", "Ends a job", `Ends a job. A running job finishes its current step and saves a checkpoint, from which
"carillon submit --resume" can continue. A queued job ends at once.`, arguments(1, 1, "JOB"),
		func(cmd *cobra.Command, c *wire.Control, args []string) error {
			id := job.ID(args[0])
			var before leader.Status
			if err := requestCluster(cmd.Context(), c, coordinator.VerbStatus, id, &before); err != nil {
				return err
			}
			if before.End != nil {
				return fmt.Errorf("job %s has already ended; carillon jobs remove %s takes it off the list", id, id)
			}
			return requestCluster(cmd.Context(), c, coordinator.VerbStop, leader.StopRequest{Job: id, Reason: "cancelled by a user"}, nil)
		})
}
