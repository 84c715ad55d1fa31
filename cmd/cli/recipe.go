package cli

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"carillon/data"
	"carillon/hub"
	"carillon/job"
)

// setFlag adds --set to a verb that reads a recipe.
func setFlag(cmd *cobra.Command, set *[]string) {
	cmd.Flags().StringArrayVar(set, "set", nil, "change a key of the recipe: `key=value`, or section.key=value as in lora.r=16; may be repeated")
}

// loadRecipe reads a recipe, applies --set, and fetches the models that it names.
func loadRecipe(cmd *cobra.Command, path string, set []string) (job.Spec, error) {
	spec, err := readRecipe(path, set)
	if err != nil {
		return spec, err
	}
	return spec, locateModels(cmd, &spec)
}

// locateModels is locate for the base model and the adapter of a recipe.
func locateModels(cmd *cobra.Command, spec *job.Spec) (err error) {
	if _, ok := hub.ParseName(hub.Model, spec.InitFrom); ok { // a resumed job does not need its folder
		err = locate(cmd, &spec.InitFrom)
	}
	return cmp.Or(err, locate(cmd, &spec.BaseModel))
}

// locate replaces the names of models and adapters on the Hugging Face Hub by the folders of their files, which it
// fetches. "" and folders stay.
func locate(cmd *cobra.Command, names ...*string) (err error) {
	for _, name := range names {
		if *name != "" && err == nil {
			*name, err = hubClient(cmd).Locate(cmd.Context(), *name)
		}
	}
	return err
}

// readRecipe reads a recipe and applies --set.
func readRecipe(path string, set []string) (job.Spec, error) {
	spec, err := job.Load(path)
	if err != nil && data.IsFileName(path) {
		err = fmt.Errorf("%s is data, not a recipe: carillon train %[1]s --base MODEL trains on it, and carillon init %[1]s --base MODEL writes a recipe", path)
	}
	if err != nil {
		return job.Spec{}, err
	}
	return change(spec, path, set)
}

func hubClient(cmd *cobra.Command) hub.Client { return hub.New(cmd.ErrOrStderr()) }

// runRecipe returns the recipe in a run's output directory.
func runRecipe(dir string) (string, error) {
	found, err := filepath.Glob(filepath.Join(dir, "*.yaml"))
	if err == nil && len(found) != 1 {
		err = fmt.Errorf("%s: want the output directory of a run, which has one recipe (.yaml); there are %d", dir, len(found))
	}
	return strings.Join(found, ""), err
}

// change applies --set to a recipe.
func change(spec job.Spec, path string, set []string) (job.Spec, error) {
	for _, change := range set {
		key, value, ok := strings.Cut(change, "=")
		if !ok {
			return job.Spec{}, fmt.Errorf("--set %s: want key=value", change)
		}
		if err := spec.Set(key, value); err != nil {
			return job.Spec{}, fmt.Errorf("--set %s: %w", change, err)
		}
	}
	if err := spec.Validate(); err != nil {
		return job.Spec{}, fmt.Errorf("%s: %w", path, err)
	}
	return spec, nil
}

var notInID = regexp.MustCompile(`[^a-z0-9-]+`)

// maxIDLength is the longest name that a job may have.
const maxIDLength = 63

// jobID names a job after its recipe.
func jobID(recipe string) job.ID {
	name := strings.TrimSuffix(filepath.Base(recipe), filepath.Ext(recipe))
	id := strings.Trim(notInID.ReplaceAllString(strings.ToLower(name), "-"), "-")
	id = strings.Trim(id[:min(len(id), maxIDLength)], "-")
	if id == "" {
		id = "job"
	}
	return job.ID(id)
}
