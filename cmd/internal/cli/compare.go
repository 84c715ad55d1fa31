package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/job"
	"carillon/run"
	"carillon/study/compare"
	"carillon/study/trial"
)

// compareFlags are the flags of `carillon compare`.
type compareFlags struct {
	envFlags
	recipeFlags
	compare.Config
	trials  trialFlags
	methods string
}

func compareCommand() *cobra.Command {
	var f compareFlags
	cmd := &cobra.Command{
		Use:   "compare " + recipeArguments,
		Short: "Trains with several methods, and recommends one",
		Long: `Trains the recipe's base model on the recipe's data with several methods (full, lora, prefix,
...), and prints a table of their quality and cost. For comparison the table begins with
baselines that need no training: for text the base model itself, otherwise the best constant
answer, and for classes a bag of words. Then it recommends a method, and says why.

The table has each method's trainable parameters, score, time, peak memory and file size.
report.html adds the intervals, the speed, the overfitting and the forgetting.

The recipe's own method uses the recipe's settings, the others their defaults, also for the
learning rate. Data, steps, batch size and seed are the recipe's for all. --set key=value
changes a setting for all methods, --set method:key=value for one, and several numbers, as in
--set lora:learning_rate=1e-4,1e-3,1e-2, train that method with each.

--metric selects the metric for the ranking. On small datasets, --folds 5 scores each row on all
records, by cross-validation.

The output directory keeps the table, also as report.html, all trained models, and best.yaml:
the recipe with the best method and settings.

With load_best_model_at_end, or if its last checkpoint is clearly worse (max_loss_increase), a
method is scored with its best checkpoint. That checkpoint was chosen on the same validation
data, so the score is slightly optimistic.`,
		Example: `  carillon compare recipe.yaml --method full,lora,prefix --seeds 3 --time-limit 10m
  carillon compare recipe.yaml --set lora:learning_rate=3e-3 --set prefix:num_epochs=10`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 && run.Is(args[1]) {
				return usage(cmd, "compare trains several methods; to compare finished runs, use carillon eval %s",
					quoteOperands(args...))
			}
			return oneRecipe(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}

	flags := cmd.Flags()
	flags.StringVar(&f.methods, "method", "all",
		"`names` of the methods, separated by commas: all, or some of "+strings.Join(job.MethodNames(), ", "))
	flags.IntVar(&f.Seeds, "seeds", 1, "runs per method, each with its own seed: the recipe's seed, plus 1, plus 2 and so on")
	flags.DurationVar(&f.TimeLimit, "time-limit", 0,
		"time limit for each run, such as 10m; a run that reaches it is scored at its last step (default: none)")
	flags.IntVar(&f.Shots, "shots", 4, "examples in the prompt of the base model, for a few-shot baseline; 0: no such row")

	f.recipeFlags.add(cmd)
	flags.Lookup("set").Usage = "change a key of the recipe: `key=value` for all methods, method:key=value for one; may be repeated"
	f.envFlags.add(cmd)
	f.addVerbose(cmd)
	f.trials.add(cmd, "the recipe's output_dir followed by -compare, and a number if that exists")
	return cmd
}

func (f compareFlags) run(cmd *cobra.Command, file string) error {
	if err := f.parse(cmd); err != nil {
		return err
	}

	return f.trials.run(cmd, f.envFlags, f.recipeFlags, file,
		func(env carillon.Env, p *carillon.Plan, cfg trial.Config) (trial.Table, error) {
			cfg.TimeLimit = f.TimeLimit
			f.Config.Config = cfg
			return compare.Run(cmd.Context(), env, p, f.Config)
		})
}

// parse validates the flags, and fills in the fields that are derived from them.
func (f *compareFlags) parse(cmd *cobra.Command) (err error) {
	// The values of --set for a single method move to f.Settings, and those for all methods stay in f.set.
	if f.set, f.Settings, err = compare.ParseSettings(f.set); err != nil {
		return usage(cmd, "--set %v", err)
	}

	if f.Methods, err = compare.ParseMethods(f.methods); err != nil {
		return usage(cmd, "--method: %v", err)
	}

	switch {
	case f.Shots < 0:
		return usage(cmd, "--shots %d: expected 0 or more", f.Shots)
	case f.Seeds < 1:
		return usage(cmd, "--seeds %d: expected a positive integer", f.Seeds)
	}
	return nil
}
