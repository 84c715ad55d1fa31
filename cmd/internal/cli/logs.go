package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"carillon/cluster/client"
	"carillon/job"
)

func logsCommand() *cobra.Command {
	var follow bool
	cmd := jobVerb("logs JOB", "Prints a job's metrics",
		`Prints a job's metrics, one JSON object per step, as in metrics.jsonl. Each process writes its log
messages to standard error on its machine. For a machine that was lost during the job, this
command prints the last of them to standard error.`,
		func(cmd *cobra.Command, c *client.Client, id job.ID) error {
			return printLogs(cmd, c, id, follow)
		})

	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing until the job has ended")
	return cmd
}

func printLogs(cmd *cobra.Command, c *client.Client, id job.ID, follow bool) error {
	out := json.NewEncoder(cmd.OutOrStdout())
	lastStep := uint64(0)
	lastWarning := ""
	shown := map[string]bool{} // logs of lost machines that were already printed

	for {
		s, err := c.Status(cmd.Context(), id)
		if err != nil {
			return err
		}

		lines, err := c.Metrics(cmd.Context(), id, lastStep)
		if err != nil {
			canContinue := errors.Is(err, client.ErrPartial) && cmd.Context().Err() == nil
			if !canContinue {
				return err
			}
			if err.Error() != lastWarning {
				lastWarning = err.Error()
				cmd.PrintErrln(lastWarning)
			}
		}

		for _, m := range lines {
			lastStep = m.Step
			if err := out.Encode(m); err != nil {
				return err
			}
		}

		for _, l := range c.LostLogs(cmd.Context(), id) {
			text := fmt.Sprintf("machine %s was lost at %s; its last lines:\n%s", l.Machine.Name(), l.Time.Format(time.RFC3339), l.Text)
			if !shown[text] {
				cmd.PrintErr(text)
			}
			shown[text] = true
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
