package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/objstore"
)

func checkpointsCommand() *cobra.Command {
	var f storeFlags
	cmd := parentCommand("checkpoints", "Lists, checks, pins, prunes and restores checkpoints")
	cmd.Long = `--store and --job can replace the RUN ("carillon store check --help" explains addresses).`
	cmd.Example = `  carillon checkpoints list out/demo
  carillon checkpoints check --store s3://bucket/team --job demo`
	cmd.AddCommand(f.listCommand(), f.showCommand(), f.checkCommand(), f.pinCommand(), f.unpinCommand(), f.pruneCommand(),
		f.restoreCommand())
	return cmd
}

// verb builds a subcommand of `carillon checkpoints` from its usage line and help texts. The subcommand opens the
// job's store, and passes it to the callback. If the usage line ends with NAME, as in "pin RUN NAME", the callback
// also gets the last argument, which is the name of a checkpoint.
func (f *storeFlags) verb(
	use, short, long string, do func(cmd *cobra.Command, s objstore.Store, id job.ID, name string) error,
) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: runOrStore(0, "a run")}
	cmd.Example = "  carillon checkpoints " + strings.NewReplacer("RUN", "runs/mails", "NAME", checkpoint.Name(0, 100)).Replace(use)

	takesName := strings.HasSuffix(use, " NAME")
	if takesName {
		cmd.Args = runOrStore(1, "a run, and a name from carillon checkpoints list")
	}

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var name string
		if takesName {
			name = args[len(args)-1]
			args = args[:len(args)-1]
		}

		f.Modifies = !slices.Contains([]string{"list", "show", "check"}, cmd.Name())
		s, id, err := f.storedJob(cmd).Open(cmd.Context(), strings.Join(args, ""))
		if err != nil {
			return err
		}
		return do(cmd, s, id, name)
	}

	f.add(cmd)
	return cmd
}

// checkpointRow describes a checkpoint in the output of `carillon checkpoints list`.
type checkpointRow struct {
	Name       string   `json:"name"`
	Step       uint64   `json:"step"`
	Bytes      int64    `json:"bytes"`
	Validation *float64 `json:"validation_loss,omitempty"`
	Newest     bool     `json:"newest,omitempty"` // whether HEAD points to this checkpoint
	Best       bool     `json:"best,omitempty"`
	Pinned     bool     `json:"pinned,omitempty"`
	Digest     string   `json:"digest"`
}

func (f *storeFlags) listCommand() *cobra.Command {
	cmd := f.verb("list RUN", "Lists a job's checkpoints",
		"Lists a job's checkpoints: name, step, size, validation loss, and which of them are the newest\n"+
			"(the one that HEAD names), the best and pinned. It also says which ones the job has failed to save.",
		func(cmd *cobra.Command, s objstore.Store, id job.ID, _ string) error {
			// The readable checkpoints are printed even if others are damaged.
			all, damage := listCheckpoints(cmd.Context(), s, id)
			err := errors.Join(printResult(cmd, all, aligned(printCheckpoints, all)), damage)

			gaps, gapsErr := checkpoint.Gaps(cmd.Context(), s, id)
			for _, gap := range gaps {
				cmd.PrintErrln(gap)
			}
			return cmp.Or(err, gapsErr)
		})
	jsonFlag(cmd)
	return cmd
}

// listCheckpoints returns the readable checkpoints, and an error for damaged ones.
func listCheckpoints(ctx context.Context, s objstore.Store, id job.ID) ([]checkpointRow, error) {
	all, damage := checkpoint.List(ctx, s, id)
	pins, err := checkpoint.Pins(ctx, s, id)
	if err != nil {
		return nil, err
	}

	head, _, err := checkpoint.ReadHead(ctx, s, id)
	damage = errors.Join(damage, err)

	best := ""
	for _, m := range all {
		if m.Key() == head.Manifest && m.BestSoFar != nil {
			best = m.BestSoFar.Name
		}
	}

	out := []checkpointRow{}
	for _, m := range all {
		row := checkpointRow{
			Name:   m.Name(),
			Step:   m.Step,
			Bytes:  m.Size,
			Digest: m.Digest,
			Newest: m.Key() == head.Manifest,
			Best:   m.Name() == best,
			Pinned: slices.Contains(pins, m.Name()),
		}
		if m.Eval != nil && m.Eval.Step == m.Step {
			row.Validation = m.Eval.Loss()
		}
		out = append(out, row)
	}
	return out, damage
}

func printCheckpoints(w io.Writer, all []checkpointRow) {
	for _, row := range all {
		marks := ""
		if row.Newest {
			marks += " newest"
		}
		if row.Best {
			marks += " best"
		}
		if row.Pinned {
			marks += " pinned"
		}

		loss := ""
		if row.Validation != nil {
			loss = fmt.Sprintf("validation loss %.4f", *row.Validation)
		}

		fmt.Fprintf(w, "%s\tstep %d\t%s\t%s\t%s\n", row.Name, row.Step, humanize.Bytes(uint64(row.Bytes)), loss, marks)
	}
}

func (f *storeFlags) showCommand() *cobra.Command {
	return f.verb("show RUN NAME", "Prints a checkpoint's manifest",
		"Prints a checkpoint's manifest as JSON; checkpoint/FORMAT.md explains it.",
		func(cmd *cobra.Command, s objstore.Store, id job.ID, name string) error {
			m, err := checkpoint.Find(cmd.Context(), s, id, name)
			if err != nil {
				return err
			}

			e := json.NewEncoder(cmd.OutOrStdout())
			e.SetIndent("", "  ")
			return e.Encode(m)
		})
}

func (f *storeFlags) checkCommand() *cobra.Command {
	cmd := f.verb("check RUN", "Verifies all checkpoints of a job",
		"Reads all checkpoints of a job and verifies them: HEAD must name a stored manifest, each\n"+
			"manifest stored chunks, and each chunk must match its SHA-256. While the job is running, this\n"+
			"may report a checkpoint as missing that the job has just pruned.",
		func(cmd *cobra.Command, s objstore.Store, id job.ID, _ string) error {
			r, err := checkpoint.Check(cmd.Context(), s, id)
			if err != nil {
				return err
			}

			result := map[string]any{"job": id, "checkpoints": len(r.Checkpoints), "orphans": len(r.Orphans)}
			return printResult(cmd, result, fmt.Sprintf(
				"job %s: %d checkpoints, all complete; HEAD is at %v; %d objects of unfinished checkpoints\n",
				id, len(r.Checkpoints), r.Head, len(r.Orphans)))
		})
	cmd.SuggestFor = []string{"verify"}
	jsonFlag(cmd)
	return cmd
}

func (f *storeFlags) pinCommand() *cobra.Command {
	return f.verb("pin RUN NAME", "Protects a checkpoint from pruning",
		"Protects a checkpoint from pruning, automatic (save_total_limit) or manual, until it is unpinned.",
		func(cmd *cobra.Command, s objstore.Store, id job.ID, name string) error {
			err := checkpoint.Pin(cmd.Context(), s, id, name)
			return printDone(cmd, err, "pinned checkpoint %s of job %s", name, id)
		})
}

func (f *storeFlags) unpinCommand() *cobra.Command {
	return f.verb("unpin RUN NAME", "Allows a checkpoint to be pruned again", "",
		func(cmd *cobra.Command, s objstore.Store, id job.ID, name string) error {
			err := checkpoint.Unpin(cmd.Context(), s, id, name)
			return printDone(cmd, err, "unpinned checkpoint %s of job %s", name, id)
		})
}

func (f *storeFlags) pruneCommand() *cobra.Command {
	var keep checkpoint.KeepPolicy
	var dryRun bool
	cmd := f.verb("prune RUN", "Removes old checkpoints",
		`Removes old checkpoints, and the remains of unfinished ones. The newest (--keep-last), the best
and the pinned ones stay, and so do those that the job scores after training. A running job
prunes by the same rule (save_total_limit); this command is safe at the same time.`,
		func(cmd *cobra.Command, s objstore.Store, id job.ID, _ string) error {
			if keep.Last < 1 {
				return usage(cmd, "--keep-last %d: expected a positive integer", keep.Last)
			}
			return pruneCheckpoints(cmd, s, id, keep, dryRun)
		})

	jsonFlag(cmd)
	cmd.Flags().IntVar(&keep.Last, "keep-last", 3, "number of newest checkpoints to keep")
	cmd.Flags().Uint64Var(&keep.Every, "keep-every", 0, "also keep checkpoints whose step is a multiple of this")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "print what would be removed, but remove nothing")
	return cmd
}

// errDryRun aborts checkpoint.Prune before it removes anything.
var errDryRun = errors.New("dry run")

func pruneCheckpoints(cmd *cobra.Command, s objstore.Store, id job.ID, keep checkpoint.KeepPolicy, dryRun bool) error {
	removed := []string{}
	err := checkpoint.Prune(cmd.Context(), s, id, keep, func(names []string) error {
		removed = append(removed, names...)
		if dryRun {
			return errDryRun
		}
		return nil
	})

	if errors.Is(err, errDryRun) {
		err = nil
	}
	if err == nil && len(removed) == 0 {
		cmd.PrintErrln("no checkpoint is old enough to be removed")
	}
	return errors.Join(err, printList(cmd, removed))
}

func (f *storeFlags) restoreCommand() *cobra.Command {
	var unchecked bool
	cmd := f.verb("restore RUN NAME", "Rolls a job back to an older checkpoint",
		`Rolls a job back to an older checkpoint: HEAD points to it from now on, and train --resume starts
there. The checkpoint is pinned; later ones stay until they are pruned. If a cluster runs the
job, its nodes start again from there; a running carillon train ends. The status of a job that
has ended shows that end until it is resumed.

For a cluster's job, the coordinators first check that you may change it, and record that.`,
		func(cmd *cobra.Command, s objstore.Store, id job.ID, name string) error {
			m, err := checkpoint.Find(cmd.Context(), s, id, name)
			if err != nil {
				return err
			}

			if !unchecked {
				if err := f.announceRestore(cmd, m); err != nil {
					return err
				}
			}

			if err := checkpoint.RestoreTo(cmd.Context(), s, m); err != nil {
				return err
			}

			_, err = fmt.Fprintf(cmd.OutOrStdout(),
				"job %s is rolled back to checkpoint %s (step %d), which is now pinned; if it has ended, continue it with --resume\n",
				id, m.Name(), m.Step)
			return err
		})

	f.cluster.add(cmd)
	cmd.Flags().BoolVar(&unchecked, "force", false, "do not ask the coordinators, because the job's cluster no longer exists")
	return cmd
}

// announceRestore asks the coordinators to permit and record a restore, if the job may belong to a cluster.
func (f *storeFlags) announceRestore(cmd *cobra.Command, m checkpoint.Manifest) error {
	if err := f.cluster.readBundle(); err != nil {
		return err
	}

	_, owner := m.Job.Split()
	flagsNameCluster := f.Store != "" && f.cluster.coordinators != ""
	if owner == "" && !flagsNameCluster {
		return nil
	}

	c, err := f.cluster.dial(cmd)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.AnnounceRestore(cmd.Context(), m.Job)
}
