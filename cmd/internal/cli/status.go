package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/internal/shell"
	"carillon/job"
	"carillon/run/report"
	"carillon/train"
)

func statusCommand() *cobra.Command {
	cmd := jobVerb("status [JOB]", "Shows the progress of a job",
		`Shows the progress of a job: step, loss, speed and nodes, and how to fetch the result of one that
has ended. Without JOB it is your only open job, or else your last one. If you have none, it is
the cluster's oldest open job.`,
		func(cmd *cobra.Command, c *client.Client, id job.ID) error {
			s, err := readStatus(cmd.Context(), c, id)
			if err != nil {
				return err
			}
			return printResult(cmd, s, aligned(printStatus, s))
		})

	jsonFlag(cmd)
	return cmd
}

// jobStatus is the status that the leader reports, with the job's metrics and a command to export its result.
type jobStatus struct {
	api.Status
	Metrics *train.Metrics `json:"metrics,omitempty"` // metrics of the newest step
	Export  string         `json:"export,omitempty"`  // the command that fetches the result
}

func readStatus(ctx context.Context, c *client.Client, id job.ID) (s jobStatus, err error) {
	if s.Status, err = c.Status(ctx, id); err != nil {
		return s, err
	}

	if s.Record != nil {
		m := train.NewMetrics(*s.Record)
		s.Metrics = &m
	}
	if s.End == nil || s.SavedStep == 0 {
		return s, nil
	}

	if s.Metrics == nil {
		// The status of an ended job may lack its last step, so fetch that step from the stored metrics.
		lines, err := c.Metrics(ctx, s.Job, s.SavedStep-1)
		if err != nil && !errors.Is(err, client.ErrPartial) {
			return s, err
		}
		if n := len(lines); n > 0 {
			s.Metrics = &lines[n-1]
		}
	}

	cluster, err := c.Cluster(ctx)
	if err != nil {
		return s, err
	}

	s.Export = fmt.Sprintf("carillon export --store %s --job %s --identity %.16s --out DIR", shell.Quote(cluster.Store), s.Job, s.Identity)
	return s, nil
}

func printStatus(w io.Writer, s jobStatus) {
	if s.Job == "" {
		fmt.Fprintf(w, "no job\nleader\t%s\n", s.Leader.ID)
		printErrors(w, s)
		return
	}

	fmt.Fprintf(w, "job\t%s\nstate\t%s\nstep\t%d of %d, checkpoint at step %d\n", s.Job, s.State, s.Step, s.Steps, s.SavedStep)
	if m := s.Metrics; m != nil {
		fmt.Fprintf(w, "%s\t%s\n", m.LossName(), formatLosses(*m))
		if s.Record != nil {
			fmt.Fprintf(w, "speed\t%.0f %s/s, %s sent per node per step\n", m.TokensPerSecond, s.Record.Unit(), humanize.Bytes(m.BytesSent))
		}
	}

	printIfSet := func(name, value string) {
		if value != "" {
			fmt.Fprintf(w, "%s\t%s\n", name, value)
		}
	}
	printIfSet("pace", describePace(s.Status))
	printIfSet("waiting", s.Waiting)
	printIfSet("advice", s.Advice)
	printIfSet("result", s.Export)

	fmt.Fprintf(w, "leader\t%s, term %d\n", s.Leader.ID, s.Leader.Term)
	for _, m := range s.Nodes {
		if m.State != api.StateLeft && m.State != api.StateLost {
			fmt.Fprintf(w, "node\t%s\t%s\tstep %d\tlanes %s\t%s\n",
				m.Name, m.State, m.Step, formatLanes(m.Lanes), cmp.Or(m.KeptOut, m.Activity))
		}
	}
	if s.MoreNodes > 0 {
		fmt.Fprintf(w, "node\tand %d more; carillon cluster nodes list shows all machines\n", s.MoreNodes)
	}
	if n := len(s.Rosters); n > 0 {
		fmt.Fprintf(w, "roster\t%v: %s\n", s.Rosters[n-1].Number, s.Rosters[n-1].Reason)
	}

	printErrors(w, s)
	for _, u := range s.Upgrades {
		fmt.Fprintf(w, "upgrade\t%v\n", u)
	}
	if s.Mixed {
		fmt.Fprintf(w, "warning\t%s\n", report.NotReproducible)
	}
	if s.End != nil {
		printIfSet("reason", cmp.Or(s.End.Error, s.End.Stopped))
	}
}

// describePace names the slowest node and its compute time per step. It returns "" if the status names no such node.
func describePace(s api.Status) string {
	i := slices.IndexFunc(s.Nodes, func(n api.NodeStatus) bool { return n.Name == s.Slowest })
	if i < 0 {
		return ""
	}
	return fmt.Sprintf("set by %s, which computes for %.3g s in each step", s.Slowest, s.Nodes[i].Compute)
}

func formatLosses(m train.Metrics) string {
	text := fmt.Sprintf("%.4f", m.LossName().Of(m.Loss))
	if m.EvalLoss != nil {
		text += fmt.Sprintf(", validation %.4f", m.LossName().Of(*m.EvalLoss))
	}
	if m.EvalAccuracy != nil {
		text += fmt.Sprintf(", accuracy %.4f", *m.EvalAccuracy)
	}
	return text
}

func printErrors(w io.Writer, s jobStatus) {
	for _, e := range s.Errors {
		if strings.HasSuffix(e, api.AddressAdvice) {
			e += " (carillon node --advertise HOST; behind NAT, --listen none)"
		}
		fmt.Fprintf(w, "error\t%s\n", e)
	}
}

func formatLanes(all []int) string {
	if len(all) == 0 {
		return "-"
	}

	var numbers []string
	for _, lane := range all {
		numbers = append(numbers, strconv.Itoa(lane))
	}
	return strings.Join(numbers, ",")
}
