package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"carillon/study/reproduce"
)

// reproduceFlags are the flags of reproduce.
type reproduceFlags struct {
	envFlags
	reproduce.Options
	where whereFlags
	json  bool
}

func reproduceCommand() *cobra.Command {
	var f reproduceFlags
	cmd := &cobra.Command{
		Use:   "reproduce RUN",
		Short: "Trains a run again, and compares it step by step",
		Long: `Trains the run in the directory RUN again, in a new directory and on any number of nodes, and
compares the digest of each step and the hash of the result. It prints "equal", or the first
step that differs and the reason: data, base model, initial adapter, recipe, version of the
program or backend. If an input has changed, it says so at once, and trains nothing.

--from and --steps check only a range of steps, starting at a checkpoint of the run, so one
machine can check a cluster's work. The run and its checkpoints are only read. The exit status
is 1 if there is a difference.`,
		Example: `  carillon reproduce runs/mails
  carillon reproduce runs/large --from 4000 --steps 20`,
		Args: arguments(1, 1, "RUN"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}
	flags := cmd.Flags()
	flags.Uint64Var(&f.From, "from", 0, "begin with the run's checkpoint of this `step` (default: the start)")
	flags.Uint64Var(&f.Steps, "steps", 0, "`number` of steps to check (default: to the run's end)")
	flags.IntVar(&f.Nodes, "nodes", 0, "`number` of nodes (default: 1, or all of a cluster)")
	flags.StringVar(&f.Out, "out", "", "`directory` to create (default: RUN followed by -again, and a number if that exists)")
	flags.StringVar(&f.Base, "base", "", "the base `model`, if it has moved")
	flags.StringArrayVar(&f.Data, "data", nil,
		"the data's `path`, if it has moved; one for each of the recipe's datasets and test_datasets")
	flags.StringVar(&f.InitFrom, "init-from", "", "the `adapter` that the run began with, if it has moved")
	flags.StringVar(&f.Store, "store", "", "the `address` of the run's checkpoints, if they have moved")
	flags.BoolVar(&f.json, "json", false, "print one JSON object, and nothing else on standard output")
	f.envFlags.add(cmd)
	allowProgramsFlag(cmd, &f.allowPrograms, "the run")
	f.where.add(cmd)
	return cmd
}

func (f reproduceFlags) run(cmd *cobra.Command, dir string) error {
	if err := f.check(cmd); err != nil {
		return err
	}
	runner, done, err := f.where.runner(cmd)
	f.Runner = runner
	if err != nil {
		return err
	}
	defer done()
	env, v := f.env(cmd)
	r, err := reproduce.Run(cmd.Context(), env, dir, f.Options)
	v.end()
	if err != nil {
		return err
	}
	err = printResult(cmd, f.json, r, r.Document().String())
	if !f.json {
		cmd.PrintErrln("as a page:", r.Page)
	}
	if err == nil && !r.Equal {
		err = fmt.Errorf("%s is not reproduced", r.Run)
	}
	return err
}

func (f reproduceFlags) check(cmd *cobra.Command) error {
	switch changed := cmd.Flags().Changed; {
	case changed("nodes") && f.Nodes < 1:
		return usage(cmd, "--nodes %d: expected a positive integer", f.Nodes)
	case changed("steps") && f.Steps == 0:
		return usage(cmd, "--steps 0: expected a positive integer")
	}
	return nil
}
