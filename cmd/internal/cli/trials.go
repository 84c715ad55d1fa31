package cli

import (
	"github.com/spf13/cobra"

	"carillon"
	"carillon/internal/subprocess"
	"carillon/job/recipe"
	"carillon/study/trial"
)

const answersUsage = "`number` of prompts to answer and to score"

func metricFlag(cmd *cobra.Command, purpose string) {
	keyFlag(cmd, "metric", "metric_for_best_model", "`score` that "+purpose)
}

func foldsFlag(cmd *cobra.Command, folds *int) {
	cmd.Flags().IntVar(folds, "folds", 0, "cross-validate with this `number` of folds")
}

func checkFolds(cmd *cobra.Command, folds int) error {
	if cmd.Flags().Changed("folds") && (folds < 2 || folds > recipe.MaxFolds) {
		return usage(cmd, "--folds %d: expected a number from 2 to %d", folds, recipe.MaxFolds)
	}
	return nil
}

// trialFlags are the flags of commands that train a recipe many times.
type trialFlags struct {
	trial.Config
	where whereFlags
}

func (f *trialFlags) add(cmd *cobra.Command, defaultDir string) {
	flags := cmd.Flags()
	metricFlag(cmd, "ranks the trials, such as accuracy, macro_f1, loss or rougeL")
	foldsFlag(cmd, &f.Folds)
	flags.IntVar(&f.Answers, "answers", 0, answersUsage+" (default: all)")
	flags.StringVarP(&f.Dir, "out", "o", "", "output `directory` (default: "+defaultDir+")")
	jsonFlag(cmd)
	nodesFlag(cmd)
	f.where.add(cmd)
}

// trialsFunc trains the trials of a plan, and returns their scores.
type trialsFunc func(carillon.Env, *carillon.Plan, trial.Config) (trial.Table, error)

// run plans a recipe, trains its trials, and prints their table.
func (f trialFlags) run(cmd *cobra.Command, e envFlags, r recipeFlags, file string, trainTrials trialsFunc) error {
	subprocess.SurviveClosedOutput()
	if err := f.check(cmd); err != nil {
		return err
	}

	runner, done, err := f.where.runner(cmd)
	if err != nil {
		return err
	}
	defer done()
	f.Runner = runner

	env, v := e.env(cmd)
	defer v.end()

	p, err := r.newPlan(cmd, env, file)
	if err != nil {
		return err
	}

	p.Announce(env)
	table, err := trainTrials(env, p, f.Config)
	v.end()
	if err != nil {
		return sayHowToContinue(cmd, err)
	}

	wrap := func(sentence string) string { return wrapFor(cmd.OutOrStdout(), sentence) }
	return printResult(cmd, table, table.Document().Wrapped(wrap))
}

func (f trialFlags) check(cmd *cobra.Command) error {
	if cmd.Flags().Changed("nodes") && cmd.Flags().Changed("coordinators") {
		return usage(cmd, "--nodes is for this machine; in a cluster, set max_nodes")
	}
	return checkFolds(cmd, f.Folds)
}

// sayHowToContinue returns the error to report after a series of trials has ended with err. That is err itself, unless
// the user interrupted the command. In that case, if the command has a --resume flag, it prints how to continue and
// returns ErrStopped; otherwise it returns the context's error.
func sayHowToContinue(cmd *cobra.Command, err error) error {
	if cmd.Context().Err() == nil {
		return err
	}
	if !hasFlag(cmd, "resume") {
		return cmd.Context().Err()
	}

	cmd.PrintErrln("stopped; the same command with --resume continues")
	return carillon.ErrStopped
}
