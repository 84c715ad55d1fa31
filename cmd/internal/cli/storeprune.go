package cli

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"carillon/checkpoint/inputs"
	"carillon/job"
	"carillon/objstore/open"
)

func storePruneCommand() *cobra.Command {
	var opts inputs.PruneOptions
	var release []string
	cmd := &cobra.Command{
		Use:   "prune ADDRESS",
		Short: "Removes the data and base models that no job needs",
		Long: `Removes the tokenized data, initial adapters and base models that no job needs, and lists them.
It removes no checkpoint, and is safe while jobs are submitted and run.

A job with a checkpoint keeps its data and its initial adapter, so that it can be resumed. A job
that is queued or running also keeps its base model. If a job has failed or was cancelled while
no command waited for it, or its command was killed, the store cannot tell that it has ended.
Such jobs are listed; name them with --release.`,
		Example: `  carillon store prune s3://bucket/team --dry-run
  carillon store prune s3://bucket/team --release old-job`,
		Args: arguments(1, 1, "ADDRESS"),
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, id := range release {
				opts.Release = append(opts.Release, job.ID(id))
			}
			return pruneStore(cmd, args[0], opts)
		},
	}

	cmd.Flags().BoolVar(&opts.DryRun, "dry-run", false, "print what would be removed, but remove nothing")
	cmd.Flags().StringSliceVar(&release, "release", nil, "`jobs` that are neither queued nor running, separated by commas")
	cmd.Flags().BoolVar(&opts.Unlock, "force", false, "clean up after a prune that was killed; no other one may be running")
	jsonFlag(cmd)
	return cmd
}

func pruneStore(cmd *cobra.Command, address string, opts inputs.PruneOptions) error {
	// Opening a local store would create its directory, so check first that it exists.
	if open.IsLocal(address) {
		if _, err := os.Stat(address); err != nil {
			return fmt.Errorf("there is no store %s; expected a directory, or s3://BUCKET/PREFIX: %w", address, err)
		}
	}

	store, err := open.Interactive(cmd.Context(), address)
	if err != nil {
		return err
	}

	// If pruning fails midway, the objects that it has already removed are still listed.
	pruned, pruneErr := inputs.Prune(cmd.Context(), store, opts)
	if pruneErr != nil && len(pruned.Removed) == 0 {
		return pruneErr
	}

	sizes := map[string]int64{}
	for _, o := range pruned.Removed {
		sizes[o.Key] = o.Size
	}

	text := aligned(func(w io.Writer, p inputs.Pruned) { printPruned(w, p, opts.DryRun) }, pruned)
	printErr := printResult(cmd, map[string]any{"removed_bytes": sizes, "open_jobs": pruned.Holding}, text)
	return errors.Join(pruneErr, printErr)
}

func printPruned(w io.Writer, p inputs.Pruned, dryRun bool) {
	verb := "removed"
	if dryRun {
		verb = "would remove"
	}

	var total uint64
	for _, o := range p.Removed {
		fmt.Fprintf(w, "%s\t%s\t%s\n", o.Kind(), humanize.Bytes(uint64(o.Size)), o.Key)
		total += uint64(o.Size)
	}
	fmt.Fprintf(w, "%s %d objects, %s\n", verb, len(p.Removed), humanize.Bytes(total))

	for _, id := range p.Holding {
		fmt.Fprintf(w, "job %s may be queued or running, so its inputs stay; if it has ended, add --release %[1]s\n", id)
	}
}
