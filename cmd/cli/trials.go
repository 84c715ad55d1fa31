package cli

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/internal/subprocess"
	"carillon/job/recipe"
	"carillon/study/trial"
)

func metricFlag(cmd *cobra.Command, metric *string, purpose string) {
	cmd.Flags().StringVar(metric, "metric", "",
		"the `score` that "+purpose+", such as accuracy, macro_f1, loss or rougeL (default: the recipe's metric_for_best_model)")
}

func watchFlag(cmd *cobra.Command, files *[]string) {
	cmd.Flags().StringArrayVar(files, "watch", nil,
		"`file` on which forgetting is measured: any text, chats or an earlier task; repeat it for several; "+
			"none turns it off (default: general, a sample for language models)")
}

func foldsFlag(cmd *cobra.Command, folds *int) {
	cmd.Flags().IntVar(folds, "folds", 0, "cross-validate with this `number` of folds, such as 5; they follow split_by")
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
	where  whereFlags
	metric string
	watch  []string
	nodes  int
	json   bool
}

func (f *trialFlags) add(cmd *cobra.Command, defaultDir string) {
	flags := cmd.Flags()
	metricFlag(cmd, &f.metric, "ranks the trials")
	foldsFlag(cmd, &f.Folds)
	watchFlag(cmd, &f.watch)
	flags.IntVar(&f.Answers, "answers", 0, "`number` of validation prompts to answer, for a score such as rougeL (default: all)")
	flags.StringVar(&f.Dir, "out", "", "output directory (default: "+defaultDir+")")
	flags.BoolVar(&f.json, "json", false, "print one JSON object, and nothing else on standard output")
	flags.IntVar(&f.nodes, "nodes", 0, "number of node processes on this machine (default: the recipe's nodes, or 1)")
	f.where.add(cmd)
}

// run plans a recipe, lets try train its trials, and prints the table.
func (f trialFlags) run(
	cmd *cobra.Command, e envFlags, r recipeFlags, file string, try func(carillon.Env, *carillon.Plan, trial.Config) (trial.Table, error),
) (err error) {
	subprocess.SurviveClosedOutput()
	if r.set, err = f.parse(cmd, r.set); err != nil {
		return err
	}
	runner, done, err := f.where.runner(cmd)
	f.Runner = runner
	if err != nil {
		return err
	}
	defer done()
	env, v := e.env(cmd)
	defer v.end()
	p, err := r.newPlan(cmd, env, file)
	if err != nil {
		return err
	}
	p.Announce(env)
	table, err := try(env, p, f.Config)
	v.end()
	if err != nil {
		return sayHowToContinue(cmd, err)
	}
	return printResult(cmd, f.json, table, table.Document().String())
}

// parse checks the flags, and adds the keys that they stand for to the changes of the recipe.
func (f trialFlags) parse(cmd *cobra.Command, set []string) ([]string, error) {
	switch changed := cmd.Flags().Changed; {
	case changed("nodes") && changed("coordinators"):
		return nil, usage(cmd, "--nodes is for this machine; in a cluster, set max_nodes")
	case changed("nodes") && f.nodes < 1:
		return nil, usage(cmd, "--nodes %d: expected a positive integer", f.nodes)
	case changed("nodes"):
		set = append(set, "nodes="+strconv.Itoa(f.nodes))
	}
	return append(set, keysOf("metric_for_best_model", f.metric, "watch", strings.Join(f.watch, ","))...), checkFolds(cmd, f.Folds)
}

// sayHowToContinue returns the error that has ended a series of trials.
func sayHowToContinue(cmd *cobra.Command, err error) error {
	if cmd.Context().Err() == nil {
		return err
	}
	if cmd.Flags().Lookup("resume") == nil {
		return cmd.Context().Err()
	}
	cmd.PrintErrln("stopped; the same command with --resume continues")
	return carillon.ErrStopped
}
