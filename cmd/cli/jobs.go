package cli

import (
	"cmp"
	"fmt"
	"io"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"carillon/cluster/client"
	"carillon/cluster/leader"
	"carillon/cluster/ledger"
	"carillon/job"
)

func jobsCommand() *cobra.Command {
	long := fmt.Sprintf("Lists a cluster's jobs in the order in which they run. Only the last %d ended jobs are kept.", ledger.MaxEndedJobs)
	cmd := clusterQuery("jobs", "Lists a cluster's jobs", long, (*client.Client).Jobs, printJobs)
	cmd.AddCommand(removeJobCommand())
	return cmd
}

func printJobs(w io.Writer, all []leader.JobSummary) {
	for _, j := range all {
		fmt.Fprintf(w, "%s\t%s\tsaved %d of %d steps\t%d nodes\tsubmitted %s\t%s\n",
			j.ID, j.State, j.SavedStep, j.Steps, j.Nodes, humanize.Time(j.Submitted), cmp.Or(j.Error, j.Stopped))
	}
}

func removeJobCommand() *cobra.Command {
	return clusterVerb("remove JOB", "Removes an ended job from the list", `Removes an ended job from the list. Its checkpoints stay in the store, in the folder with the
job's name. Delete that folder if you no longer need them, or to give the name to another job.`, arguments(1, 1, "JOB"),
		func(cmd *cobra.Command, c *client.Client, args []string) error {
			return c.Forget(cmd.Context(), job.ID(args[0]))
		})
}
