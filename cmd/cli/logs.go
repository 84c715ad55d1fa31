package cli

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"carillon/cluster/client"
	"carillon/job"
)

func logsCommand() *cobra.Command {
	var follow bool
	cmd := clusterVerb("logs JOB", "Prints a job's metrics", `Prints a job's metrics, one JSON object per step, as in metrics.jsonl. Log messages are not
included: each process writes them to standard error on its machine.`, arguments(1, 1, "JOB"),
		func(cmd *cobra.Command, c *client.Client, args []string) error {
			return printLogs(cmd, c, job.ID(args[0]), follow)
		})
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing until the job has ended")
	return cmd
}

func printLogs(cmd *cobra.Command, c *client.Client, id job.ID, follow bool) error {
	out := json.NewEncoder(cmd.OutOrStdout())
	after := uint64(0) // the last step that was printed
	warned := ""       // the last warning
	for {
		s, err := c.Status(cmd.Context(), id)
		if err != nil {
			return err
		}
		lines, err := c.Metrics(cmd.Context(), id, after)
		if err != nil && (!errors.Is(err, client.ErrPartial) || cmd.Context().Err() != nil) {
			return err
		}
		if err != nil && err.Error() != warned {
			warned = err.Error()
			cmd.PrintErrln(warned)
		}
		for _, m := range lines {
			after = m.Step
			if err := out.Encode(m); err != nil {
				return err
			}
		}
		if !follow || s.End != nil {
			return nil
		}
		select {
		case <-time.After(time.Second):
		case <-cmd.Context().Done():
			return nil
		}
	}
}
