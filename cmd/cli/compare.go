package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"carillon/compare"
	"carillon/job"
	"carillon/model/backend"

	"github.com/spf13/cobra"
)

// compareFlags are the flags of compare.
type compareFlags struct {
	methods, backend, out string
	set                   []string
	seeds, shots          int
	budget                time.Duration
	json, offline, force  bool
}

func compareCommand() *cobra.Command {
	var f compareFlags
	cmd := &cobra.Command{
		Use:   "compare RECIPE",
		Short: "Trains with several methods on a recipe's data, and recommends one",
		Long: `Trains the recipe's base model on the recipe's data with several methods (full, lora, prefix,
...), and prints a table of their quality and cost. For comparison the table begins with
baselines that need no training: for text the base model itself, for classes the most common
class and a bag of words. Then it recommends a method, and says why. In the table:

  +-       half the difference between the best and the worst run (with --seeds)
  gap      held-out loss minus training loss: a large gap means overfitting
  forgets  how much the loss on an unrelated text has grown: what the model has forgotten
  rate     the learning rate
  merges   the result can become an ordinary model, as vLLM, llama.cpp and Ollama need

The recipe's own method uses the recipe's settings, the others their defaults, also for the
learning rate. Data, steps, batch size and seed are the recipe's for all. --set key=value
changes a setting for all methods, --set method:key=value for one, and several numbers, as in
--set lora:learning_rate=1e-4,1e-3,1e-2, train that method with each.

The output directory keeps the table, all trained models, and best.yaml: the recipe with the
best method and settings.

With load_best_model_at_end, each method is scored with its best checkpoint. That checkpoint
was chosen on the same held-out data, so the scores are slightly optimistic.`,
		Example: `  carillon compare recipe.yaml --methods full,lora,prefix --seeds 3 --budget 10m
  carillon compare recipe.yaml --set lora:learning_rate=3e-3 --set prefix:num_epochs=10`,
		Args: arguments(1, 1, "RECIPE"),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.methods, "methods", "all", "methods to train, separated by commas: all, or some of "+strings.Join(job.MethodNames(), ", "))
	flags.IntVar(&f.seeds, "seeds", 1, "runs per method, each with its own seed: the recipe's, and the numbers after it")
	flags.DurationVar(&f.budget, "budget", 0, "time limit for each run, such as 10m; a run that reaches it is scored as it is then (default: none)")
	flags.IntVar(&f.shots, "shots", 4, "examples in the prompt of the base model, for a few-shot baseline; 0: no such row")
	flags.BoolVar(&f.json, "json", false, "print one JSON object, and nothing else on standard output")
	flags.BoolVar(&f.force, "force", false, "also train methods that are predicted not to fit into memory")
	flags.BoolVar(&f.offline, "offline", false, "do not download a compute backend")
	flags.StringVar(&f.out, "out", "", "output directory (default: the recipe's output_dir followed by -compare, and a number if that exists)")
	flags.StringArrayVar(&f.set, "set", nil, "change a key of the recipe: `key=value` for all methods, method:key=value for one; may be repeated")
	backendFlag(cmd, &f.backend)
	return cmd
}

func (f compareFlags) run(cmd *cobra.Command, recipe string) error {
	cfg, err := f.config(cmd, recipe)
	if err != nil {
		return err
	}
	v := newView(cmd.ErrOrStderr(), cfg.Spec.LoggingSteps)
	defer v.end()
	cfg.View = v
	table, err := compare.Run(cmd.Context(), cfg)
	if err != nil {
		return err
	}
	v.end()
	if f.json {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(table)
	}
	table.Write(cmd.OutOrStdout())
	return nil
}

func (f compareFlags) config(cmd *cobra.Command, recipe string) (cfg compare.Config, err error) {
	all, own, err := compare.ParseSettings(f.set)
	if err != nil {
		return cfg, usage(cmd, "--set %v", err)
	}
	spec, err := loadRecipe(cmd, recipe, all)
	if err != nil {
		return cfg, err
	}
	methods, err := compare.ParseMethods(f.methods)
	switch {
	case err != nil:
		return cfg, usage(cmd, "--methods: %v", err)
	case f.shots < 0:
		return cfg, usage(cmd, "--shots %d: want a number from 0", f.shots)
	case f.seeds < 1:
		return cfg, usage(cmd, "--seeds %d: want a number from 1", f.seeds)
	}
	exe, err := os.Executable()
	return compare.Config{
		Spec: spec, Methods: methods, Settings: own, Seeds: f.seeds, Shots: f.shots, Budget: f.budget, Force: f.force, Program: exe,
		Out:     cmp.Or(f.out, unused(spec.OutputDir+"-compare")),
		Backend: backend.Options{Name: f.backend, Threads: spec.CPUThreads, Offline: f.offline, Progress: cmd.ErrOrStderr(), Prober: prober()},
	}, err
}

// unused returns dir, or if it exists dir-2, dir-3 and so on.
func unused(dir string) string {
	free := dir
	for n := 2; ; n++ {
		if _, err := os.Stat(free); err != nil {
			return free
		}
		free = fmt.Sprintf("%s-%d", dir, n)
	}
}
