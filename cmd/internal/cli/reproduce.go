package cli

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"carillon/study/reproduce"
)

// reproduceFlags are the flags of `carillon reproduce`.
type reproduceFlags struct {
	envFlags
	reproduce.Options
	where whereFlags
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

--steps checks only a range of steps, which begins after a checkpoint of the run, so one
machine can check a cluster's work. The run and its checkpoints are only read. The exit status
is 1 if there is a difference.`,
		Example: `  carillon reproduce runs/mails
  carillon reproduce runs/large --steps 4001..4020`,
		Args: arguments(1, 1, "RUN"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}

	flags := cmd.Flags()
	flags.Func("steps", "`range` of the steps to check, such as 4001..4020; either end may be omitted", f.parseSteps)
	flags.IntVar(&f.Nodes, "nodes", 0, "`number` of nodes (default: 1, or all of a cluster)")
	flags.StringVarP(&f.Out, "out", "o", "", "`directory` to create (default: RUN followed by -again, and a number if that exists)")
	keyFlag(cmd, "base", "base_model", "base `model`, if it has moved")
	flags.StringArrayVar(&f.Changes, "set", nil, "`key=value` for another input that has moved, such as datasets.0.path or init_from")
	flags.StringVar(&f.Store, "store", "", "the `address` of the run's checkpoints, if they have moved")

	jsonFlag(cmd)
	f.envFlags.add(cmd)
	allowProgramsFlag(cmd, &f.allowPrograms, "the run")
	f.where.add(cmd)
	return cmd
}

func (f reproduceFlags) run(cmd *cobra.Command, dir string) (err error) {
	if cmd.Flags().Changed("nodes") && f.Nodes < 1 {
		return usage(cmd, "--nodes %d: expected a positive integer", f.Nodes)
	}
	if f.Changes, err = allChanges(cmd, f.Changes); err != nil {
		return err
	}

	runner, done, err := f.where.runner(cmd)
	if err != nil {
		return err
	}
	defer done()
	f.Runner = runner

	env, v := f.env(cmd)
	r, err := reproduce.Run(cmd.Context(), env, dir, f.Options)
	v.end()
	if err != nil {
		return err
	}

	printErr := printResult(cmd, r, r.Document().String())
	if !wantsJSON(cmd) {
		cmd.PrintErrln("as a page:", r.Page)
	}
	if printErr != nil {
		return printErr
	}

	if !r.Equal {
		return fmt.Errorf("%s is not reproduced", r.Run)
	}
	return nil
}

// parseSteps parses the inclusive range FIRST..LAST of --steps into f.From and f.Steps. Either bound may be omitted.
func (f *reproduceFlags) parseSteps(text string) error {
	invalid := errors.New("expected the first and the last step, such as 1..20")

	firstText, lastText, isRange := strings.Cut(text, "..")
	first, err := strconv.ParseUint(cmp.Or(firstText, "1"), 10, 64)
	if err != nil || first == 0 || !isRange {
		return invalid
	}

	f.From = first - 1 // the step of the checkpoint that training starts from
	if lastText == "" {
		return nil
	}

	last, err := strconv.ParseUint(lastText, 10, 64)
	if err != nil || last < first {
		return invalid
	}
	f.Steps = last - f.From
	return nil
}
