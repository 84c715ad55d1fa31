package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/data/records"
	"carillon/internal/hub"
	"carillon/internal/shell"
	"carillon/job/recipe"
	"carillon/run"
)

// recipeArguments is the arguments' part of the usage line, for the commands that read a recipe.
const recipeArguments = "(DATA --base MODEL | RECIPE | RUN)"

var oneRecipe = arguments(1, 1, "a data file, a recipe or a run")

// recipeFlags change a recipe, or create one for a data file.
type recipeFlags struct {
	base   string
	replay replayFlag
	set    []string

	// weightsOptional is set by commands that train nothing, such as preview, and so work without the base model's weights.
	weightsOptional bool
}

// add adds the flags to cmd. It omits --method if the command has already defined that flag.
func (f *recipeFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.base, "base", "", "base `model`: a name on the Hub, or a path")
	if !hasFlag(cmd, "method") {
		methodFlag(cmd)
	}
	settingFlags(cmd)
	setFlag(cmd, &f.set)
	columnFlags(cmd)
	keyFlag(cmd, "swap", "swap", "`file` of words to swap, against bias")
	f.replay.add(cmd)
}

// recipe loads the recipe that an argument names, and applies the flags to it.
func (f recipeFlags) recipe(cmd *cobra.Command, arg string) (carillon.Recipe, error) {
	changes, err := allChanges(cmd, f.set)
	if err != nil {
		return carillon.Recipe{}, err
	}

	recipe, err := f.load(arg, changes)
	if err != nil {
		return recipe, err
	}
	if recipe, err = f.replay.apply(cmd, recipe); err != nil {
		return recipe, err
	}
	if recipe, err = recipe.With(changes...); err != nil {
		return recipe, fmt.Errorf("--set %w", err)
	}
	return recipe, nil
}

// load reads the recipe of a run or a recipe file, or creates a recipe for a data file. The caller applies the changes.
func (f recipeFlags) load(arg string, changes []string) (recipe carillon.Recipe, err error) {
	isRun := run.Is(arg)
	isData := !isRun && !isYAML(arg) && f.base != ""
	if isData {
		return carillon.NewRecipe(f.base, carillon.Dataset{Path: arg}), nil
	}

	var baseChange []string
	if f.base != "" {
		baseChange = []string{"base_model=" + f.base}
	}

	if isRun {
		recipe, err = recipeOfRun(arg)
	} else {
		recipe, err = loadRecipe(arg, slices.Concat(baseChange, changes))
	}
	if err != nil {
		return recipe, err
	}
	return recipe.With(baseChange...)
}

func isYAML(path string) bool { return slices.Contains([]string{".yaml", ".yml"}, filepath.Ext(path)) }

func recipeOfRun(dir string) (carillon.Recipe, error) {
	r, err := carillon.OpenRun(dir)
	if err != nil {
		return carillon.Recipe{}, err
	}
	return r.Settings()
}

// newPlan loads the recipe for a data file, recipe file or run, applies the flags, and prepares it as a new job.
func (f recipeFlags) newPlan(cmd *cobra.Command, env carillon.Env, file string) (*carillon.Plan, error) {
	recipe, err := f.recipe(cmd, file)
	if err != nil {
		return nil, err
	}
	return f.planOf(cmd, env, recipe)
}

func (f recipeFlags) planOf(cmd *cobra.Command, env carillon.Env, recipe carillon.Recipe) (*carillon.Plan, error) {
	makePlan := carillon.NewPlan
	if f.weightsOptional {
		makePlan = carillon.PreviewPlan
	}
	return planUntilInterrupted(cmd, func() (*carillon.Plan, error) { return makePlan(cmd.Context(), env, recipe) })
}

// planUntilInterrupted abandons the planning if it does not end soon after Ctrl-C, as while it parses one huge record. That is safe,
// because planning writes only to the download cache, and the process is about to exit.
func planUntilInterrupted(cmd *cobra.Command, makePlan func() (*carillon.Plan, error)) (*carillon.Plan, error) {
	const grace = 500 * time.Millisecond

	var p *carillon.Plan
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		p, err = makePlan()
	}()

	select {
	case <-done:
		return p, err
	case <-cmd.Context().Done():
	}

	select {
	case <-done:
	case <-time.After(grace):
	}
	return nil, cmd.Context().Err()
}

func loadRecipe(path string, pending []string) (carillon.Recipe, error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return carillon.Recipe{}, fmt.Errorf("%s is not the directory of a run: it has no %s; for a directory of data, add --base MODEL",
			path, run.RecordFile)
	}

	if err := hub.CheckTypo(path); err != nil && filepath.Ext(path) == "" {
		return carillon.Recipe{}, err
	}

	loaded, err := recipe.Load(path, pending...)
	if err != nil && records.IsFileName(path) {
		err = fmt.Errorf("%s is data, not a recipe: carillon train %s --base MODEL trains on it, "+
			"and carillon init %[2]s --base MODEL writes a recipe; docs/guides/base-models.md helps you to choose a model",
			path, shell.Quote(shell.Path(path)))
	}
	return loaded, err
}
