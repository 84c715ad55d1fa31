package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/data/records"
	"carillon/job/recipe"
)

// setFlag adds --set to a command that reads a recipe.
func setFlag(cmd *cobra.Command, set *[]string) {
	cmd.Flags().StringArrayVar(set, "set", nil,
		"change a key of the recipe: `key=value`, or as in lora.r=16 and datasets.0.split=train[:10%]; may be repeated")
}

// warnOfTrainingKeys names the changes of --set that an evaluation does not use.
func warnOfTrainingKeys(cmd *cobra.Command, set []string) {
	for _, change := range set {
		if key, _, _ := strings.Cut(change, "="); recipe.IsForTraining(key) {
			cmd.PrintErrf("warning: --set %s does not change the model that is evaluated, because %s is a key for training\n", change, key)
		}
	}
}

// recipeFlags name a recipe, or create one for a data file.
type recipeFlags struct {
	base    string
	columns columnFlags
	replay  replayFlag
	set     []string
	swap    string

	weightsOptional bool // the command only inspects the plan
}

func (f *recipeFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.base, "base", "", "the base `model`, if FILE is data: a name on the Hugging Face Hub, or a directory")
	f.columns.addAll(cmd)
	cmd.Flags().StringVar(&f.swap, "swap", "", "`file` of word lists, such as \"he, she\": train on swapped copies of the examples, too")
	f.replay.add(cmd)
	setFlag(cmd, &f.set)
}

// recipe returns the recipe in a file, or with --base the one for a data file.
func (f recipeFlags) recipe(cmd *cobra.Command, file string) (recipe carillon.Recipe, err error) {
	if f.base != "" {
		return f.change(cmd, carillon.NewRecipe(f.base, carillon.Dataset{Path: file}))
	}
	if recipe, err = loadRecipe(file); err != nil {
		return recipe, err
	}
	return f.change(cmd, recipe)
}

// change applies the flags about columns, then --replay, and then --set.
func (f recipeFlags) change(cmd *cobra.Command, recipe carillon.Recipe) (carillon.Recipe, error) {
	changes, err := f.columns.changes(cmd)
	changes = append(changes, keysOf("swap", f.swap)...)
	if err == nil {
		err = checkSetOnce(cmd, f.set, changes)
	}
	if err == nil {
		recipe, err = recipe.With(changes...)
	}
	if err == nil {
		recipe, err = f.replay.apply(cmd, recipe)
	}
	if err != nil {
		return recipe, err
	}
	if recipe, err = recipe.With(f.set...); err != nil {
		return recipe, fmt.Errorf("--set %w", err)
	}
	return recipe, nil
}

// newPlan returns the plan of a new job.
func (f recipeFlags) newPlan(cmd *cobra.Command, env carillon.Env, file string) (*carillon.Plan, error) {
	recipe, err := f.recipe(cmd, file)
	if err != nil {
		return nil, err
	}
	return f.planOf(cmd, env, recipe)
}

func (f recipeFlags) planOf(cmd *cobra.Command, env carillon.Env, recipe carillon.Recipe) (*carillon.Plan, error) {
	if f.weightsOptional {
		return carillon.PreviewPlan(cmd.Context(), env, recipe)
	}
	return carillon.NewPlan(cmd.Context(), env, recipe)
}

func loadRecipe(path string) (carillon.Recipe, error) {
	recipe, err := carillon.LoadRecipe(path)
	if err != nil && records.IsFileName(path) {
		err = fmt.Errorf("%s is data, not a recipe: carillon train %[1]s --base MODEL trains on it, "+
			"and carillon init %[1]s --base MODEL writes a recipe", path)
	}
	return recipe, err
}

// keysOf returns the changes of a recipe for flags that stand for keys: pairs of a key and a value, which may be "".
func keysOf(pairs ...string) (changes []string) {
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			changes = append(changes, pair[0]+"="+pair[1])
		}
	}
	return changes
}

// checkSetOnce refuses a --set for a key to which another flag gives another value. named are the changes of those flags.
func checkSetOnce(cmd *cobra.Command, set, named []string) error {
	for _, change := range set {
		key, _, _ := strings.Cut(change, "=")

		conflicts := func(other string) bool { return strings.HasPrefix(other, key+"=") && other != change }
		if slices.ContainsFunc(named, conflicts) {
			return usage(cmd, "--set %s and another flag both set %s: omit one", change, key)
		}
	}
	return nil
}
