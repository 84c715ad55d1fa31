package cli

import (
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"carillon"
	"carillon/job"
)

// replayFlag holds the values of --replay: FILE or FILE=FRACTION.
type replayFlag []string

func (f *replayFlag) add(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar((*[]string)(f), "replay", nil, "mix in `FILE[=0.1]`, against forgetting")
}

// apply returns the recipe with an extra dataset for each --replay flag. Its examples are mixed into the training data
// to reduce forgetting.
func (f replayFlag) apply(cmd *cobra.Command, recipe carillon.Recipe) (carillon.Recipe, error) {
	for _, value := range f {
		path, fraction := splitFraction(value)
		isFraction := fraction > 0 && fraction < 1
		if path == "" || !isFraction {
			return recipe, usage(cmd, "--replay %s: expected a file, and after = a fraction between 0 and 1, such as general.txt=0.1",
				value)
		}
		recipe = recipe.WithReplay(path, fraction)
	}
	return recipe, nil
}

// splitFraction parses FILE or FILE=FRACTION. The fraction is 0 if it is not a number. An existing path is never
// split, even if it contains "=".
func splitFraction(value string) (path string, fraction float64) {
	_, err := os.Stat(value)
	exists := err == nil
	name, number, hasFraction := strings.CutLast(value, "=")
	if exists || !hasFraction {
		return value, job.ReplayWeight
	}

	fraction, _ = strconv.ParseFloat(number, 64)
	return name, fraction
}
