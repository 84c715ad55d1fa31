package cli

import (
	"strconv"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/study/sweep"
	"carillon/study/trial"
)

// sweepFlags are the flags of `carillon sweep`.
type sweepFlags struct {
	envFlags
	recipeFlags
	trials trialFlags
	config sweep.Config
	try    []string
	budget string
}

func sweepCommand() *cobra.Command {
	var f sweepFlags
	cmd := &cobra.Command{
		Use:   "sweep " + recipeArguments + " --try KEY=VALUES...",
		Short: "Searches for the best settings of a recipe",
		Long: `Trains a recipe with several settings, and reports the best. --try gives the values of any key: a
list, as in lora.r=4,16, or a range, as in learning_rate=1e-4..1e-2. A range has integers
if both ends are written so, and a logarithmic scale if it spans a factor of ten or more.

  halving  many trials begin, and after a fraction of their steps only the best third continues
  grid     all combinations, each trained to completion; a range gives evenly spaced values
  random   random settings, each trained to completion

Seeds are averaged, not ranked: with --try seed=1,2,3 each trial is trained three times, and has
the mean score. The winner's run is that of the first seed. A trial that has learned nothing or
has diverged is marked.

--budget counts full runs, not time: with --budget 4, all trials together run as many steps
as four runs of the recipe (for each fold and seed). So the table is the same on any
machine and any number of them, and the winner has the hash of its recipe trained alone.

The output directory receives a run for each trial, the table, report.html, and best.yaml: the
winner's recipe. After Ctrl-C or a crash, the same command with --resume continues.

The winner's score is optimistic, because it was selected on the same examples. If the recipe has
test_datasets, they are not used for selection, and only the winner is scored on them.`,
		Example: `  carillon sweep recipe.yaml --try learning_rate=1e-4..1e-2 --try lora.r=4,16 --budget 4
  carillon sweep recipe.yaml --try balance=none,weights --search grid --folds 5 --metric macro_f1
  carillon sweep recipe.yaml --try 'lora.target_modules=[query,value],[query,key,value,dense]'`,
		Args: oneRecipe,
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}

	flags := cmd.Flags()
	flags.StringArrayVar(&f.try, "try", nil, "a key of the recipe with the values to try: `key=a,b,c` or key=low..high; may be repeated")
	flags.StringVar(&f.config.Search, "search", sweep.Halving, "how to search: halving, grid or random")
	flags.StringVar(&f.budget, "budget", "",
		"total steps of all trials, as a `number` of full runs (default: twelve trials, or all of a grid of lists; "+
			"halving takes a third of their steps)")
	flags.BoolVar(&f.trials.Resume, "resume", false, "continue the sweep in the output directory")

	f.recipeFlags.add(cmd)
	f.envFlags.add(cmd)
	f.trials.add(cmd, "the recipe's output_dir followed by -sweep")
	return cmd
}

func (f sweepFlags) run(cmd *cobra.Command, file string) error {
	if err := f.parse(cmd); err != nil {
		return err
	}
	return f.trials.run(cmd, f.envFlags, f.recipeFlags, file,
		func(env carillon.Env, p *carillon.Plan, cfg trial.Config) (trial.Table, error) {
			f.config.Config = cfg
			return sweep.Run(cmd.Context(), env, p, f.config)
		})
}

// parse validates the flags, and fills in the fields that are derived from them.
func (f *sweepFlags) parse(cmd *cobra.Command) (err error) {
	if f.try == nil {
		return usage(cmd, "--try is missing: a key with the values to try, such as learning_rate=1e-4..1e-2")
	}

	for _, text := range f.try {
		d, err := sweep.ParseDimension(text)
		if err != nil {
			return usage(cmd, "--try %v", err)
		}
		f.config.Space = append(f.config.Space, d)
	}

	if f.budget != "" {
		if f.config.Budget, err = strconv.ParseFloat(f.budget, 64); err != nil {
			return usage(cmd, "--budget %s: expected a number of full runs, such as 4; a time limit would not be reproducible", f.budget)
		}
	}

	if err := f.config.Validate(); err != nil {
		return usage(cmd, "%v", err)
	}
	return nil
}
