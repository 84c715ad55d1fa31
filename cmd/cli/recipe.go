package cli

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/data/records"
)

// setFlag adds --set to a verb that reads a recipe.
func setFlag(cmd *cobra.Command, set *[]string) {
	cmd.Flags().StringArrayVar(set, "set", nil, "change a key of the recipe: `key=value`, or section.key=value as in lora.r=16; may be repeated")
}

// recipeFlags name a recipe, or make one for a file of data.
type recipeFlags struct {
	base string
	data carillon.Dataset
	set  []string
}

func (f *recipeFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.base, "base", "", "the base `model`, if FILE is data: a name on the Hugging Face Hub, a directory or a GGUF file")
	fieldFlags(cmd, &f.data)
	setFlag(cmd, &f.set)
}

// fieldFlags adds the flags that name the fields of a file of data.
func fieldFlags(cmd *cobra.Command, d *carillon.Dataset) {
	cmd.Flags().StringVar(&d.FieldText, "text", "", "`field` of the data with the text (default: guessed)")
	cmd.Flags().StringVar(&d.FieldLabel, "label", "", "`field` with the class or the number to predict (default: guessed)")
}

// recipe returns the recipe in a file, or with --base the one for a file of data.
func (f recipeFlags) recipe(cmd *cobra.Command, env carillon.Env, file string) (carillon.Recipe, error) {
	if f.base == "" {
		if f.data.FieldText+f.data.FieldLabel != "" && !records.IsFileName(file) {
			return carillon.Recipe{}, usage(cmd, "--text and --label are for a file of data, with --base; a recipe has field_text and field_label")
		}
		return loadRecipe(file, f.set)
	}
	f.data.Path = file
	recipe, err := env.NewRecipe(cmd.Context(), f.base, f.data)
	if err == nil {
		recipe, err = withSet(recipe, f.set)
	}
	return recipe.WithWarmup(), err
}

// newPlan returns the plan of a new job.
func (f recipeFlags) newPlan(cmd *cobra.Command, env carillon.Env, file string) (*carillon.Plan, error) {
	recipe, err := f.recipe(cmd, env, file)
	if err != nil {
		return nil, err
	}
	return env.Plan(cmd.Context(), recipe)
}

// loadRecipe reads a recipe and applies --set.
func loadRecipe(path string, set []string) (carillon.Recipe, error) {
	recipe, err := carillon.LoadRecipe(path)
	if err != nil && records.IsFileName(path) {
		err = fmt.Errorf("%s is data, not a recipe: carillon train %[1]s --base MODEL trains on it, and carillon init %[1]s --base MODEL writes a recipe", path)
	}
	if err != nil {
		return recipe, err
	}
	return withSet(recipe, set)
}

func withSet(recipe carillon.Recipe, set []string) (carillon.Recipe, error) {
	recipe, err := recipe.With(set...)
	if err != nil {
		return recipe, fmt.Errorf("--set %w", err)
	}
	return recipe, nil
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
