package cli

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/cluster/ledger"
	"carillon/job"
)

func jobsCommand() *cobra.Command {
	cmd := parentCommand("jobs", "Shows and changes a cluster's jobs")
	cmd.Long = "A JOB is a job's name, NAME@OWNER for another user's, or the path of its run."
	cmd.Example = `  carillon jobs list
  carillon jobs status mails
  carillon jobs cancel runs/mails`

	list := clusterQuery("list", "Lists the jobs, and why each waits",
		fmt.Sprintf("Only the last %d ended jobs are kept.", ledger.MaxEndedJobs), (*client.Client).Jobs, printJobs)
	history := clusterQuery("history", "Prints the audit log",
		"The log says who has submitted or changed which job, drained, revoked or removed.", (*client.Client).Audit, printAudit)
	list.Example = `  carillon jobs list`
	history.Example = `  carillon jobs history`

	cmd.AddCommand(list, statusCommand(), logsCommand(), cancelCommand())
	cmd.AddCommand(holdCommand("hold", "held", "Saves a job, and takes its machines away"))
	cmd.AddCommand(holdCommand("release", "free to run", "Lets a held job run"))
	cmd.AddCommand(retryJobCommand(), updateJobCommand(), removeJobCommand(), limitsCommand(), history)
	return cmd
}

func printJobs(w io.Writer, all []api.JobSummary) {
	for _, j := range all {
		fmt.Fprintf(w, "%s\t%s\tpriority %d\t%s\tsaved %d of %d steps\t%d nodes\tsubmitted %s\t%s\n",
			j.ID, cmp.Or(j.Owner, "-"), j.Priority, j.State, j.SavedStep, j.Steps, j.Nodes, humanize.Time(j.Submitted),
			cmp.Or(j.Error, j.Stopped, j.Waiting))
	}
}

func removeJobCommand() *cobra.Command {
	return jobVerb("remove JOB", "Removes an ended job from the list",
		`Its checkpoints stay in the store, in the directory with the
job's id. Delete that directory if you no longer need them, or to give the name to another job.`,
		func(cmd *cobra.Command, c *client.Client, id job.ID) error {
			err := c.Forget(cmd.Context(), id)
			return printDone(cmd, err, "removed job %s from the list; its checkpoints stay in the store", id)
		})
}

func printAudit(w io.Writer, all []ledger.Action) {
	for _, a := range all {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", a.Time.Format(time.RFC3339), a.User, cmp.Or(a.Job, "-"), a.What)
	}
}

// schedulingFlags adds --priority and --time-limit.
func schedulingFlags(cmd *cobra.Command, s *job.Scheduling) {
	cmd.Flags().IntVar(&s.Priority, "priority", 0, "the job takes machines from jobs with a lower `number`, which may be negative")
	cmd.Flags().DurationVar(&s.TimeLimit, "time-limit", 0, "save and stop the job when it has run for this `time`, such as 2h; 0: never")

	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if s.TimeLimit < 0 {
			return usage(cmd, "--time-limit %v: expected a positive time, or 0 for no limit", s.TimeLimit)
		}
		return nil
	}
}

func updateJobCommand() *cobra.Command {
	var s job.Scheduling
	cmd := jobVerb("update JOB", "Changes a job's priority or time limit", "", func(cmd *cobra.Command, c *client.Client, id job.ID) error {
		var u ledger.Update
		if cmd.Flags().Changed("priority") {
			u.Priority = &s.Priority
		}
		if cmd.Flags().Changed("time-limit") {
			u.TimeLimit = &s.TimeLimit
		}
		err := c.Update(cmd.Context(), id, u)
		return printDone(cmd, err, "updated job %s: %v", id, u)
	})

	cmd.Example = `  carillon jobs update mails --time-limit 2h`
	schedulingFlags(cmd, &s)
	cmd.MarkFlagsOneRequired("priority", "time-limit")
	return cmd
}

func holdCommand(verb, state, short string) *cobra.Command {
	return jobVerb(verb+" JOB", short, "", func(cmd *cobra.Command, c *client.Client, id job.ID) error {
		held := verb == "hold"
		err := c.Update(cmd.Context(), id, ledger.Update{Held: &held})
		return printDone(cmd, err, "job %s is now %s", id, state)
	})
}

func retryJobCommand() *cobra.Command {
	return jobVerb("retry JOB", "Returns a failed or stopped job to the queue",
		`It continues from its last checkpoint, with the same
recipe, priority and time limit. To follow it and fetch its result, repeat its submit command with
--wait --resume.`,
		func(cmd *cobra.Command, c *client.Client, id job.ID) error {
			err := c.Retry(cmd.Context(), id)
			return printDone(cmd, err, "returned job %s to the queue", id)
		})
}

func limitsCommand() *cobra.Command {
	var wanted ledger.Limits
	cmd := clusterVerb("limits", "Shows or changes the limits of users",
		"Only an administrator may change them, and they bind no administrator.", arguments(0, 0, ""),
		func(cmd *cobra.Command, c *client.Client, _ []string) error {
			var u ledger.LimitsUpdate
			if cmd.Flags().Changed("max-priority") {
				u.Priority = &wanted.Priority
			}
			if cmd.Flags().Changed("max-jobs") {
				u.OpenJobs = &wanted.OpenJobs
			}
			if u != (ledger.LimitsUpdate{}) {
				if err := c.SetLimits(cmd.Context(), u); err != nil {
					return err
				}
			}

			s, err := c.Cluster(cmd.Context())
			if err != nil {
				return err
			}
			return printResult(cmd, s.Limits, fmt.Sprintf("each user may have %d open jobs, with a priority of at most %d\n",
				s.Limits.OpenJobs, s.Limits.Priority))
		})

	cmd.Example = `  carillon jobs limits --max-priority 5`
	jsonFlag(cmd)
	cmd.Flags().IntVar(&wanted.Priority, "max-priority", 0, "the highest `priority` that a user may choose")
	cmd.Flags().IntVar(&wanted.OpenJobs, "max-jobs", 0, "the `number` of open jobs that each owner may have")
	return cmd
}
